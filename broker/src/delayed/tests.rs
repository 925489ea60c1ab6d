//! Interrupted releases and wrong clocks, on a real log.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_coordination::embedded::EmbeddedCoordinator;
use hqueue_storage::conformance::{ManualClock, Queue, START_MS, batch};
use hqueue_storage::delayed::{Change, DelayTable, NewPut, PutKey, Row, Schedule, Value};
use hqueue_storage::disk::RealDisk;
use hqueue_storage::live_spec::FormerTtl;
use hqueue_storage::log::{SegmentStore, StoreOptions};
use hqueue_storage::store::{IdRuns, MessageStore, QueueSpec, StoreError};

use super::{Listed, Scheduler};
use crate::cluster::{Lease, Ownership};
use crate::memory::ReleaseBudget;
use crate::tasks::TaskScope;

/// Fails the last step of a release, which deletes the put.
#[derive(Debug)]
struct FailingDeletes(Arc<dyn DelayTable>);

impl DelayTable for FailingDeletes {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        self.0.partitions()
    }

    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        self.0.acquire(partition)
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        self.0.scan(partition, keys, limit)
    }

    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        if changes.iter().any(|change| matches!(change.value, Value::Deleted { .. })) {
            return Box::pin(std::future::ready(Err(StoreError::Closed)));
        }
        self.0.write(partition, changes)
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        self.0.clear()
    }

    fn retract<'a>(&'a self, partition: i16, ids: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        self.0.retract(partition, ids)
    }
}

fn start_scheduler(dir: &Path, queue: &Queue) -> (Scheduler, EmbeddedCoordinator) {
    let coordinator = EmbeddedCoordinator::open(Arc::new(RealDisk), &dir.join("metadata")).unwrap();
    let lease = Lease::new(&coordinator);
    let ownership = Arc::new(Ownership::new(lease.clone(), 1));
    ownership.claimed(0, lease.session().unwrap());
    let store = Arc::clone(&queue.store);
    (
        Scheduler::new(
            "q".parse().unwrap(),
            store,
            None,
            ownership,
            Arc::default(),
            ReleaseBudget::new(1 << 20),
            TaskScope::current(),
        ),
        coordinator,
    )
}

/// The number of pending puts after the releaser has released what is due. It answers each request before it releases.
async fn pending(scheduler: &Scheduler) -> usize {
    scheduler.list(Listed::All, vec![0], None, 10).await.unwrap();
    scheduler.list(Listed::All, vec![0], None, 10).await.unwrap().len()
}

#[tokio::test]
async fn a_step_releases_nothing_and_a_late_start_releases_at_once_but_keeps_the_keys() {
    const HOUR_MS: i64 = 3_600_000;
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::at(START_MS));
    let spec =
        QueueSpec { name: "q".to_owned(), uid: uuid::Uuid::new_v4(), partitions: 1, ttl_ms: HOUR_MS, hold_ms: None, limit: None };
    let key = PutKey::new(1, 1, START_MS + HOUR_MS);
    for (start_ms, left) in [(START_MS, 1), (START_MS + 2 * HOUR_MS, 0), (START_MS, 0)] {
        clock.set_wall(start_ms);
        let store = SegmentStore::open(StoreOptions::new(dir.path()), Arc::clone(&clock) as _, Arc::new(RealDisk)).unwrap();
        let queue = Queue::open(&store, spec.clone()).await.unwrap();
        let (scheduler, _session) = start_scheduler(dir.path(), &queue);
        if start_ms == START_MS {
            let put = scheduler.put(0, NewPut::new(START_MS + HOUR_MS, batch("t", &["a"]), Some(key)), None).await.unwrap();
            assert_eq!(put.duplicate, left == 0);
        }
        clock.set_wall(START_MS + 2 * HOUR_MS);
        assert_eq!(pending(&scheduler).await, left);
        scheduler.close().await;
        store.close().await;
    }
}

#[tokio::test]
async fn a_release_that_expired_before_the_ttl_was_raised_is_not_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::at(START_MS));
    let store = SegmentStore::open(StoreOptions::new(dir.path()), Arc::clone(&clock) as _, Arc::new(RealDisk)).unwrap();
    let spec =
        QueueSpec { name: "q".to_owned(), uid: uuid::Uuid::new_v4(), partitions: 1, ttl_ms: 1000, hold_ms: None, limit: None };
    let queue = Queue::open(&store, spec.clone()).await.unwrap();
    let mut schedule = Schedule::new(Arc::new(FailingDeletes(queue.store.delay_table().unwrap())), Arc::clone(&queue.store), 0);
    schedule.load().await.unwrap();
    schedule.put(vec![NewPut::new(START_MS, batch("t", &["a"]), None)], START_MS, |_| true).await.unwrap()[0].unwrap();
    schedule.release(START_MS + 1, 0).await.unwrap_err();
    assert_eq!(queue.all(0).await.texts(), ["a"]);

    clock.advance(60_000);
    let former = FormerTtl { ttl_ms: spec.ttl_ms, until_ms: START_MS + 60_000 };
    let raised = QueueSpec { ttl_ms: i64::MAX, ..spec };
    queue.store.reconfigure(raised.clone(), Some(former)).await.unwrap();
    assert!(queue.all(0).await.messages.is_empty());

    let (scheduler, _session) = start_scheduler(dir.path(), &queue);
    scheduler.configure(&raised, Some(former.until_ms - former.ttl_ms), 0, 1);
    // The releaser answers after its recovery and before its next release.
    assert!(scheduler.list(Listed::All, vec![0], None, 1).await.unwrap().is_empty());
    scheduler.close().await;
    assert_eq!(queue.committed(0).next_number, 1);
}
