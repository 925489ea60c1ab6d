//! Delayed messages in HBase.

use std::sync::Arc;
use std::time::Duration;

use hqueue_hbase::gateway::Gateways;
use hqueue_hbase::table::{self, TableName};
use hqueue_protocol::generated::{THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_storage::clock::SystemClock;
use hqueue_storage::conformance::{Queue, batch};
use hqueue_storage::delayed::{Change, MAX_PUT_BYTES, NewPut, Schedule};
use hqueue_storage::store::MessageStore;
use hqueue_tests::cluster::SHORT;
use hqueue_tests::delayed::{HOUR_MS, handles, now_ms, put_at, texts, wait_for_pending};
use hqueue_tests::hbase::HBase;
use hqueue_tests::{Cluster, PATIENCE, scale, wait};
use tokio::time::Instant;

use crate::support::{block_on, open, options, queue};

#[test]
fn another_broker_releases_each_message_once_after_a_kill() {
    let mut cluster = Cluster::in_hbase(2, SHORT, HBase::shared().gateway());
    cluster.brokers[0].create("q", 2);
    cluster.wait_until_even("q", 2, &[0, 1]);
    let far = [0, 1].map(|p| put_at(&mut cluster.brokers[0].gateway(), p, now_ms() + HOUR_MS, "far").unwrap());
    let mut expected = Vec::new();
    for _ in 0..scale() {
        let victim = cluster.owner("q", 0).unwrap();
        let (mut gateway, mut due_ms) = (cluster.brokers[victim].gateway(), 0);
        for _ in 0..100 {
            due_ms = (now_ms() + 300).max(due_ms + 3);
            expected.push(due_ms.to_string());
            put_at(&mut gateway, 0, due_ms, &due_ms.to_string()).unwrap();
        }
        cluster.brokers[victim].kill();
        let survivor = &cluster.brokers[1 - victim];
        wait("the survivor takes over", PATIENCE, || survivor.metrics().sum("hqueue_delayed_messages", &[]) == 2.0);
        wait_for_pending(survivor, 2);
        assert_eq!(texts(survivor, 0), expected);
        cluster.brokers[victim].restart();
        cluster.wait_until_even("q", 2, &[0, 1]);
    }
    let broker = &cluster.brokers[0];
    broker.gateway().cancel_delayed("q".into(), far[1].clone()).unwrap();
    assert_eq!(handles(&cluster.brokers[1]).unwrap(), far[..1]);
    broker.admin().truncate_queue("q".into()).unwrap();
    put_at(&mut broker.gateway(), 0, now_ms(), "after the truncation").unwrap();
    wait_for_pending(broker, 0);
    assert_eq!(texts(broker, 0), ["after the truncation"]);
    assert_eq!(broker.status("q").delayed_messages, Some(0));
}

#[test]
fn a_new_owner_fences_the_old_one_and_completes_its_last_write() {
    block_on(async {
        let options = options();
        let (store, queue) = queue(options.clone(), 1).await;
        let (gateways, deadline) = (Gateways::new(options.gateway.clone()), Instant::now() + Duration::from_secs(120));
        let described = table::describe(&gateways, &TableName::new(&options.namespace, "orders"), deadline).await;
        let incarnation = described.unwrap().unwrap().identity.unwrap().incarnation;
        let lose = async |row: &[u8]| {
            table::delete_rows(&gateways, b"hqueue:delayed", &[[incarnation.as_bytes(), row].concat()], deadline).await.unwrap();
            // The delete hides cells up to the current millisecond.
            tokio::time::sleep(Duration::from_millis(5)).await;
        };
        let [old, new] = [(); 2].map(|()| queue.store.delay_table().unwrap());
        old.acquire(0).await.unwrap();
        old.write(0, vec![Change::put("a".into(), "1"), Change::put("b".into(), "2")]).await.unwrap();
        lose(b"r\0\0b").await;
        assert_eq!(old.scan(0, "a".into().."z".into(), 9).await.unwrap().len(), 1);
        new.acquire(0).await.unwrap();
        assert!(old.write(0, vec![Change::delete("a".into(), 1)]).await.unwrap_err().to_string().contains("taken over"));
        assert_eq!(new.scan(0, "a".into().."z".into(), 9).await.unwrap().len(), 2);

        lose(b"h\0\0").await;
        assert_eq!(new.partitions().await.unwrap(), [0]);
        assert!(new.acquire(0).await.unwrap_err().to_string().contains("missing"));
        new.clear().await.unwrap();
        new.acquire(0).await.unwrap();
        assert!(new.scan(0, "a".into().."z".into(), 9).await.unwrap().is_empty());

        new.write(0, vec![Change::put("a".into(), "1")]).await.unwrap();
        let other = open(options, Arc::new(SystemClock::default())).await.unwrap();
        other.remove_queue("orders", queue.spec.uid).await.unwrap();
        assert!(new.partitions().await.unwrap().is_empty());
        assert!(new.scan(0, "a".into().."z".into(), 9).await.unwrap().is_empty());
        store.close().await;
    });
}

#[test]
fn the_largest_put_is_released_and_a_retracted_append_stays_hidden() {
    block_on(async {
        let options = options();
        let (_store, queue) = queue(options.clone(), 1).await;
        let table = queue.store.delay_table().unwrap();
        // An owner that has written nothing yet has nothing to retract.
        queue.put(0, &["first"]).await;
        let append = queue.store.append(0, batch("t", &["retracted"])).unwrap();
        table.retract(0, &append.ids).await.unwrap();
        append.done.await.unwrap().unwrap();

        let (mut schedule, value) = (Schedule::new(table, Arc::clone(&queue.store), 0), "x".repeat(MAX_PUT_BYTES - 200));
        schedule.load().await.unwrap();
        schedule.put(vec![NewPut::new(0, batch("t", &[&value]), None)], now_ms(), |_| true).await.unwrap()[0].unwrap();
        assert_eq!(schedule.release(now_ms() + 1, 0).await.unwrap(), 1);
        let next = open(options, Arc::new(SystemClock::default())).await.unwrap();
        assert!(Queue::open(&next, queue.spec.clone()).await.unwrap().all(0).await.texts() == ["first", value.as_str()]);
    });
}

#[test]
fn schedules_move_with_their_partitions() {
    let mut cluster = Cluster::in_hbase(2, SHORT, HBase::shared().gateway());
    cluster.brokers[0].create("q", 2);
    cluster.wait_until_even("q", 2, &[0, 1]);
    hqueue_tests::schedules::declare_around_a_growth(&cluster.brokers);
    cluster.brokers[0].kill();
    cluster.wait_until_even("q", 5, &[1]);
    hqueue_tests::schedules::check_and_cancel(&cluster.brokers[1]);
}
