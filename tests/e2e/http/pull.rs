//! One long poll for all partitions.

use hqueue_tests::http::values;
use hqueue_tests::{PATIENCE, wait, wait_for};
use serde_json::{Value, json};

use super::{MESSAGES, start};

const POLL: &str = "queues/q/subscribers/s/messages";

#[test]
fn a_poll_covers_the_partitions_and_topics_of_its_subscriber() {
    let (_broker, http) = start(8);
    http.post("queues/q/subscribers", json!({"name": "s", "topics": ["t"], "partitions": [1, 2, 3, 5]}));
    let put = |partition: i16, topic| {
        http.post(MESSAGES, json!({"partition": partition, "messages": [{"topic": topic, "value": partition}]}));
    };
    let consume = |wait: &str| {
        let page = http.get(&format!("{POLL}?wait={wait}"));
        let commit = json!({"partition": page["partition"], "next_id": page["next_id"], "committed_id": page["committed_id"]});
        http.post("queues/q/subscribers/s/commit", commit);
        values(&page).concat()
    };
    for (partition, topic) in [(0, "t"), (1, "t"), (2, "other"), (3, "t")] {
        put(partition, topic);
    }
    let mut consumed = ["0s", "0s", "50ms"].map(consume);
    consumed.sort();
    assert_eq!(consumed, ["", "1", "3"]);
    assert_eq!(http.get("queues/q/subscribers/s")["state"], "active");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| consume("30s"));
        put(2, "other");
        put(5, "t");
        wait("the poll returns", PATIENCE, || waiting.is_finished());
        assert_eq!(waiting.join().unwrap(), "5");
    });
    http.send("GET", &format!("{POLL}?from=earliest"), "").problem(400, "`partition`");
    http.send("GET", "queues/q/subscribers/other/messages?wait=30s", "").problem(404, "no subscriber");
}

#[test]
fn a_poll_commits_what_the_filter_of_its_subscriber_skips() {
    let (_broker, http) = start(4);
    http.post("queues/q/subscribers", json!({"name": "s", "topics": ["rare"]}));
    let id = |value: &Value| -> Vec<i64> { value.as_str().unwrap().split(':').map(|part| part.parse().unwrap()).collect() };
    let put = |partition: i16, topic: &str| {
        let reply = http.post(MESSAGES, json!({"partition": partition, "messages": [{"topic": topic, "value": topic}]}));
        (partition, id(&reply["ids"][0]))
    };
    let is_committed =
        |(partition, put): &(i16, Vec<i64>)| id(&http.get(&format!("{POLL}?partition={partition}"))["committed_id"]) > *put;
    let skipped = [0, 1, 2, 3].map(|partition| put(partition, "t"));
    assert!(!skipped.iter().any(is_committed));
    let page = http.get(POLL);
    assert!(skipped.iter().all(is_committed));
    let commit = json!({"partition": page["partition"], "next_id": page["next_id"], "committed_id": page["committed_id"]});
    http.post("queues/q/subscribers/s/commit", commit);
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| {
            wait_for("a message", PATIENCE, || values(&http.get(&format!("{POLL}?wait=30s"))).pop().map(str::to_owned))
        });
        let skipped = [0, 1, 2, 3].map(|partition| put(partition, "t"));
        wait("the waiting poll commits", PATIENCE, || skipped.iter().all(is_committed));
        put(1, "rare");
        assert_eq!(waiting.join().unwrap(), "rare");
    });
    assert_eq!(values(&http.get(POLL)), ["rare"]);
}
