//! The table of a queue's history in PostgreSQL.

use std::ops::Range;

use bytes::Bytes;
use hqueue_storage::HistoryRow;
use hqueue_storage::clock::Clock;
use hqueue_storage::conformance::{Queue, START_MS};
use hqueue_storage::store::{MessageStore, QueueSpec, SizeLimit, WhenFull};
use hqueue_tests::postgres::Postgres;
use uuid::Uuid;

use crate::sharing::{Queues, blocks};

const TABLES: &str = "SELECT count(*) FROM pg_tables WHERE tablename ~ '^history_'";

fn history(queue: u128) -> String {
    format!("hqueue.history_{queue:032x}")
}

fn key(n: u32) -> Bytes {
    n.to_be_bytes().to_vec().into()
}

fn rows(numbers: Range<u32>, message_ms: i64) -> Vec<HistoryRow> {
    numbers.map(|n| HistoryRow::new(0, key(n), vec![0; 100].into(), message_ms)).collect()
}

/// Puts a message of 1,000 bytes, and appends rows about it.
async fn record(queue: &Queue, numbers: Range<u32>) {
    let id = queue.put(0, &[&"m".repeat(1000)]).await[0];
    queue.store.history_table().unwrap().append(rows(numbers, id.timestamp)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_go_with_their_messages_until_the_table_takes_no_space() {
    let server = Postgres::start_with(&["fsync = off"]);
    let queues = Queues::open(&server.url(), 1).await;
    let queue = &queues.all[0];
    let count = format!("SELECT count(*) FROM {}", history(0));
    record(queue, 0..12_000).await;
    queues.clock.advance(40_000);
    record(queue, 12_000..12_030).await;
    queues.clock.advance(40_000);
    server.wait_until(&count, "30");

    let limit = Some(SizeLimit { max_bytes: 1500, when_full: WhenFull::DropOldest, keep_unread: false });
    queue.store.reconfigure(QueueSpec { limit, ..queue.spec.clone() }, None).await.unwrap();
    queue.put(0, &[&"m".repeat(1000)]).await;
    queues.clock.advance(1);
    record(queue, 0..7).await;
    server.wait_until(&count, "7");

    let due_ms = queues.clock.now_ms() + 300_000;
    queue.store.history_table().unwrap().append(rows(7..8, due_ms)).await.unwrap();

    // The next owner never appends.
    queues.store.close().await;
    let restarted = Queues::open(&server.url(), 1).await;
    restarted.clock.advance(200_000);
    server.wait_until(&count, "1");
    restarted.clock.advance(400_000);
    server.wait_until(&format!("SELECT pg_total_relation_size('{}') < 50000", history(0)), "t");
    assert_eq!(server.sql(&count), "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_for_a_small_table_stays_cheap() {
    let server = Postgres::start_with(&["fsync = off", "autovacuum = off", "shared_preload_libraries = pg_stat_statements"]);
    server.sql("CREATE EXTENSION pg_stat_statements");
    let queues = Queues::open(&server.url(), 1).await;
    let table = queues.all[0].store.history_table().unwrap();
    record(&queues.all[0], 0..1).await;
    table.scan(0, key(0)..key(1), 9).await.unwrap();
    queues.clock.advance(40_000);
    record(&queues.all[0], 1..20_000).await;
    assert_eq!(table.scan(0, key(9000)..key(9002), 9).await.unwrap().len(), 2);
    queues.clock.advance(40_000);
    server.wait_until(&format!("SELECT count(*) FROM {}", history(0)), "19999");
    let pages =
        server.sql("SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements WHERE query ~ 'FROM .history_'");
    assert!(pages.parse::<u32>().unwrap() < 100, "{pages} pages, and the rows fill 350");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_locked_or_lost_table_affects_nothing_else() {
    let server = Postgres::start_with(&["fsync = off", "max_prepared_transactions = 1"]);
    let queues = Queues::open(&format!("{}?connections=4", server.url()), 2).await;
    let table = queues.all[0].store.history_table().unwrap();
    record(&queues.all[0], 0..1).await;
    server.sql(&format!("BEGIN; LOCK {}; PREPARE TRANSACTION 'lock'", history(0)));
    let others = async {
        queues.all[0].put(0, &["m"]).await;
        record(&queues.all[1], 0..1).await;
        queues.all[0].store.truncate().await.unwrap();
        assert_eq!(server.sql(&format!("SELECT count(*) FROM {}", blocks(0))), "0");
        server.sql("ROLLBACK PREPARED 'lock'");
    };
    // On a slow machine, this append times out first.
    let _ = tokio::join!(table.append(rows(1..2, START_MS)), others);
    table.append(rows(1..3, START_MS)).await.unwrap();

    server.sql(&format!("DROP TABLE {}", history(0)));
    assert_eq!(table.scan(0, key(0)..key(9), 9).await.unwrap(), []);
    table.append(rows(3..4, START_MS)).await.unwrap();
    assert_eq!(table.scan(0, key(0)..key(9), 9).await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_table_exists_from_its_first_row_until_any_broker_drops_the_queue() {
    let server = Postgres::start_with(&["fsync = off"]);
    let queues = Queues::open(&server.url(), 4).await;
    for queue in &queues.all[..3] {
        record(queue, 0..7).await;
    }
    queues.all[3].store.history_table().unwrap().scan(0, key(0)..key(9), 9).await.unwrap();
    queues.store.remove_queue("q2", Uuid::from_u128(2)).await.unwrap();
    assert_eq!(server.sql(TABLES), "2");
    queues.store.close().await;
    server.sql("DELETE FROM hqueue.queues WHERE name = 'q1'");
    let _restarted = Queues::open(&server.url(), 0).await;
    server.wait_until(TABLES, "1");
    assert_eq!(server.sql(&format!("SELECT count(*) FROM {}", history(0))), "7");
}
