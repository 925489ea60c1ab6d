//! The record of waiting messages in HBase.

use std::time::Duration;

use hqueue_hbase::gateway::Gateways;
use hqueue_hbase::table::{self, TableName};
use hqueue_storage::delayed::Change;
use hqueue_storage::store::{MessageStore, StoreError};
use hqueue_tests::Cluster;
use hqueue_tests::cluster::SHORT;
use hqueue_tests::hbase::HBase;
use hqueue_tests::parallel_key::ParallelKey;
use hqueue_tests::waiting::Waits;
use tokio::time::Instant;

use crate::support::{block_on, options, queue};

#[test]
fn a_new_owner_completes_the_last_write_and_lost_rows_are_damage() {
    block_on(async {
        let options = options();
        let (store, queue) = queue(options.clone(), 1).await;
        let gateways = Gateways::new(options.gateway.clone());
        let deadline = Instant::now() + Duration::from_secs(120);
        let described = table::describe(&gateways, &TableName::new(&options.namespace, "orders"), deadline).await;
        let incarnation = described.unwrap().unwrap().identity.unwrap().incarnation;
        let lose = async |row: &[u8]| {
            table::delete_rows(&gateways, b"hqueue:delayed", &[[incarnation.as_bytes(), row].concat()], deadline).await.unwrap();
            // The delete hides cells up to the current millisecond.
            tokio::time::sleep(Duration::from_millis(5)).await;
        };
        let [old, new] = [(); 2].map(|()| queue.store.waiting_table().unwrap());
        let all = || "a".into().."z".into();
        old.acquire(0).await.unwrap();
        old.write(0, vec![Change::put("a".into(), "1")]).await.unwrap();
        lose(b"R\0\0a").await;
        new.acquire(0).await.unwrap();
        assert_eq!(new.scan(0, all(), 9).await.unwrap().len(), 1);
        assert!(matches!(old.scan(0, "x".into().."y".into(), 9).await, Err(StoreError::NotHeld { .. })));

        lose(b"R\0\0a").await;
        lose(b"H\0\0").await;
        assert!(matches!(new.scan(0, all(), 9).await, Err(StoreError::Damaged { .. })));
        assert!(matches!(new.acquire(0).await, Err(StoreError::Damaged { .. })));
        new.clear().await.unwrap();
        new.acquire(0).await.unwrap();
        assert!(new.scan(0, all(), 9).await.unwrap().is_empty());
        store.close().await;
    });
}

#[test]
fn waits_survive_a_failover() {
    let mut cluster = Cluster::in_hbase(2, SHORT, HBase::shared().gateway());
    cluster.brokers[0].create("q", 1);
    cluster.wait_until_owned("q", 1);
    let waits = Waits::begin(&cluster.brokers[0]);
    let victim = cluster.owner("q", 0).unwrap();
    cluster.brokers[victim].kill();
    waits.check_survived(&cluster.brokers[1 - victim]);
    waits.finish(&cluster.brokers[1 - victim]);
}

#[test]
fn the_waits_of_a_parallel_key_survive_a_handover() {
    let mut cluster = Cluster::in_hbase(2, SHORT, HBase::shared().gateway());
    cluster.brokers[0].create("q", 1);
    cluster.wait_until_owned("q", 1);
    let key = ParallelKey::begin(&cluster.brokers[0]);
    let owner = cluster.owner("q", 0).unwrap();
    cluster.brokers[owner].stop();
    key.finish(&cluster.brokers[1 - owner]);
}
