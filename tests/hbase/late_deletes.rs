//! Only a partition's owner decides which rows are deleted, however late HBase applies the calls of others.

use std::sync::Arc;

use hqueue_hbase::store::{HBaseOptions, HBaseStore};
use hqueue_protocol::id::MessageId;
use hqueue_storage::clock::SystemClock;
use hqueue_storage::conformance::{Queue, batch};
use hqueue_storage::dedup::{Skipped, Tag, TaggedAppend};
use hqueue_storage::store::MessageStore;

use crate::gate::Gate;
use crate::support::{open, options, queue};

const VALUE: &str = "a message value";

fn put(queue: &Queue) -> TaggedAppend {
    queue.store.append_tagged(0, batch("t", &[VALUE; 3]), Tag::key(1, 0, 600_000)).unwrap()
}

/// Earlier owners do not notice, and keep running.
async fn take_over(options: &HBaseOptions, queue: &Queue) -> (HBaseStore, Queue) {
    let store = open(options.clone(), Arc::new(SystemClock::default())).await.unwrap();
    let queue = Queue::open(&store, queue.spec.clone()).await.unwrap();
    (store, queue)
}

async fn stored_ids(options: &HBaseOptions, queue: &Queue) -> Vec<MessageId> {
    let (_store, queue) = take_over(options, queue).await;
    queue.all(0).await.ids()
}

/// The second owner finds a put incomplete and stalls in `method`. Then the rows arrive, and the put is retried at a third owner.
async fn retry_during_a_rollback(method: &'static str, expect_duplicate: bool) {
    let options = options();
    let (rows, rollback) = (Gate::new(&options, VALUE).await, Gate::new(&options, method).await);
    let (_store, first) = queue(rows.options.clone(), 1).await;
    let original = put(&first);
    rows.reached().await;
    let retry = async {
        rows.open();
        original.await.unwrap().unwrap();
        let (_store, third) = take_over(&options, &first).await;
        put(&third).await.unwrap()
    };
    let (_second, retried) = rollback.interleave(take_over(&rollback.options, &first), retry).await;
    let (acknowledged, is_duplicate) = match retried {
        Ok(ids) => (ids, false),
        Err(Skipped::Duplicate(receipt)) => (receipt.ids(), true),
        Err(other) => panic!("{other:?}"),
    };
    assert_eq!(stored_ids(&options, &first).await, acknowledged.iter().collect::<Vec<_>>());
    assert_eq!(is_duplicate, expect_duplicate);
}

#[tokio::test]
async fn a_put_that_is_being_deleted_is_not_accepted() {
    retry_during_a_rollback("deleteMultiple", false).await;
}

#[tokio::test]
async fn a_put_that_was_accepted_is_not_deleted() {
    retry_during_a_rollback("checkAndPut", true).await;
}

#[tokio::test]
async fn describing_a_table_does_not_roll_back_its_owners_put() {
    let options = options();
    let rows = Gate::new(&options, VALUE).await;
    let (_store, owner) = queue(rows.options.clone(), 1).await;
    let other = open(options.clone(), Arc::new(SystemClock::default())).await.unwrap();
    let (acknowledged, found) = rows.interleave(put(&owner), other.leftover("orders")).await;
    assert!(found.unwrap().is_some());
    assert_eq!(stored_ids(&options, &owner).await, acknowledged.unwrap().unwrap().iter().collect::<Vec<_>>());
}

/// Recovery counts the rows that it finds as released, so they must not be deleted afterwards.
#[tokio::test]
async fn a_late_retraction_is_either_completed_or_fenced_by_the_next_owner() {
    for (method, is_retracted) in [("deleteMultiple", true), ("checkAndPut", false)] {
        let options = options();
        let gate = Gate::new(&options, method).await;
        let (_store, first) = queue(gate.options.clone(), 2).await;
        let append = first.store.append(0, batch("t", &[VALUE])).unwrap();
        append.done.await.unwrap().unwrap();
        let (_next_store, next) = take_over(&options, &first).await;
        let (old, new) = (first.store.delay_table().unwrap(), next.store.delay_table().unwrap());
        // Creates the shared table, which can take longer than the gate waits.
        new.write(1, Vec::new()).await.unwrap();
        let recover = async {
            new.acquire(0).await.unwrap();
            let found = stored_ids(&options, &first).await;
            new.write(0, Vec::new()).await.unwrap();
            found
        };
        let (retracted, found) = gate.interleave(old.retract(0, &append.ids), recover).await;
        assert_eq!(stored_ids(&options, &first).await, found, "{method}");
        assert_eq!((retracted.is_ok(), found.is_empty()), (is_retracted, is_retracted), "{method}");
    }
}
