//! The attachments that share a main worker id are one process.

use hqueue_protocol::generated::{TAttached, TPushFailure, TRegistration, TTask};
use hqueue_tests::gateway::registration;
use hqueue_tests::stream::Stream;
use hqueue_tests::task_figures::{expect, fail, list, put};
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::json;

fn start(options: &[&str]) -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    let command = ["add_subscriber", "q", "s", "--ordering", "none", "--worker-timeout", "5m", "--retry-min", "10ms"];
    broker.run(&[&command[..], options].concat()).text();
    broker
}

/// Attaches with a default of two slots. `id` serves as both the consumer id and the worker id.
fn attach(broker: &Broker, id: &str, main_id: &str, task: &str) -> (Stream, TAttached) {
    let request = TRegistration {
        worker_i_d: Some(id.to_owned()),
        main_worker_i_d: Some(main_id.to_owned()),
        connections: Some("2".to_owned()),
        connections_is_default: Some(true),
        tasks: Some(vec![TTask::new(task.as_bytes().to_vec(), None, None, None, None, None, None)]),
        ..registration("s", "")
    };
    Stream::try_attach(broker, id, request).unwrap()
}

fn endpoints_with_problem(broker: &Broker, kind: &str) -> usize {
    let problems = list(broker, "problems", &["kind", "endpoint"]);
    problems.as_array().unwrap().iter().filter(|problem| problem[0] == kind && problem[1].is_string()).count()
}

#[test]
fn an_invalid_main_worker_id_is_refused() {
    let broker = start(&[]);
    let too_long = "m".repeat(65);
    for (id, main_id, expected) in [
        (Some("w"), "a,b", "invalid main worker id"),
        (Some("w"), too_long.as_str(), "invalid main worker id"),
        (None, "main", "needs a worker id"),
    ] {
        let request = TRegistration {
            worker_i_d: id.map(str::to_owned),
            main_worker_i_d: Some(main_id.to_owned()),
            ..registration("s", "")
        };
        let error = format!("{:?}", Stream::try_attach(&broker, "host-1", request).unwrap_err());
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_connections_option_does_not_change_own_slots() {
    let broker = start(&["--connections", "8"]);
    let attachments = [attach(&broker, "host-a", "", "mail"), attach(&broker, "host-b", "host-a", "export")];
    assert_eq!(attachments.each_ref().map(|(_, reply)| reply.connections), [Some(8), None]);
    expect(&broker, "workers", &["slots", "own_slots"], json!([[8, null], [2, true]]));
}

#[test]
fn the_status_groups_the_rows_of_a_process() {
    let broker = start(&[]);
    let _export = attach(&broker, "host-a", "host-c", "export");
    let _other = attach(&broker, "host-b", "", "mail");
    let _main = attach(&broker, "host-c", "", "sms");
    expect(&broker, "workers", &["tasks"], json!([[["export"]], [["mail"]], [["sms"]]]));
    let processes = list(&broker, "workers", &["process"]);
    assert_eq!(processes[0], processes[2]);
    assert_ne!(processes[0], processes[1]);

    let status = broker.run(&["status", "q"]).text().to_owned();
    let mut rows = status.lines().skip_while(|line| !line.starts_with("WORKER")).skip(1);
    for (is_indented, tasks) in [(false, "mail"), (false, "sms"), (true, "export (own slots)")] {
        assert!(rows.next().is_some_and(|row| row.starts_with(' ') == is_indented && row.ends_with(tasks)), "{status}");
    }
}

#[test]
fn failing_slots_are_compared_only_with_other_processes() {
    let broker = start(&["--batch-messages", "1"]);
    let (mut export, _) = attach(&broker, "host-b", "host-a", "export");
    put(&broker, 0, &["export"; 8]);
    for _ in 0..4 {
        for push in export.pushes() {
            fail(&mut export, &push, 0, TPushFailure::FAILED);
        }
    }
    let _main = attach(&broker, "host-a", "", "mail");
    expect(&broker, "workers", &["own_slots"], json!([[null], [true]]));
    let unhealthy = || endpoints_with_problem(&broker, "endpoint_failing") + endpoints_with_problem(&broker, "endpoint_down");
    assert_eq!(unhealthy(), 0);
    let _other = attach(&broker, "other-a", "", "mail");
    wait("the slots are reported", PATIENCE, || unhealthy() > 0);
}

#[test]
#[ignore = "slow"]
fn the_last_attempt_of_a_crashing_job_reserves_the_whole_process() {
    let broker = start(&["--max-attempts", "1"]);
    let _main = attach(&broker, "host-a", "", "mail");
    let _other = attach(&broker, "other-a", "", "mail");
    put(&broker, 0, &["export"]);
    // The first crashes make the job a suspect, and it then has to crash in quarantine.
    for run in 0..8 {
        let (mut export, _) = attach(&broker, &format!("host-{run}"), "host-a", "export");
        export.pushes();
        let reserved = endpoints_with_problem(&broker, "stuck");
        if reserved > 0 {
            return assert_eq!(reserved, 2);
        }
    }
    panic!("the job never ran alone");
}
