//! A subscriber for workers that is added after the first jobs.

use hqueue_tests::{Broker, PATIENCE, wait};

const SEEK: &str = "seek q tasks earliest --partition 1";

fn broker_with_jobs() -> Broker {
    let broker = Broker::start();
    broker.create("q", 2);
    broker.put("q", 1, &["{}", "{}"]);
    broker
}

fn has_warning(broker: &Broker, subscriber: &str) -> bool {
    broker.subscription("q", subscriber).0.warnings.iter().flatten().any(|warning| warning.contains("will not run"))
}

#[test]
fn the_command_and_the_check_give_the_seek_that_runs_them() {
    for (command, input) in [(&["apply", "-"][..], "[queues.q.subscribers.tasks]"), (&["add_subscriber", "q", "tasks"], "")] {
        let mut broker = broker_with_jobs();
        let added = broker.run_with(command, input.as_bytes());
        added.text();
        assert!(added.err.contains(SEEK), "{added:?}");
        broker.kill();
        broker.restart();
        wait("the warning returns", PATIENCE, || has_warning(&broker, "tasks"));
        assert_eq!(broker.subscription("q", "tasks").0.lag_messages, Some(0));
        let checked = broker.run(&["status", "q", "--check"]);
        assert_eq!(checked.code, Some(1));
        assert!(format!("{checked:?}").contains(SEEK), "{checked:?}");

        broker.run(&SEEK.split(' ').collect::<Vec<_>>()).text();
        wait("the warning ends", PATIENCE, || !has_warning(&broker, "tasks"));
        assert_eq!(broker.subscription("q", "tasks").0.lag_messages, Some(2));
    }
}

#[test]
fn a_chosen_position_another_name_and_an_emptied_queue_get_no_warning() {
    let broker = broker_with_jobs();
    broker.run(&["add_subscriber", "q", "tasks", "--from", "latest"]).text();
    broker.run(&["add_subscriber", "q", "audit"]).text();
    broker.run(&["truncate_queue", "q", "--yes"]).text();
    broker.run(&["add_subscriber", "q", "celery"]).text();
    for subscriber in ["tasks", "audit", "celery"] {
        assert!(!has_warning(&broker, subscriber), "{subscriber}");
    }
}

#[test]
fn exported_definitions_start_it_at_the_earliest_job() {
    let first = broker_with_jobs();
    first.run(&["add_subscriber", "q", "tasks", "--from", "earliest"]).text();
    first.run(&["add_subscriber", "q", "audit"]).text();
    let file = first.run(&["definitions", "--brief"]).text().to_owned();
    assert_eq!(first.run_with(&["apply", "-", "--dry-run"], file.as_bytes()).text().trim(), "no changes");
    let second = broker_with_jobs();
    second.run_with(&["apply", "-"], file.as_bytes()).text();
    assert_eq!(["tasks", "audit"].map(|name| second.subscription("q", name).0.lag_messages), [Some(2), Some(0)]);
}
