//! Queues share connections and commits, but not each other's faults.

use std::sync::Arc;

use futures_util::future::join_all;
use hqueue_postgres::{PostgresStore, StoreOptions};
use hqueue_storage::conformance::{ManualClock, Queue, START_MS};
use hqueue_storage::marks::NoMarks;
use hqueue_storage::store::{MessageStore, QueueSpec};
use hqueue_tests::PATIENCE;
use hqueue_tests::postgres::Postgres;
use uuid::Uuid;

use crate::connecting::open;

/// A store without a cache that has taken over its queues. Each has one partition and a TTL of a minute.
pub(crate) struct Queues {
    pub(crate) store: PostgresStore,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) all: Vec<Queue>,
}

impl Queues {
    pub(crate) async fn open(url: &str, count: u128) -> Self {
        let clock = Arc::new(ManualClock::at(START_MS));
        let options = StoreOptions {
            tail_bytes: 0,
            owns_everything: true,
            write_timeout: 2 * PATIENCE,
            reserves_space: false,
            ..StoreOptions::default()
        };
        let store = PostgresStore::new(open(url).await.unwrap(), options, Arc::clone(&clock) as _, Arc::new(NoMarks));
        let spec = |n| QueueSpec {
            name: format!("q{n}"),
            uid: Uuid::from_u128(n),
            partitions: 1,
            ttl_ms: 60_000,
            hold_ms: None,
            limit: None,
        };
        let all = join_all((0..count).map(|n| Queue::open(&store, spec(n)))).await.into_iter().map(Result::unwrap).collect();
        Self { store, clock, all }
    }
}

pub(crate) fn blocks(queue: u128) -> String {
    format!("hqueue.blocks_{queue:032x}")
}

pub(crate) async fn put_to_each(queues: &[Queue], value: &str) {
    let values = [value];
    join_all(queues.iter().map(|queue| queue.put(0, &values))).await;
}

/// The runtime has one thread, so all calls are submitted before the first answer is read.
#[tokio::test]
async fn puts_and_takeovers_share_commits_on_few_connections() {
    let server = Postgres::start_with(&["fsync = off"]);
    let queues = Queues::open(&format!("{}?connections=4", server.url()), 32).await;
    let commits = |rows: &str| server.sql(&format!("SELECT count(DISTINCT xmin::text) FROM {rows}")).parse::<u32>().unwrap();
    put_to_each(&queues.all, "m").await;
    let rows: Vec<_> = (0..32).map(|n| format!("SELECT xmin FROM {}", blocks(n))).collect();
    assert!(commits(&format!("({}) stored", rows.join(" UNION ALL "))) <= 16);
    join_all(queues.all.iter().map(|queue| queue.store.acquire(0))).await.into_iter().for_each(Result::unwrap);
    assert!(commits("hqueue.owners") <= 16);
    server.wait_until("SELECT count(*) <= 3 FROM pg_stat_activity WHERE usename = 'hqueue'", "t");
}

#[tokio::test]
async fn a_rejected_put_neither_fails_nor_repeats_the_rest_of_its_commit() {
    let server = Postgres::start_with(&["fsync = off"]);
    let queues = Queues::open(&server.url(), 16).await;
    server.sql(&format!("ALTER TABLE {} ADD CHECK (false); DROP TABLE {}", blocks(9), blocks(12)));
    for (n, result) in join_all(queues.all.iter().map(|queue| queue.try_put(0, &["m"]))).await.into_iter().enumerate() {
        assert_eq!(result.is_err(), [9, 12].contains(&n), "{n}");
        if result.is_ok() {
            assert_eq!(queues.all[n].all(0).await.texts(), ["m"]);
        }
    }
}

#[tokio::test]
async fn locked_queues_wait_on_one_connection() {
    let server = Postgres::start_with(&["fsync = off", "max_prepared_transactions = 1"]);
    let queues = Queues::open(&format!("{}?connections=4", server.url()), 8).await;
    let (locked, free) = queues.all.split_at(6);
    put_to_each(&queues.all, "before").await;
    server.sql(&format!("BEGIN; LOCK {}; PREPARE TRANSACTION 'rewrite'", (0..6).map(blocks).collect::<Vec<_>>().join(", ")));
    let others = async {
        // If each of these waited for the locked queues, those would time out first.
        for _ in 0..100 {
            put_to_each(free, "during").await;
        }
        assert_eq!((free[0].all(0).await.texts().len(), queues.store.outage()), (101, None));
        server.sql("COMMIT PREPARED 'rewrite'");
    };
    tokio::join!(put_to_each(locked, "after"), others);
    for queue in locked {
        assert_eq!(queue.all(0).await.texts(), ["before", "after"]);
    }
}
