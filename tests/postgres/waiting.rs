//! The record of waiting messages in PostgreSQL.

use std::sync::Arc;

use bytes::Bytes;
use hqueue_storage::delayed::{Change, DelayTable};
use hqueue_storage::store::{MessageStore, StoreError};
use hqueue_tests::cluster::{SESSION, SHORT};
use hqueue_tests::parallel_key::ParallelKey;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::waiting::Waits;
use hqueue_tests::{PATIENCE, wait};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::cluster::{name, owners, start, wait_until_even};
use crate::sharing::Queues;

fn key(n: u32) -> Bytes {
    format!("k{n:08}").into()
}

async fn filled(queues: &Queues, queue: usize, rows: u32) -> Arc<dyn DelayTable> {
    let table = queues.all[queue].store.waiting_table().unwrap();
    table.acquire(0).await.unwrap();
    table.write(0, (0..rows).map(|n| Change::put(key(n), vec![0_u8; 100])).collect()).await.unwrap();
    table
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_do_not_revisit_the_rows_that_an_old_snapshot_keeps() {
    let server =
        Postgres::start_with(&["fsync = off", "max_prepared_transactions = 1", "shared_preload_libraries = pg_stat_statements"]);
    server.sql("CREATE EXTENSION pg_stat_statements");
    let queues = Queues::open(&server.url(), 1).await;
    let table = filled(&queues, 0, 20_000).await;
    server.sql("BEGIN; SELECT txid_current(); PREPARE TRANSACTION 'backup'");
    let first = async || table.scan(0, "k".into().."l".into(), 1).await.unwrap()[0].0.clone();
    table.write(0, (0..10_000).map(|n| Change::delete(key(n), 100)).collect()).await.unwrap();
    assert_eq!(first().await, key(10_000));

    server.sql("SELECT pg_stat_statements_reset()");
    table.write(0, vec![Change::delete(key(10_000), 100), Change::put(key(15_000), "new")]).await.unwrap();
    assert_eq!(first().await, key(10_001));
    assert_eq!(table.scan(0, key(15_000)..key(15_001), 1).await.unwrap()[0].1, "new");
    let pages = server.sql("SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements WHERE query ~ 'FROM delayed'");
    assert!(pages.parse::<u32>().unwrap() < 100, "{pages} pages, and the dead rows fill 200");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_built_on_a_write_that_a_failover_has_lost() {
    let primary = Postgres::start_with(&["fsync = off"]);
    let standby = primary.standby();
    let port = |server: &Postgres| server.sql("SHOW port").parse().unwrap();
    let queues = Queues::open(&Postgres::url_of(&[port(&primary), port(&standby)]), 1).await;
    let table = filled(&queues, 0, 1).await;
    standby.wait_until("SELECT to_regclass('hqueue.delayed') IS NOT NULL", "t");
    standby.wait_until("SELECT count(*) FROM hqueue.delayed", "1");
    standby.stop();
    table.write(0, vec![Change::put(key(1), "lost")]).await.unwrap();
    primary.crash();
    standby.resume();
    standby.promote();

    let deadline = Instant::now() + PATIENCE;
    while !matches!(table.scan(0, key(0)..key(9), 9).await.unwrap_err(), StoreError::NotHeld { .. }) {
        assert!(Instant::now() < deadline, "the store does not reconnect");
        sleep(PATIENCE / 1000).await;
    }
    table.write(0, vec![Change::put(key(2), "after the hole")]).await.unwrap_err();
    table.acquire(0).await.unwrap();
    assert_eq!(table.scan(0, key(0)..key(9), 9).await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rows_of_a_dropped_queue_are_deleted_also_after_a_drop_that_left_them_behind() {
    let server = Postgres::start_with(&["fsync = off"]);
    let queues = Queues::open(&server.url(), 3).await;
    for (queue, rows) in [(0, 7), (1, 2500), (2, 2500)] {
        filled(&queues, queue, rows).await;
    }
    queues.store.remove_queue("q2", Uuid::from_u128(2)).await.unwrap();
    assert_eq!(server.sql("SELECT count(*) FROM hqueue.delayed"), "2507");
    queues.store.close().await;
    server.sql("DELETE FROM hqueue.queues WHERE name = 'q1'");
    let _restarted = Queues::open(&server.url(), 1).await;
    server.wait_until("SELECT count(*) FROM hqueue.delayed", "7");
}

#[test]
fn a_resume_reaches_a_partition_that_has_no_owner() {
    let url = Postgres::shared_url();
    let mut brokers = start([&url, &url], SHORT);
    brokers[0].create("q", 1);
    wait_until_even(&brokers, "q");
    let waits = Waits::begin(&brokers[0]);
    let victim = usize::from(owners(&brokers[0], "q").unwrap() == [name(&brokers[1])]);
    brokers[victim].kill();
    waits.finish(&brokers[1 - victim]);
}

#[test]
fn waits_survive_a_failover() {
    let url = Postgres::shared_url();
    let mut brokers = start([&url, &url], SHORT);
    brokers[0].create("q", 1);
    wait_until_even(&brokers, "q");
    let waits = Waits::begin(&brokers[0]);
    let victim = usize::from(owners(&brokers[0], "q").unwrap() == [name(&brokers[1])]);
    brokers[victim].kill();
    waits.check_survived(&brokers[1 - victim]);
    waits.finish(&brokers[1 - victim]);
}

#[test]
fn a_truncation_counts_what_was_waiting_or_unread() {
    let brokers = start([&Postgres::shared_url()], SESSION);
    let broker = &brokers[0];
    broker.create("q", 1);
    let _waits = Waits::begin(broker);
    broker.run(&["pause", "q", "s"]).text();
    broker.put("q", 0, &["unread"; 5]);
    broker.run(&["truncate_queue", "q", "--yes"]).text();
    wait_until_even(&brokers, "q");
    wait("they are counted", PATIENCE, || broker.subscription("q", "s").0.total_skipped == Some(8));
    broker.wait_for_no_lag("q", "s");
    let status = broker.subscription("q", "s").0;
    assert_eq!((status.total_skipped, status.total_expired), (Some(8), Some(0)));
}

#[test]
fn the_waits_of_a_parallel_key_survive_a_handover() {
    let url = Postgres::shared_url();
    let mut brokers = start([&url, &url], SESSION);
    brokers[0].create("q", 1);
    wait_until_even(&brokers, "q");
    let key = ParallelKey::begin(&brokers[0]);
    let owner = usize::from(owners(&brokers[0], "q").unwrap() == [name(&brokers[1])]);
    brokers[owner].stop();
    key.finish(&brokers[1 - owner]);
}
