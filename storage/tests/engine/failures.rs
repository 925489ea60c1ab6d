//! Writes that fail or hang. The runtime has one thread, so nothing is written before a test awaits.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::conformance::{ManualClock, Queue, START_MS, batch};
use hqueue_storage::dedup::Tag;
use hqueue_storage::store::{MessageStore, QueueSpec, StoreError};
use uuid::Uuid;

use crate::{Database, WAITING_BYTES};

fn connect(tail_bytes: usize) -> (Database, Arc<dyn MessageStore>) {
    let database = Database { tail_bytes, ..Database::default() };
    let store = database.connect(Arc::new(ManualClock::at(START_MS)), true);
    (database, store)
}

async fn open(store: &dyn MessageStore, name: &str) -> Queue {
    let spec =
        QueueSpec { name: name.to_owned(), uid: Uuid::new_v4(), partitions: 1, ttl_ms: 3_600_000, hold_ms: None, limit: None };
    Queue::open(store, spec).await.unwrap()
}

fn fail_next_write(database: &Database, queue: &Queue) {
    let error = StoreError::Remote { what: "writing", reason: "timed out".to_owned(), retryable: true };
    *database.table(&queue.spec).failure.lock() = Some(error);
}

#[tokio::test]
async fn a_failed_append_leaves_no_gap_in_the_numbers() {
    for tail_bytes in [0, 1 << 20] {
        let (database, store) = connect(tail_bytes);
        let queue = open(&*store, "q").await;
        queue.put(0, &["before"]).await;
        fail_next_write(&database, &queue);
        let [failed, next] = [1000, 1].map(|count| queue.store.append(0, batch("t", &vec!["v"; count])).unwrap());
        assert!(failed.done.await.unwrap().is_err() && next.done.await.unwrap().is_ok());
        let found = queue.all(0).await;
        assert!(found.messages.iter().map(|message| message.number).eq(0..2) && found.missing.is_empty());
        assert_eq!((queue.committed(0).next_number, queue.count(0, MessageId::MIN, &[], 0).await), (2, (2, true)));
    }
}

#[tokio::test]
async fn a_failed_batch_fails_its_producers_later_ones_and_can_be_retried() {
    let (database, store) = connect(0);
    let queue = open(&*store, "q").await;
    let put =
        |sequence| queue.store.append_tagged(0, batch("t", &["v"; 1000]), Tag::producer(1, sequence, sequence > 1)).unwrap();
    fail_next_write(&database, &queue);
    let [first, repeat, second] = [1, 1, 2].map(put);
    assert!(first.await.is_err() && repeat.await.is_err() && second.await.is_err());
    for retry in [1, 2].map(put) {
        retry.await.unwrap().unwrap();
    }
    assert_eq!(queue.all(0).await.messages.len(), 2000);
}

#[tokio::test]
async fn a_hanging_queue_leaves_room_for_others() {
    let (database, store) = connect(0);
    let (hanging, healthy) = (open(&*store, "hanging").await, open(&*store, "healthy").await);
    let (table, value) = (database.table(&hanging.spec), "v".repeat(WAITING_BYTES / 16));
    let gate = table.gate.lock().await;
    let refused = (0..20).find_map(|_| hanging.store.append(0, batch("t", &[&value])).err());
    assert!(matches!(refused, Some(StoreError::Busy { .. })), "{refused:?}");
    healthy.put(0, &[&value]).await;
    drop(gate);
}
