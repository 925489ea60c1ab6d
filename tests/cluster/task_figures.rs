//! The figures by task and the workers of several brokers.

use hqueue_tests::stream::Stream;
use hqueue_tests::task_figures::{COUNTS, decline, expect, full_seconds, put, work};
use hqueue_tests::{Cluster, PATIENCE, wait};
use serde_json::json;

#[test]
fn brokers_add_up_tasks_and_share_the_slots_of_a_worker() {
    let cluster = Cluster::start(3);
    let first = &cluster.brokers[0];
    first.create("q", 2);
    first.run(&["add_subscriber", "q", "s", "--worker-timeout", "5m", "--ordering", "none"]).text();
    let owners = cluster.assigned("q");
    assert_ne!(owners[0], owners[1]);
    let mut streams = [0, 1].map(|partition| Stream::worker(&cluster.brokers[owners[partition]], "s", 2, &["a", "bad"]));
    for (partition, stream) in (0..).zip(&mut streams) {
        put(first, partition, &["a", "bad"]);
        work(stream, 2);
        put(first, partition, &["a"]);
        stream.pushes();
    }
    for broker in &cluster.brokers {
        expect(broker, "tasks", &COUNTS, json!([["bad", 0, 2, 2, 2], ["a", 2, 0, 0, 0]]));
        expect(broker, "workers", &["slots", "running"], json!([[2, 2]]));
    }
    assert!(!owners.contains(&cluster.assigned("q.dlq")[0]), "the letters are on the broker without a partition");
    put(first, 0, &["a"]);
    decline(&mut streams[0], 1);
    for broker in &cluster.brokers {
        wait("the time grows", PATIENCE, || full_seconds(broker) > Some(0.5));
    }
}
