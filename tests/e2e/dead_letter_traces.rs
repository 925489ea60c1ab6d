//! A dead letter keeps the stack trace of its last failure.

use std::fs;

use hqueue_protocol::generated::{TConsumerFrame, TPushFailure, TPushResult, TRegistration};
use hqueue_tests::deferred::run;
use hqueue_tests::gateway::registration;
use hqueue_tests::http::Http;
use hqueue_tests::letters::{QUICK, letters};
use hqueue_tests::stream::Stream;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};

const TRACE: &str = "Traceback:\n\tin send\nOSError: no route";

fn attach(broker: &Broker) -> Stream {
    let options = QUICK.iter().chain(&[("worker-timeout", "5m")]).map(|&(name, value)| (name.into(), value.into())).collect();
    let request = TRegistration { worker_i_d: Some("w".to_owned()), options: Some(options), ..registration("s", "") };
    Stream::try_attach(broker, "w", request).unwrap().0
}

/// A broker with one dead letter, whose two attempts have failed with these traces.
fn with_letter(traces: [Option<&str>; 2]) -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    let mut worker = attach(&broker);
    run(&broker, "put q --topic mail --header hq-stack-trace=own v").text();
    for trace in traces {
        let push = worker.pushes().remove(0);
        let trace = trace.map(str::to_owned);
        let result = TPushResult::new(push.push_i_d, 0, TPushFailure::FAILED.0, "no route".to_owned(), None, None, trace, None);
        worker.write(&TConsumerFrame::new(vec![result], None, None, None, None));
    }
    wait("it is stored", PATIENCE, || letters(&broker, "q", "s").len() == 1);
    broker.wait_for_no_lag("q", "s");
    broker
}

#[test]
fn the_trace_outlasts_the_list_of_attempts() {
    let mut broker = with_letter([Some("earlier"), Some(TRACE)]);
    broker.stop();
    fs::remove_dir_all(broker.data().join("queues/q/history")).unwrap();
    broker.restart();
    let letter = letters(&broker, "q", "s").remove(0);
    assert_eq!(letter["trace"], TRACE);
    let mut page = Http::new(&broker).get("queues/q/subscribers/s/dead-letters");
    page["dead_letters"][0]["job_id"] = page["job_ids"][0].clone();
    assert_eq!(page["dead_letters"][0], letter);
    let line = run(&broker, "dlq list q s").text().to_owned();
    assert_eq!(run(&broker, "dlq list q s --trace").text(), format!("{line}  Traceback:\n      in send\n  OSError: no route\n"));
    broker.run_with(&["import", "q", "-"], letter.to_string().as_bytes()).text();
}

#[test]
fn a_last_failure_without_a_trace_gets_no_other() {
    let broker = with_letter([Some("earlier"), None]);
    assert_eq!(letters(&broker, "q", "s")[0].get("trace"), None);
}

#[test]
fn the_trace_is_left_out_of_http_headers_and_redrives() {
    let mut broker = with_letter([None, Some(TRACE)]);
    let tickets = Receiver::start(|_, _| status("200"));
    run(&broker, &format!("add_subscriber q.dlq tickets --from earliest --address {}", tickets.url())).text();
    assert!(!tickets.wait_for(1)[0].headers["hq-headers"].contains("Traceback"));

    // The restart ends the worker's registration.
    broker.stop();
    broker.restart();
    let consumer = Receiver::start(|_, _| status("200"));
    run(&broker, &format!("set_subscriber q s --webhook-format json --address {}", consumer.url())).text();
    wait("it is redriven", PATIENCE, || run(&broker, "dlq redrive q s --yes").code == Some(0));
    let body = consumer.bodies().concat();
    assert!(body.contains("mail") && !body.contains("Traceback"), "{body}");
}
