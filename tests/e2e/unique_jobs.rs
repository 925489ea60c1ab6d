//! Unique jobs from `put` and HTTP. The conformance suite has those of the SDKs.

use hqueue_tests::Broker;
use hqueue_tests::deferred::run;
use hqueue_tests::http::{Http, text};
use hqueue_tests::job_changes::{Hook, listed, reach};
use serde_json::json;

/// The subscriber is paused, so that jobs collect in a backlog.
fn start() -> (Broker, Hook) {
    let broker = Broker::start();
    broker.create("q", 4);
    let hook = Hook::subscribe(&broker);
    run(&broker, "set_subscriber q tasks --history ttl").text();
    run(&broker, "pause q").text();
    (broker, hook)
}

fn drain(broker: &Broker) {
    run(broker, "unpause q").text();
    broker.wait_for_no_lag("q", "tasks");
}

fn put(broker: &Broker, arguments: &str) -> Vec<String> {
    run(broker, &format!("put q --job-ids --task index {arguments}")).text().lines().map(str::to_owned).collect()
}

#[test]
fn equal_jobs_from_the_command_and_from_http_run_once_and_fail_no_check() {
    let (mut broker, hook) = start();
    let http = Http::new(&broker);
    let jobs = put(&broker, r#"--unique {"a":1,"b":2} other {"b":2,"a":1}"#);
    let message = json!({"topic": "index", "value": r#"{ "a": 1, "b": 2 }"#, "headers": {"traceparent": "1"}});
    let posted = http.post("queues/q/messages", json!({"unique": true, "messages": [message, message]}));
    broker.run_with(&["put", "q", "--task", "index", "--unique", "-"], "other\n".repeat(5000).as_bytes()).text();
    drain(&broker);
    assert_eq!(hook.runs(), ["other", r#"{"a":1,"b":2}"#]);
    assert_eq!(broker.status("q").subscriptions.unwrap()[0].total_skipped, Some(0));
    run(&broker, "status --check").text();
    broker.stop();
    broker.restart();
    reach(&broker, &jobs[0], "succeeded");
    for job in [&jobs[2], text(&posted["job_ids"][1])] {
        assert_eq!(reach(&broker, job, "skipped")["reason"], "duplicate");
    }
}

#[test]
fn another_job_of_an_ordered_key_makes_an_equal_one_run_again() {
    let (broker, hook) = start();
    put(&broker, "--key k --unique 1 1 2 1 1");
    put(&broker, "--key k ordinary");
    put(&broker, "--key k --unique 1");
    drain(&broker);
    assert_eq!(hook.receiver.bodies(), ["1", "2", "1", "ordinary", "1"]);
}

#[test]
fn a_parallel_key_runs_each_of_its_jobs_once() {
    let (broker, hook) = start();
    run(&broker, "set_subscriber q tasks --concurrency-per-key 4").text();
    put(&broker, "--key k --unique 1 2 1 2 1");
    drain(&broker);
    assert_eq!(hook.runs(), ["1", "2"]);
}

#[test]
fn a_copied_hash_skips_no_other_job() {
    let (broker, hook) = start();
    put(&broker, "--key k --header hq-unique=1 a b b");
    put(&broker, "--key k --header hq-unique=1 --header tenant=acme b");
    drain(&broker);
    assert_eq!(hook.receiver.bodies(), ["a", "b", "b"]);
}

#[test]
fn a_dead_job_covers_nothing_and_retries_and_replays_are_never_skipped() {
    let (broker, hook) = start();
    put(&broker, "--unique dead dead dead");
    drain(&broker);
    assert_eq!(listed(&broker, "dead", "").len(), 3);
    hook.repair();
    run(&broker, "retry q --all --yes").text();
    hook.receiver.wait_for(6);
    broker.wait_for_no_lag("q", "tasks");
    run(&broker, "seek q tasks earliest").text();
    hook.receiver.wait_for(9);
}

#[test]
fn delayed_jobs_are_covered_only_once_they_are_released() {
    let (broker, hook) = start();
    let jobs = put(&broker, "--unique --delay 1h a b");
    put(&broker, "--unique a");
    drain(&broker);
    for job in &jobs {
        run(&broker, &format!("retry q {job}")).text();
        reach(&broker, job, "succeeded");
    }
    assert_eq!(hook.runs(), ["a", "a", "b"]);
}

#[test]
fn what_cannot_be_unique_is_refused() {
    let (broker, _hook) = start();
    run(&broker, "put q --task t --unique --name n --delay 1h a").refused(2, &["--unique", "--name"]);
    run(&broker, "put q --task t --unique --idempotency-key i a b").refused(2, &["need a --key"]);
    let http = Http::new(&broker);
    let [a, b] = ["a", "b"].map(|value| json!({"topic": "t", "value": value}));
    for (request, words) in [
        (json!({"unique": true, "messages": [a, b]}), "different messages"),
        (json!({"unique": true, "partition": 0, "messages": [a]}), "partition"),
        (json!({"unique": true, "name": "n", "delay": "1h", "messages": [a]}), "name"),
    ] {
        http.send("POST", "queues/q/messages", request).problem(400, words);
    }
    assert_eq!(listed(&broker, "queued", ""), [""; 0]);
}
