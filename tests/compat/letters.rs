//! Stored stack traces, the owners of dead letters, and retries that have crashed their worker or were cancelled.

use hqueue_tests::deferred::run;
use hqueue_tests::letters::{letters, values};
use hqueue_tests::{PATIENCE, Setup, wait};
use serde_json::json;

use super::opened::{Opened, unpack_timed};

#[test]
fn traces_first_topics_and_pending_letters_keep_their_meaning() {
    let (dir, expected, offset) = unpack_timed("v9/letters.tar.gz");
    let opened = Opened::start(dir.path(), offset, Setup::default(), &[]);
    opened.wait_until_online(["orders", "orders.dlq", "jobs", "jobs.dlq"]);
    let broker = &opened.broker;
    let id = |task: &str| expected["jobs"][task].as_str().unwrap();

    // Both letters seem to be younger than the subscriber.
    assert_eq!(values(&letters(broker, "orders", "s")), ["globex"]);

    // The job's letter has been dropped, so only the history has the trace.
    let attempts = run(broker, &format!("attempts jobs tasks --id {} --format json", id("boom"))).json_lines();
    let trace = attempts[0]["trace"].as_str().unwrap();
    assert!(trace.contains("in boom") && trace.contains("RuntimeError: first failure of boom"), "{trace}");

    let state = |task: &str| {
        let status = run(broker, &format!("job jobs {} --format json", id(task))).json();
        json!([status["state"], status["reason"]])
    };
    assert_eq!(state("crash")[0], "queued");
    run(broker, "set_subscriber jobs tasks --worker-timeout 5s").text();
    wait("the cancelled retry has ended", PATIENCE, || state("slow") == json!(["skipped", "cancelled"]));
    assert!(letters(broker, "jobs", "tasks").is_empty());
}
