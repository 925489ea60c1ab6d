//! An attached consumer follows partitions that move.

use hqueue_tests::cluster::SHORT;
use hqueue_tests::hbase::HBase;
use hqueue_tests::{Cluster, Follower, PATIENCE, wait};

#[test]
fn it_follows_a_move_and_leaves_a_frozen_owner() {
    let cluster = Cluster::in_hbase(2, SHORT, HBase::shared().gateway());
    cluster.brokers[0].create("q", 1);
    cluster.brokers[0].run(&["balancer", "off"]).text();
    cluster.wait_until_owned("q", 1);
    let first = cluster.owner("q", 0).unwrap();
    let (old, new) = (&cluster.brokers[first], &cluster.brokers[1 - first]);
    let consumer = Follower::start(old.words(&["subscribe", "q", "--name", "s", "--from", "earliest", "--attach"]));
    let deliver = |value: &str| {
        let id = old.put("q", 0, &[value])[0];
        assert!(consumer.line().ends_with(value));
        wait("it is stored", PATIENCE, || cluster.hand.checkpoint("q", 0, "s") == Some(id));
    };
    deliver("at first");
    old.run(&["move", "q", "0", &new.address()]).text();
    deliver("moved");
    wait("the old owner's nodes are gone", PATIENCE, || cluster.hand.children("/queues/q/0/s").len() == 2);
    new.freeze();
    wait("it has failed over", PATIENCE, || cluster.owner("q", 0) == Some(first));
    deliver("failed over");
    new.thaw();
    assert_eq!(consumer.terminate(), (Some(0), vec![]));
}
