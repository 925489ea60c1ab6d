//! Tagged puts across failovers and partial writes.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_hbase::gateway::Gateways;
use hqueue_hbase::schema::{row_key, table_name};
use hqueue_storage::clock::SystemClock;
use hqueue_storage::conformance::{Queue, batch};
use hqueue_storage::dedup::{Skipped, Tag, TaggedAppend};
use hqueue_tests::cluster::SHORT;
use hqueue_tests::delayed_bulk::check_idempotent;
use hqueue_tests::hbase::HBase;
use hqueue_tests::streaming::{self, StreamingPut};
use hqueue_tests::{Broker, Cluster, scaled};

use crate::support::{block_on, open, options, queue};

fn put(queue: &Queue, tag: Tag) -> TaggedAppend {
    queue.store.append_tagged(0, batch("t", &["a", "b", "c"]), tag).unwrap()
}

#[test]
fn kills_neither_lose_nor_duplicate_nor_reorder() {
    let mut cluster = Cluster::in_hbase(2, SHORT, HBase::shared().gateway());
    cluster.brokers[0].create("q", 2);
    let puts = streaming::of_every_kind(&cluster.brokers.iter().map(Broker::address).collect::<Vec<_>>().join(","));
    for kill in 0..scaled(2) {
        cluster.wait_until_even("q", 2, &[0, 1]);
        puts.iter().for_each(StreamingPut::wait_for_progress);
        cluster.brokers[kill % 2].kill();
        if kill % 3 == 0 {
            // The other broker takes over. Otherwise the restart races with it.
            puts.iter().for_each(StreamingPut::wait_for_progress);
        }
        cluster.brokers[kill % 2].restart();
    }
    cluster.wait_until_even("q", 2, &[0, 1]);
    println!("{} rollbacks", cluster.brokers.iter().map(|broker| broker.log().matches("rolling back").count()).sum::<usize>());
    StreamingPut::verify_all(puts, &cluster.brokers[0], 2);
}

#[test]
fn the_next_owner_knows_every_key() {
    block_on(async {
        let options = options();
        let (store, first) = queue(options.clone(), 1).await;
        let stored = async |queue: &Queue| {
            let results = join_all((0..2400).map(|n| put(queue, Tag::key(n / 2, 0, 600_000)))).await;
            results.into_iter().filter(|result| result.as_ref().unwrap().is_ok()).count()
        };
        assert_eq!(stored(&first).await, 1200);
        // A shorter window must not hide the earlier keys.
        put(&first, Tag::key(9999, 0, 1)).await.unwrap().unwrap();
        put(&first, Tag::producer(1, 1, false)).await.unwrap().unwrap();
        std::mem::forget(store);
        let store = open(options, Arc::new(SystemClock::default())).await.unwrap();
        let next = Queue::open(&store, first.spec.clone()).await.unwrap();
        assert_eq!(stored(&next).await, 0);
        assert!(matches!(put(&next, Tag::key(5, 1, 600_000)).await, Ok(Err(Skipped::Conflict(_)))));
        next.store.truncate().await.unwrap();
        put(&next, Tag::key(5, 1, 600_000)).await.unwrap().unwrap();
    });
}

#[test]
fn a_chain_of_idempotent_puts_keeps_its_order_through_either_broker() {
    let cluster = Cluster::in_hbase(2, SHORT, HBase::shared().gateway());
    cluster.brokers[0].create("q", 2);
    cluster.wait_until_even("q", 2, &[0, 1]);
    check_idempotent(&cluster.brokers[0], "a");
    check_idempotent(&cluster.brokers[1], "b");
}

#[tokio::test]
async fn a_partly_written_batch_is_rolled_back_with_its_successors() {
    let tags = [Tag::producer(1, 1, false), Tag::producer(1, 2, true), Tag::key(7, 0, 600_000), Tag::producer(1, 3, true)];
    check_rollback(tags, tags).await;
}

#[tokio::test]
async fn a_chain_is_rolled_back_from_its_partly_written_put_on() {
    let keys = [1, 2, 3, 4].map(|key| Tag::key(key, 0, 600_000));
    let linked = [
        keys[0].in_chain(NonZeroU32::MIN, None),
        keys[1].in_chain(NonZeroU32::MIN, Some(&keys[0])),
        keys[2].in_chain(NonZeroU32::MAX, None),
        keys[3].in_chain(NonZeroU32::MIN, Some(&keys[1])),
    ];
    check_rollback(linked, keys).await;
}

/// The second put loses a row, so the next owner must also delete the fourth. On one thread, all puts are in flight together.
async fn check_rollback(tags: [Tag; 4], repeats: [Tag; 4]) {
    let options = options();
    let (store, first) = queue(options.clone(), 1).await;
    assert!(first.store.has_chains());
    let written = join_all(tags.map(|tag| put(&first, tag))).await;
    let lost = row_key(0, written[1].clone().unwrap().unwrap().iter().nth(1).unwrap()).to_vec();
    std::mem::forget(store);
    let (gateways, deadline) = (Gateways::new(options.gateway.clone()), tokio::time::Instant::now() + Duration::from_secs(30));
    hqueue_hbase::table::delete_rows(&gateways, &table_name(&options.namespace, "orders"), &[lost], deadline).await.unwrap();

    let store = open(options, Arc::new(SystemClock::default())).await.unwrap();
    let next = Queue::open(&store, first.spec.clone()).await.unwrap();
    assert_eq!(next.all(0).await.messages.len(), 6);
    let retried: Vec<_> = join_all(repeats.map(|tag| put(&next, tag))).await.into_iter().map(Result::unwrap).collect();
    assert!(matches!(retried[..], [Err(Skipped::Duplicate(_)), Ok(_), Err(Skipped::Duplicate(_)), Ok(_)]), "{retried:?}");
    assert_eq!(next.all(0).await.messages.len(), 12);
}

#[tokio::test]
async fn a_batch_that_hbase_rejects_in_part_leaves_nothing_and_is_not_overtaken() {
    let options = options();
    let (store, first) = queue(options.clone(), 1).await;
    // The second row exceeds HBase's cell limit, which is 20 MiB in tests.
    let rejected = first.store.append_tagged(0, batch("t", &["a", &"x".repeat(21 << 20)]), Tag::producer(1, 1, false)).unwrap();
    assert!(join_all([rejected, put(&first, Tag::producer(1, 2, true))]).await.iter().all(Result::is_err));
    let ids = put(&first, Tag::producer(1, 2, false)).await.unwrap().unwrap();
    std::mem::forget(store);
    let store = open(options, Arc::new(SystemClock::default())).await.unwrap();
    let next = Queue::open(&store, first.spec.clone()).await.unwrap();
    assert_eq!(next.all(0).await.ids(), ids.iter().collect::<Vec<_>>());
}
