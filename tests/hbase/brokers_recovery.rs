//! Lost metadata, and `status` during an HBase outage.

use hqueue_tests::cluster::SESSION;
use hqueue_tests::hbase::HBase;
use hqueue_tests::zookeeper::{Proxy, Way};
use hqueue_tests::{Broker, Cluster};

#[test]
fn a_table_is_adopted_after_its_metadata_was_lost() {
    let mut cluster = Cluster::in_hbase(2, SESSION, HBase::shared().gateway());
    cluster.brokers[0].create("q", 2);
    let before = cluster.brokers[0].put("q", 1, &["old"]);
    for broker in &mut cluster.brokers {
        broker.stop();
    }
    cluster.hand.delete_tree("/queues");
    cluster.hand.delete_tree("/marks");
    cluster.brokers.iter_mut().for_each(Broker::restart);
    let broker = &cluster.brokers[1];
    broker.run(&["create", "q", "--partitions", "2", "--ttl", "1h"]).refused(1, &["--adopt", "HBase table"]);
    broker.run(&["create", "q", "--partitions", "1", "--ttl", "1h", "--adopt"]).refused(1, &["--partitions 2"]);
    broker.run(&["create", "q", "--partitions", "2", "--ttl", "1h", "--adopt"]).text();
    cluster.wait_until_even("q", 2, &[0, 1]);
    assert!(broker.put("q", 1, &["new"]) > before);
    assert_eq!(broker.scan("q", 1).iter().map(|message| message.text()).collect::<Vec<_>>(), ["old", "new"]);
}

#[test]
fn status_answers_while_hbase_does_not() {
    let proxy = Proxy::to(HBase::shared().gateway().parse().unwrap());
    let mut cluster = Cluster::in_hbase(1, SESSION, &proxy.host());
    let broker = &mut cluster.brokers[0];
    broker.create("q", 4);
    broker.run(&["add_subscriber", "q", "s"]).text();
    broker.put("q", 0, &["unread"]);
    // The restart empties the cache.
    broker.stop();
    broker.restart();
    broker.put("q", 0, &["unread"]);
    proxy.set(Way::Held);
    let status = broker.status("q");
    assert!(status.warnings.unwrap().concat().contains("HBase"));
    assert_eq!((status.partitions.unwrap().len(), status.subscriptions.unwrap()[0].lag_exact), (4, Some(false)));
}
