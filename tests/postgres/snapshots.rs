//! While an old snapshot is open, statements do not revisit the rows that it keeps. The cost is counted in pages, not in time.

use std::sync::Arc;

use bytes::Bytes;
use hqueue_storage::conformance::{START_MS, batch};
use hqueue_storage::delayed::{Change, DelayTable, NewPut, PutName, Schedule};
use hqueue_storage::store::MessageStore;
use hqueue_tests::postgres::Postgres;

use crate::sharing::{Queues, blocks};

const STATE: Bytes = Bytes::from_static(&[0]);

fn server_with_snapshot() -> Postgres {
    let server =
        Postgres::start_with(&["fsync = off", "max_prepared_transactions = 1", "shared_preload_libraries = pg_stat_statements"]);
    server.sql("CREATE EXTENSION pg_stat_statements");
    server.sql("BEGIN; SELECT txid_current(); PREPARE TRANSACTION 'backup'");
    server
}

/// The pages that statements with a `DELETE` visit during `work`.
async fn pages(server: &Postgres, work: impl Future<Output = ()>) -> u64 {
    server.sql("SELECT pg_stat_statements_reset()");
    work.await;
    server.sql("SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements WHERE query ~ 'DELETE'").parse().unwrap()
}

/// Writes a body and the state for each number, as delayed puts do.
async fn schedule(table: &dyn DelayTable, numbers: std::ops::Range<u32>) {
    for n in numbers {
        table
            .write(0, vec![Change::put(format!("b{n}").into(), vec![0_u8; 1000]), Change::put(STATE, n.to_string())])
            .await
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_state_of_delayed_puts_moves_and_always_comes_back() {
    let server = server_with_snapshot();
    let state = || server.sql("SELECT encode(value, 'escape') FROM hqueue.delayed WHERE key < 'b' ORDER BY key");
    let take_over = async || {
        let queues = Queues::open(&server.url(), 1).await;
        let table = queues.all[0].store.delay_table().unwrap();
        table.acquire(0).await.unwrap();
        (queues, table)
    };
    let (_crashed, former) = take_over().await;
    schedule(&*former, 0..300).await;
    let early = pages(&server, schedule(&*former, 300..350)).await;
    schedule(&*former, 350..950).await;
    assert!(pages(&server, schedule(&*former, 950..1000)).await < early * 3 / 2);
    assert_eq!(state(), "\\377\n999");

    let (owner, table) = take_over().await;
    former.write(0, vec![Change::put(STATE, "late")]).await.unwrap_err();
    assert_eq!(state(), "999");
    schedule(&*table, 0..260).await;
    owner.store.close().await;
    assert_eq!(state(), "259");

    let (_owner, table) = take_over().await;
    schedule(&*table, 0..260).await;
    server.sql("COMMIT PREPARED 'backup'");
    schedule(&*table, 260..400).await;
    assert_eq!(state(), "399");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_continues_after_the_rows_that_it_has_deleted() {
    let server = server_with_snapshot();
    let (queues, value) = (Queues::open(&server.url(), 1).await, "x".repeat(1700));
    let fill_and_expire = async |rows: u32| {
        for _ in 0..rows {
            queues.all[0].put(0, &[&value]).await;
        }
        (0..2).for_each(|_| queues.clock.advance(35_000));
        server.wait_until(&format!("SELECT count(*) FROM {}", blocks(0)), "0");
    };
    fill_and_expire(560).await;
    let visited = pages(&server, fill_and_expire(1)).await;
    assert!(visited < 140, "{visited} pages, and the dead rows fill 140");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn releases_do_not_cross_the_rows_of_replaced_puts_again() {
    let server = server_with_snapshot();
    let queues = Queues::open(&server.url(), 1).await;
    let store = &queues.all[0].store;
    let mut schedule = Schedule::new(store.delay_table().unwrap(), Arc::clone(store), 0);
    schedule.load().await.unwrap();
    let later_ms = START_MS + 1_200_000;
    let put = |due_ms| NewPut::new(due_ms, batch("t", &[&"v".repeat(200)]), None);
    let mut costs = Vec::new();
    for rounds in [1, 50] {
        for _ in 0..rounds {
            let debounces = (0..100).map(|n| put(later_ms).named(PutName::new(format!("doc{n}"), Vec::new()).unwrap()));
            schedule.put(debounces.collect(), START_MS, |_| true).await.unwrap();
        }
        for release in 0..11 {
            if release == 1 {
                server.sql("SELECT pg_stat_statements_reset()");
            }
            schedule.put(vec![put(START_MS)], START_MS, |_| true).await.unwrap();
            assert_eq!(schedule.release(START_MS + 1, usize::MAX).await.unwrap(), 1);
            assert_eq!(schedule.next_due_ms(), Some(later_ms));
        }
        let scans = "SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements WHERE query ~ '^SELECT key, value'";
        costs.push(server.sql(scans).parse::<u64>().unwrap());
    }
    assert!(costs[1] < 2 * costs[0], "{costs:?}");

    // More puts than are remembered, in descending order. None may be skipped.
    schedule.put((0..80).rev().map(|n| put(START_MS + n)).collect(), START_MS, |_| true).await.unwrap();
    for n in 0..80 {
        assert_eq!(schedule.next_due_ms(), Some(START_MS + n));
        assert_eq!(schedule.release(START_MS + n + 1, usize::MAX).await.unwrap(), 1);
    }
    assert_eq!(schedule.release(later_ms + 1, usize::MAX).await.unwrap(), 100);
}
