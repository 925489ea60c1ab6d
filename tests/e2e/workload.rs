//! The lag is divided into ready, running and waiting messages, and only the ready ones have an age.

use std::sync::{Mutex, mpsc};
use std::time::Instant;

use hqueue_tests::deferred::{Deferred, run};
use hqueue_tests::http::Http;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};

/// Waits for these ready, running and waiting messages in JSON and in the metrics. Returns the age.
fn expect(broker: &Broker, counts: [u32; 3]) -> f64 {
    let names = ["ready", "running", "waiting"];
    let read = || Http::new(broker).get("queues/q/subscribers/s")["workload"].clone();
    wait(&format!("the workload is {counts:?}"), PATIENCE, || {
        let workload = read();
        let metrics = broker.metrics();
        let gauges = names.map(|name| metrics.sum(&format!("hqueue_{name}_messages"), &[]));
        names.map(|name| workload[name].clone()) == counts && gauges == counts.map(f64::from)
    });
    read()["ready_seconds"].as_f64().unwrap()
}

fn start(flags: &str) -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    run(&broker, &format!("add_subscriber q s {flags}")).text();
    broker
}

#[test]
fn deferred_jobs_wait_and_have_no_age_also_after_a_restart() {
    let mut broker = Broker::start();
    let _deferred = Deferred::begin(&broker);
    assert_eq!(expect(&broker, [0, 0, 12]), 0.0);
    broker.stop();
    broker.restart();
    assert_eq!(expect(&broker, [0, 0, 12]), 0.0);
    let has_zero = broker.metrics().samples.keys().any(|series| series.starts_with("hqueue_running_messages"));
    assert!(has_zero, "a webhook with a lag has all of its series");
    let table = run(&broker, "status q").text().split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(table.contains("CONNECTIONS READY RUNNING WAITING READY FOR") && table.contains(" 0 0 12 0.0 s"), "{table}");
}

#[test]
fn jobs_without_a_worker_are_ready_unless_they_are_paused() {
    let broker = start("--ordering key");
    assert!(broker.metrics().samples.keys().any(|series| series.starts_with("hqueue_ready_messages")));
    run(&broker, "put q --topic mail 1").text();
    wait("it ages", PATIENCE, || broker.metrics().sum("hqueue_ready_age_seconds", &[]) > 1.0);
    run(&broker, "pause q s --topic mail").text();
    assert_eq!(expect(&broker, [0, 0, 1]), 0.0);
    let put = Instant::now();
    run(&broker, "put q --topic sms --delay 1s 2").text();
    assert!(expect(&broker, [1, 0, 1]) < put.elapsed().as_secs_f64() - 0.5);
    run(&broker, "pause q s").text();
    assert_eq!(expect(&broker, [0, 0, 2]), 0.0);
}

#[test]
fn a_partition_waits_with_its_first_message_and_is_young_afterwards() {
    let (answer, answers) = mpsc::channel();
    let answers = Mutex::new(answers);
    let receiver = Receiver::start(move |_, _| status(answers.lock().unwrap().recv().ok()?));
    let broker = start(&format!("--ordering partition --batch-messages 1 --address {}", receiver.url()));
    broker.put("q", 0, &["first"]);
    assert_eq!(expect(&broker, [0, 1, 0]), 0.0);
    broker.put("q", 0, &["second", "third"]);
    wait("they age", PATIENCE, || expect(&broker, [2, 1, 0]) > 1.0);
    answer.send("429\r\nwebhook-delivery: defer-message\r\nretry-after: 3600").unwrap();
    assert_eq!(expect(&broker, [0, 0, 3]), 0.0);
    let resumed = Instant::now();
    run(&broker, "resume q s").text();
    answer.send("200").unwrap();
    assert!(expect(&broker, [1, 1, 0]) < resumed.elapsed().as_secs_f64() + 0.5);
}
