//! `alter` with messages in HBase.

use hqueue_protocol::generated::THQueueAdminServiceSyncClient;
use hqueue_tests::alter::{expire_and_extend, grow_under_load, stored};
use hqueue_tests::cluster::{SESSION, SHORT};
use hqueue_tests::hbase::HBase;
use hqueue_tests::{Broker, Cluster, PATIENCE, wait};

fn table_ttl(broker: &Broker) -> i64 {
    broker.admin().describe_queue("q".into()).unwrap().stored.unwrap()["hbase.ttl_seconds"].parse().unwrap()
}

#[test]
fn a_cluster_adds_partitions_under_load() {
    let cluster = Cluster::in_hbase(2, SESSION, HBase::shared().gateway());
    grow_under_load(&cluster.brokers);
    cluster.wait_until_even("q", 9, &[0, 1]);
    cluster.brokers[0].run(&["alter", "q", "--max-bytes", "1GB", "--yes"]).refused(1, &["set_quota"]);
}

#[test]
fn a_standalone_broker_adds_partitions_under_load() {
    let namespace = format!("alter_{}", uuid::Uuid::new_v4().simple());
    let flags = ["--store", "hbase", "--hbase", HBase::shared().gateway(), "--hbase-namespace", &namespace];
    grow_under_load(&[Broker::with_flags(&flags)]);
}

#[test]
fn the_table_follows_the_ttl_and_a_failover_revives_nothing() {
    let mut cluster = Cluster::in_hbase(2, SHORT, HBase::shared().gateway());
    cluster.brokers[0].create_with_ttl("q", 2, 3600);
    cluster.wait_until_even("q", 2, &[0, 1]);
    let (partition, margin) = (cluster.partition_of("q", 1), table_ttl(&cluster.brokers[0]) - 3600);
    cluster.brokers[0].put("q", partition, &["old"]);
    expire_and_extend(&cluster.brokers[0]);
    assert_eq!(table_ttl(&cluster.brokers[0]), 86_400 + margin);
    cluster.brokers[1].kill();
    cluster.wait_until_even("q", 2, &[0]);
    let broker = &cluster.brokers[0];
    broker.put("q", partition, &["new"]);
    assert_eq!(stored(broker, partition), ["new"]);
    broker.run(&["alter", "q", "--ttl", "2h", "--yes"]).text();
    assert_eq!(table_ttl(broker), 7200 + margin);
    wait("no mismatch is reported", PATIENCE * 4, || !broker.run(&["status", "q"]).text().contains("TTL mismatch"));
}
