//! Tables that an operator has created, altered, lost or restored.

use std::sync::Arc;
use std::time::Duration;

use hqueue_hbase::gateway::Gateways;
use hqueue_hbase::store::{HBaseOptions, HBaseStore};
use hqueue_hbase::table::{self, TableName};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{PublishOptions, PutBatch};
use hqueue_storage::admin::StoreAdmin;
use hqueue_storage::clock::SystemClock;
use hqueue_storage::conformance::{ManualClock, Queue, batch, scan};
use hqueue_storage::dedup::{Skipped, Tag};
use hqueue_storage::delayed::{Change, Schedule};
use hqueue_storage::store::{Cursor, MessageStore, QueueSpec};
use hqueue_tests::hbase::HBase;
use hqueue_tests::{Broker, wait};
use tokio::time::Instant;

use crate::support::{block_on, open, options, options_out_of_time, queue, spec};

const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn operator(hbase: &HBase, command: &str, options: &HBaseOptions, arguments: &[&str]) {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/hbase/java/Operator.java");
    hbase.script("java", &[&[source, command, &format!("{}:orders", options.namespace)], arguments].concat(), &[]);
}

async fn store(options: &HBaseOptions) -> HBaseStore {
    open(options.clone(), Arc::new(SystemClock::default())).await.unwrap()
}

fn table_of(options: &HBaseOptions) -> (Gateways, TableName, Instant) {
    (Gateways::new(options.gateway.clone()), TableName::new(&options.namespace, "orders"), Instant::now() + TIMEOUT)
}

async fn delete_table(options: &HBaseOptions) {
    let (gateways, name, deadline) = table_of(options);
    let identity = table::describe(&gateways, &name, deadline).await.unwrap().unwrap().identity.unwrap();
    table::remove(&gateways, &name, identity.incarnation, deadline).await.unwrap();
}

#[test]
fn puts_to_a_table_with_skip_wal_survive_a_kill_of_hbase() {
    let hbase = HBase::start();
    block_on(async {
        let defaults = HBaseOptions::new(vec![hbase.gateway().to_owned()]);
        let options = HBaseOptions { owns_everything: true, read_patience: TIMEOUT, ..defaults };
        operator(&hbase, "create", &options, &["SKIP_WAL", "FOREVER"]);
        let before = Queue::open(&store(&options).await, spec(1)).await.unwrap();
        let ids = before.put(0, &["acknowledged"; 100]).await;
        hbase.script("kill", &["hbase", "gateway"], &[]);
        hbase.script("restart", &["hbase", "gateway"], &[]);
        let after = Queue::open(&store(&options).await, before.spec.clone()).await.unwrap();
        assert_eq!(after.all(0).await.ids(), ids);
    });
}

#[test]
fn pages_of_rows_without_a_message_are_not_the_end() {
    block_on(async {
        let options = options();
        let (_crashed, before) = queue(options.clone(), 1).await;
        let mut batch = PutBatch::default();
        (0..1600).for_each(|_| batch.push(b"t", b"value", &[("name", &b"header"[..])]));
        let live = before.put_batch(0, batch).await.split_off(1500);
        operator(HBase::shared(), "expire", &options, &["1500"]);
        let after = Queue::open(&store(&options).await, before.spec.clone()).await.unwrap();
        assert_eq!(after.committed(0).last, live.last().copied());
        for max_bytes in [1, 1 << 20] {
            assert_eq!(scan(&*after.store, 0, Cursor::at(MessageId::MIN), max_bytes).await.ids(), live);
        }
        for topics in [&[][..], &["t"]] {
            assert_eq!(after.count(0, MessageId::MIN, topics, 10_000).await, (100, true));
        }
        let statistics = after.statistics(0).await;
        assert_eq!((statistics.first, statistics.messages), (Some(live[0]), 100));
    });
}

#[test]
fn added_families_get_the_ttl_and_a_mismatch_is_reported_until_it_is_fixed() {
    block_on(async {
        let options = options();
        let store = store(&options).await;
        operator(HBase::shared(), "create", &options, &["FSYNC_WAL", "40"]);
        Queue::open(&store, spec(1)).await.unwrap().put(0, &["synced"]).await;
        let warnings = store.warnings("orders");
        assert_eq!(warnings.len(), 3, "{warnings:?}");
        for (warning, family) in warnings.iter().zip(["headers", "index", "message"]) {
            assert!(warning.contains("has a TTL of 40 s and the queue has 3600 s, so HBase deletes data"), "{warning}");
            assert!(warning.ends_with(&format!("NAME => '{family}', TTL => 3660")), "{warning}");
        }
        let (gateways, name, deadline) = table_of(&options);
        table::set_ttl(&gateways, &name, Some(3660), deadline).await.unwrap();
        wait("the warnings end", TIMEOUT, || store.warnings("orders").is_empty());
    });
}

#[test]
fn a_lost_table_is_not_recreated_until_its_queue_is_dropped() {
    block_on(async {
        let options = options();
        let (first, before) = queue(options.clone(), 1).await;
        before.put(0, &["unread"]).await;
        first.close().await;
        let (gateways, name, deadline) = table_of(&options);
        delete_table(&options).await;
        let second = store(&options).await;
        let error = Queue::open(&second, before.spec.clone()).await.map(drop).unwrap_err().to_string();
        assert!(error.contains("orders is missing, although the queue was not dropped"), "{error}");
        assert!(!table::exists(&gateways, &name, deadline).await.unwrap());
        second.remove_queue("orders", before.spec.uid).await.unwrap();
        assert_eq!(Queue::open(&second, spec(1)).await.unwrap().all(0).await.ids(), []);
    });
}

#[test]
fn status_shows_a_ttl_mismatch_and_a_lost_table_and_its_advice_works() {
    let options = options();
    let mut broker =
        Broker::with_flags(&["--store", "hbase", "--hbase", HBase::shared().gateway(), "--hbase-namespace", &options.namespace]);
    let shows = |broker: &Broker, text: &str| wait(text, TIMEOUT, || broker.run(&["status", "orders"]).text().contains(text));
    operator(HBase::shared(), "create", &options, &["USE_DEFAULT", "FOREVER"]);
    broker.create("orders", 1);
    shows(&broker, "HBase keeps expired data");
    broker.stop();
    block_on(delete_table(&options));
    broker.restart();
    shows(&broker, "orders is missing");
    broker.run(&["put", "orders", "--topic", "t", "v"]).refused(1, &["orders is missing"]);
    broker.run(&["disable", "orders"]).text();
    broker.run(&["drop", "orders", "--yes"]).text();
    broker.create("orders", 1);
    assert_eq!(broker.put("orders", 0, &["new"]).len(), 1);
}

#[test]
fn the_table_of_a_forgotten_queue_is_kept_and_can_be_adopted() {
    block_on(async {
        let options = options();
        let (first, before) = queue(options.clone(), 3).await;
        let ids = before.put(1, &["a", "b"]).await;
        first.close().await;
        let (second, other) = (store(&options).await, spec(3));
        let error = Queue::open(&second, other.clone()).await.map(drop).unwrap_err().to_string();
        assert!(error.contains("create --adopt"), "{error}");
        second.remove_queue("orders", other.uid).await.unwrap();
        assert_eq!(second.leftover("unused").await.unwrap(), None);
        let found = second.leftover("orders").await.unwrap().unwrap();
        assert_eq!((found.messages, found.min_partitions, found.oldest_ms), (2, 2, ids[0].timestamp));
        assert_eq!(Queue::open(&second, QueueSpec { uid: found.stored.uid, ..other }).await.unwrap().all(1).await.ids(), ids);
    });
}

/// The fixture is `Operator dump` of a queue that the first release wrote: a put and a truncation, then these messages and a clean stop.
#[test]
fn rows_of_the_first_release_open_whole() {
    block_on(async {
        let options = options();
        let store = store(&options).await;
        let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/hbase/fixtures/b953d79.tsv");
        operator(HBase::shared(), "load", &options, &[fixture]);
        let uid = std::fs::read_to_string(fixture).unwrap().lines().next().unwrap().parse().unwrap();
        let queue = Queue::open(&store, QueueSpec { uid, ttl_ms: i64::MAX, ..spec(2) }).await.unwrap();
        let (plain, with_header) = (queue.all(0).await, queue.all(1).await);
        assert_eq!(plain.texts(), ["one", "", "grüße"]);
        assert_eq!(plain.messages.iter().map(|message| message.number).collect::<Vec<_>>(), [1, 2, 3]);
        assert_eq!(queue.store.truncated_below(0), 1);
        assert_eq!(with_header.texts(), ["four"]);
        assert_eq!(with_header.messages[0].topic, b"audit");
        assert!(with_header.messages[0].fields.ends_with(b"\x05trace\0\0\0\x03abc\0"));
        assert!(queue.put(0, &["new"]).await[0] > plain.ids()[2]);
    });
}

/// The fixture is `Operator dump` of a queue that commit 39afb96 wrote: a put with an idempotency key, a delayed put, a put of a
/// retrying producer, and a clean stop. Receipts and delays expire, so the store runs at the fixture's time.
#[test]
fn receipts_and_delayed_puts_of_the_second_release_open_whole() {
    const WRITTEN_MS: i64 = 1_798_246_990_000;
    const DUE_MS: i64 = 1_798_419_779_548;
    const PRODUCER: u128 = 0x04fd_59c2_8509_2137_a3ee_403a_bc81_5bf8;
    block_on(async {
        // The first delayed write of any queue creates the shared table.
        let (_other_store, other) = queue(options(), 1).await;
        let table = other.store.delay_table().unwrap();
        table.acquire(0).await.unwrap();
        table.write(0, vec![Change::put("a".into(), "1")]).await.unwrap();

        let (options, clock) = (options_out_of_time(), Arc::new(ManualClock::at(WRITTEN_MS)));
        let store = open(options.clone(), clock.clone()).await.unwrap();
        let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/hbase/fixtures/39afb96.tsv");
        operator(HBase::shared(), "load", &options, &[fixture]);
        let uid = std::fs::read_to_string(fixture).unwrap().lines().next().unwrap().parse().unwrap();
        let queue = Queue::open(&store, QueueSpec { uid, ttl_ms: i64::MAX, ..spec(2) }).await.unwrap();
        let stored = queue.all(0).await;
        assert_eq!(stored.texts(), ["once", "retried"]);

        let keyed = PublishOptions { idempotency_key: Some(b"first".to_vec()), ..PublishOptions::default() };
        let key = Tag::key(keyed.identity().unwrap(), keyed.content_hash(&batch("once", &["once"])).unwrap(), 1000);
        for ((text, tag), id) in [("once", key), ("retried", Tag::producer(PRODUCER, 1, false))].into_iter().zip(stored.ids()) {
            let repeated = queue.store.append_tagged(0, batch(text, &[text]), tag).unwrap().await.unwrap();
            assert!(matches!(repeated, Err(Skipped::Duplicate(receipt)) if receipt.first == id), "{text}: {repeated:?}");
        }

        let mut schedule = Schedule::new(queue.store.delay_table().unwrap(), Arc::clone(&queue.store), 1);
        schedule.load().await.unwrap();
        let pending = schedule.list(None, 9).await.unwrap();
        assert_eq!(pending.iter().map(|put| put.handle.to_string()).collect::<Vec<_>>(), ["01a2ba2c0fdc000101a2afdf57f60000"]);
        assert_eq!(schedule.next_due_ms(), Some(DUE_MS));
        assert!(queue.all(1).await.texts().is_empty());
        clock.set_wall(DUE_MS + 1);
        assert_eq!(schedule.release(DUE_MS + 1, 1 << 20).await.unwrap(), 1);
        assert_eq!(queue.all(1).await.texts(), ["later"]);
    });
}
