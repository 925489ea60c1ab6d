//! Commands count and keep the waiting messages of every broker.

use hqueue_tests::Cluster;
use hqueue_tests::deferred::{Deferred, run};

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
