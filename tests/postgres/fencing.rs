//! Commits with an unknown outcome, former owners, and what the store costs at rest.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use hqueue_postgres::{Database, PostgresStore, StoreOptions};
use hqueue_protocol::id::MessageId;
use hqueue_storage::conformance::{ManualClock, Queue, START_MS, batch};
use hqueue_storage::dedup::{Skipped, Tag, TaggedAppend};
use hqueue_storage::marks::NoMarks;
use hqueue_storage::store::{MessageStore, QueueSpec, StoreError};
use hqueue_tests::postgres::Postgres;
use hqueue_tests::zookeeper::{Proxy, Way};
use hqueue_tests::{PATIENCE, wait};
use uuid::Uuid;

const HOUR_MS: i64 = 3_600_000;
const WAITING_FOR_STANDBY: &str = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";

/// A store without a cache that has taken over the queue.
struct Owner {
    store: PostgresStore,
    clock: Arc<ManualClock>,
    queue: Queue,
}

impl Owner {
    async fn new(url: &str) -> Self {
        Self::with_timeout(url, 2 * PATIENCE).await
    }

    async fn with_timeout(url: &str, write_timeout: Duration) -> Self {
        let clock = Arc::new(ManualClock::at(START_MS));
        let options = StoreOptions {
            tail_bytes: 0,
            owns_everything: true,
            write_timeout,
            reserves_space: false,
            ..StoreOptions::default()
        };
        let database = Database::open(url.parse().unwrap()).await.unwrap();
        let store = PostgresStore::new(database, options, Arc::clone(&clock) as _, Arc::new(NoMarks));
        let spec =
            QueueSpec { name: "q".to_owned(), uid: Uuid::nil(), partitions: 1, ttl_ms: 60_000, hold_ms: None, limit: None };
        Self { queue: Queue::open(&store, spec).await.unwrap(), store, clock }
    }

    fn put_once(&self, key: u128, value: &str) -> TaggedAppend {
        self.queue.store.append_tagged(0, batch("t", &[value]), Tag::key(key, 0, HOUR_MS)).unwrap()
    }
}

fn blocks() -> String {
    format!("hqueue.blocks_{}", Uuid::nil().simple())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_the_standby_has_not_confirmed_is_not_acknowledged() {
    let primary = Postgres::start();
    let standby = primary.synchronous_standby();
    let owner = Owner::new(&primary.url()).await;
    standby.stop();
    let mut put = owner.put_once(1, "once");
    primary
        .wait_until(&format!("SELECT count(pg_cancel_backend(pid)) {WAITING_FOR_STANDBY} AND query LIKE '%INTO \"blocks%'"), "1");
    primary.wait_until(&format!("SELECT count(*) {WAITING_FOR_STANDBY} AND query LIKE '%INSERT INTO owners%'"), "1");
    assert_eq!(primary.sql(&format!("SELECT count(*) FROM {}", blocks())), "1", "the row is visible on the primary");
    assert!(futures_util::FutureExt::now_or_never(&mut put).is_none());
    assert_eq!(owner.queue.all(0).await.ids(), []);
    standby.resume();
    put.await.unwrap().unwrap();
    primary.crash();
    standby.promote();
    assert_eq!(Owner::new(&standby.url()).await.queue.all(0).await.texts(), ["once"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_arrives_after_it_has_failed_is_removed_before_its_retry() {
    let server = Postgres::start_with(&["fsync = off"]);
    let proxy = Proxy::to((Ipv4Addr::LOCALHOST, server.port()).into());
    let owner = Owner::with_timeout(&Postgres::url_of(&[proxy.address().port()]), Duration::from_secs(8)).await;
    owner.queue.put(0, &["before"]).await;
    // Makes the next insert wait in the server, without failing at the lock timeout.
    server.sql("CREATE TABLE gate (); INSERT INTO gate DEFAULT VALUES; GRANT SELECT ON gate TO hqueue");
    let body = "BEGIN WHILE EXISTS (SELECT FROM public.gate) LOOP PERFORM pg_sleep(0.02); END LOOP; RETURN NEW; END";
    server.sql(&format!("CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS '{body}'"));
    server.sql(&format!("CREATE TRIGGER hold BEFORE INSERT ON {} FOR EACH ROW EXECUTE FUNCTION hold()", blocks()));
    let put = owner.put_once(1, "once");
    server.wait_until("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'", "1");
    proxy.set(Way::Closing);
    proxy.cut();
    assert!(matches!(put.await, Err(StoreError::Remote { retryable: true, .. })));
    server.sql("DELETE FROM gate");
    server.wait_until(&format!("SELECT count(*) FROM {}", blocks()), "2");
    proxy.set(Way::Open);
    let ids = owner.put_once(1, "once").await.unwrap().unwrap();
    let next = Owner::new(&server.url()).await;
    for found in [owner.queue.all(0).await, next.queue.all(0).await] {
        assert_eq!((found.texts(), found.messages[1].number), (vec!["before".to_owned(), "once".to_owned()], 1));
    }
    assert!(matches!(next.put_once(1, "once").await, Ok(Err(Skipped::Duplicate(receipt))) if receipt.ids() == ids));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_owner_can_neither_write_nor_delete() {
    let url = Postgres::shared_url();
    let former = Owner::new(&url).await;
    former.queue.put(0, &["before"]).await;
    let owner = Owner::new(&url).await;
    owner.queue.put(0, &["after"]).await;
    assert!(matches!(former.queue.try_put(0, &["late"]).await, Err(StoreError::NotHeld { .. })));
    assert!(matches!(former.queue.store.truncate().await, Err(StoreError::NotHeld { .. })));
    former.store.close().await;
    assert_eq!(Owner::new(&url).await.queue.all(0).await.texts(), ["before", "after"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_outlive_their_messages_and_an_idle_store_sends_nothing() {
    let server = Postgres::start_with(&["fsync = off"]);
    let owner = Owner::new(&server.url()).await;
    owner.put_once(1, "expires").await.unwrap().unwrap();
    owner.clock.advance(50_000);
    let kept = owner.put_once(2, "stays").await.unwrap().unwrap();
    owner.clock.advance(20_000);
    server.wait_until(&format!("SELECT count(*) FROM {}", blocks()), "1");
    let lag = async || {
        let backlog = owner.queue.store.backlog(0, MessageId::MIN, Arc::new([b"t".to_vec()])).await.unwrap().unwrap();
        assert_eq!((backlog.count.messages, backlog.count.exact, backlog.oldest), (1, true, kept.iter().next()));
        owner.store.counters().disk_reads
    };
    assert_eq!(lag().await, lag().await);
    let is_quiet = "SELECT bool_and(query_start < now() - interval '2.5s') FROM pg_stat_activity WHERE usename = 'hqueue'";
    wait("the store is quiet for longer than its timers", PATIENCE, || server.sql(is_quiet) == "t");

    let next = Owner::new(&server.url()).await;
    assert_eq!(next.queue.all(0).await.texts(), ["stays"]);
    for (key, value) in [(1, "expires"), (2, "stays")] {
        assert!(matches!(next.put_once(key, value).await, Ok(Err(Skipped::Duplicate(_)))));
    }
}
