//! Many delayed or named puts in one call, at their owner and through another broker.

use bytes::Bytes;
use futures_util::future::join_all;
use hqueue_protocol::generated::THQueueServiceSyncClient;
use hqueue_storage::conformance::Queue;
use hqueue_storage::delayed::Change;
use hqueue_storage::store::{QueueSpec, StoreError};
use hqueue_tests::delayed_bulk::{check_delayed, check_idempotent, check_named, job, naming, words};
use hqueue_tests::message::to_put;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::{PATIENCE, wait};
use uuid::Uuid;

use crate::sharing::Queues;

#[test]
fn the_puts_of_a_partition_take_one_statement_and_keep_their_order() {
    let server = Postgres::start();
    let brokers = crate::cluster::start([&server.url(), &server.url()], "60s");
    brokers[0].create("q", 1);
    let statements = || -> usize {
        let sql = "SELECT count(DISTINCT (xmin::text, cmin::text)) FROM hqueue.delayed WHERE get_byte(key, 0) = ascii('b')";
        server.sql(sql).trim().parse().unwrap()
    };
    for (broker, key) in brokers.iter().zip(["a", "b"]) {
        wait("the partition is online", PATIENCE, || broker.gateway().put_message("q".into(), to_put("t", "v")).is_ok());
        check_delayed(broker, key);
        check_named(broker, key);
        let transactions = || -> u64 { server.sql("SELECT txid_current()").trim().parse().unwrap() };
        let earlier = transactions();
        check_idempotent(broker, key);
        // A write for each job would take 1,500.
        assert!(transactions() - earlier < 750);
        let ids = || (0..250).map(|n| format!("{key}{n}"));
        let before = statements();
        let outcomes = broker.gateway().publish_many("q".into(), ids().map(|id| job(key, &id, "v")).collect()).unwrap();
        assert_eq!(words(&outcomes), ["stored"; 250]);
        for key in [key, ""] {
            let namings = ids().map(|id| naming(&id)).collect();
            let outcomes = broker.gateway().publish_named_many("q".into(), vec![job(key, "", "v"); 250], namings).unwrap();
            assert_eq!(words(&outcomes), ["stored"; 250]);
        }
        assert_eq!(statements() - before, 3);
    }
}

#[tokio::test]
async fn partitions_share_a_statement_but_each_has_its_own_fence() {
    let server = Postgres::start_with(&["fsync = off"]);
    let queues = Queues::open(&server.url(), 0).await;
    let spec =
        QueueSpec { name: "q".to_owned(), uid: Uuid::from_u128(1), partitions: 4, ttl_ms: 60_000, hold_ms: None, limit: None };
    let queue = Queue::open(&queues.store, spec).await.unwrap();
    let table = queue.store.delay_table().unwrap();
    for partition in 0..4 {
        table.acquire(partition).await.unwrap();
        table.write(partition, vec![Change::put("deleted".into(), "old"), Change::put("replaced".into(), "old")]).await.unwrap();
    }
    // Partition 2 gets the token that is now valid for partition 3.
    table.acquire(3).await.unwrap();
    server.sql("UPDATE hqueue.owners SET delay_token = delay_token + 1 WHERE partition = 2");
    server.sql("UPDATE hqueue.owners SET owner = owner # 1 WHERE partition = 0");
    let mut added = Change::put("added".into(), "new");
    added.is_new = true;
    let changes = vec![added, Change::delete("deleted".into(), 0), Change::put("replaced".into(), "new")];
    let results = join_all((0..4).map(|partition| table.write(partition, changes.clone()))).await;
    assert!(matches!(results[..], [Err(StoreError::NotHeld { .. }), Ok(()), Err(StoreError::NotHeld { .. }), Ok(())]));
    assert_eq!(server.sql("SELECT count(DISTINCT (xmin::text, cmin::text)) FROM hqueue.delayed WHERE key = 'added'"), "1");

    let keys = || changes.iter().map(|change| change.key.clone()).collect();
    let found = join_all((0..4).map(|partition| table.get_many(partition, keys()))).await;
    let fenced = [None, Some("old"), Some("old")];
    let written = [Some("new"), None, Some("new")];
    for (found, expected) in found.into_iter().zip([fenced, written, fenced, written]) {
        assert_eq!(found.unwrap(), expected.map(|value| value.map(Bytes::from)));
    }
}
