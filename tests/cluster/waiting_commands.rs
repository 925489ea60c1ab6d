//! Commands count and keep the waiting messages of every broker.

use hqueue_tests::Cluster;
use hqueue_tests::deferred::{Deferred, run};
use hqueue_tests::http::Http;

#[test]
fn a_replay_and_a_resume_reach_every_owner() {
    let cluster = Cluster::start(2);
    let deferred = Deferred::begin(&cluster.brokers[0]);
    deferred.check_replay(&cluster.brokers[0]);
    deferred.check_resume(&cluster.brokers[1]);
}

#[test]
fn skipped_messages_are_added_up() {
    let cluster = Cluster::start(2);
    let broker = &cluster.brokers[0];
    let deferred = Deferred::begin(broker);
    assert_eq!(run(broker, "set_subscriber q s --topic tt --dry-run").text(), "would skip 12 unfinished messages\n");
    let warning = run(broker, "seek q s latest").err;
    assert_eq!(cluster.brokers[1].subscription("q", "s").0.total_skipped, Some(12));
    deferred.recover(broker, &warning);
}

#[test]
fn commands_about_single_jobs_reach_their_owners() {
    let cluster = Cluster::start(2);
    Deferred::begin(&cluster.brokers[0]).check_single_jobs(&cluster.brokers[1]);
    for broker in &cluster.brokers {
        assert_eq!(Http::new(broker).get("queues/q/subscribers/s/dead-letter-count?topic=t")["count"], 4);
    }
}
