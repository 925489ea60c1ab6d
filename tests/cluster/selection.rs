//! One broker selects jobs by topic and key in the partitions of all.

use hqueue_tests::Cluster;
use hqueue_tests::deferred::run;
use hqueue_tests::selection::{check_backlog, check_delayed};

#[test]
fn a_backlog_is_counted_and_skipped_unless_a_partition_is_offline() {
    let mut cluster = Cluster::start(2);
    check_backlog(&cluster.brokers[0], "key");
    cluster.brokers[1].stop();
    let listed = run(&cluster.brokers[0], "jobs q s --task reset");
    assert!(listed.err.contains("at least 2 unfinished messages"), "{}", listed.err);
    let piped = run(&cluster.brokers[0], "jobs q s --state queued --task reset");
    assert!(piped.code == Some(1) && piped.err.contains("the list may be incomplete"), "{piped}");
    run(&cluster.brokers[0], "skip q s --task reset --yes").refused(1, &["skipped"]);
}

#[test]
fn delayed_jobs_are_listed_and_cancelled() {
    let cluster = Cluster::start(2);
    check_delayed(&cluster.brokers[0]);
}
