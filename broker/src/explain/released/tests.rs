//! Looks up puts that a real scheduler has released or cancelled, with and without their history.

use std::sync::Arc;

use futures_util::future::try_join_all;
use hqueue_coordination::embedded::EmbeddedCoordinator;
use hqueue_protocol::stored::PutBatch;
use hqueue_storage::HistoryTable;
use hqueue_storage::conformance::{ManualClock, Queue, START_MS, batch};
use hqueue_storage::delayed::{NewPut, PutName};
use hqueue_storage::disk::RealDisk;
use hqueue_storage::log::{SegmentStore, StoreOptions};
use hqueue_storage::store::{MessageStore, QueueSpec};

use super::*;
use crate::cluster::{Lease, Ownership};
use crate::memory::ReleaseBudget;
use crate::tasks::TaskScope;

const HOUR_MS: i64 = 3_600_000;
const TTL_MS: i64 = 24 * HOUR_MS;

struct Fixture {
    clock: Arc<ManualClock>,
    queue: Queue,
    history: Option<Arc<dyn HistoryTable>>,
    scheduler: Scheduler,
    coordinator: EmbeddedCoordinator,
    store: SegmentStore,
    dir: tempfile::TempDir,
}

impl Fixture {
    async fn new(has_history: bool) -> Self {
        Self::open(tempfile::tempdir().unwrap(), Arc::new(ManualClock::at(START_MS)), has_history, "first").await
    }

    async fn open(dir: tempfile::TempDir, clock: Arc<ManualClock>, has_history: bool, session: &str) -> Self {
        let store = SegmentStore::open(StoreOptions::new(dir.path()), Arc::clone(&clock) as _, Arc::new(RealDisk)).unwrap();
        let spec = QueueSpec {
            name: "q".to_owned(),
            uid: Uuid::from_u128(1),
            partitions: 1,
            ttl_ms: TTL_MS,
            hold_ms: None,
            limit: None,
        };
        let queue = Queue::open(&store, spec.clone()).await.unwrap();
        let coordinator = EmbeddedCoordinator::open(Arc::new(RealDisk), &dir.path().join(session)).unwrap();
        let lease = Lease::new(&coordinator);
        let ownership = Arc::new(Ownership::new(lease.clone(), 1));
        ownership.claimed(0, lease.session().unwrap());
        let history = has_history.then(|| queue.store.history_table().unwrap());
        let scheduler = Scheduler::new(
            "q".parse().unwrap(),
            Arc::clone(&queue.store),
            history.clone(),
            ownership,
            Arc::default(),
            ReleaseBudget::new(1 << 20),
            TaskScope::current(),
        );
        scheduler.configure(&spec, None, 0, 1);
        Self { clock, queue, history, scheduler, coordinator, store, dir }
    }

    async fn restarted(self) -> Self {
        self.scheduler.history().flush().await;
        self.scheduler.close().await;
        self.store.close().await;
        let has_history = self.history.is_some();
        drop((self.scheduler, self.history, self.queue, self.store, self.coordinator));
        Self::open(self.dir, self.clock, has_history, "second").await
    }

    async fn put(&self, put: NewPut) -> Handle {
        self.scheduler.put(0, put, None).await.unwrap().handle
    }

    /// Lets time pass, and waits for the release of this put.
    async fn release(&self, after_ms: i64, handle: Handle) {
        self.clock.advance(after_ms);
        let released = async { while self.scheduler.pending(handle).await.unwrap().is_some() {} };
        timeout(Duration::from_secs(60), released).await.unwrap();
    }

    fn cancelled(&self) -> Release {
        if self.history.is_some() { Release::Cancelled } else { Release::NotFound }
    }

    fn last(&self) -> Release {
        Release::Stored(self.queue.committed(0).last.unwrap())
    }

    async fn put_copy(&self, handle: Handle) {
        let mut copy = PutBatch::default();
        copy.push(b"t", b"copy", &[(HEADER, format!("{handle}.0").as_bytes())]);
        self.queue.put_batch(0, copy).await;
    }

    async fn find(&self, handle: Handle, index: u32) -> Release {
        let finder = ReleaseFinder::new();
        let wanted = DelayedMessage { queue: Uuid::nil(), handle, index };
        let found = finder.find(&*self.queue.store, &self.scheduler, wanted).await.unwrap();
        assert!(self.history.is_none() || finder.searched.lock().is_empty(), "the history makes a search unnecessary");
        found
    }
}

fn due_in(ms: i64) -> NewPut {
    NewPut::new(START_MS + ms, batch("t", &["a"]), None)
}

#[tokio::test]
async fn each_of_many_puts_that_were_released_hours_late_is_found() {
    for has_history in [true, false] {
        let fixture = Fixture::new(has_history).await;
        let puts = try_join_all((0..2500).map(|_| fixture.scheduler.put(0, due_in(1000), None))).await.unwrap();
        let mut handles: Vec<_> = puts.iter().map(|put| put.handle).collect();
        let cancelled = handles.remove(1500);
        fixture.scheduler.cancel(cancelled).await.unwrap();
        fixture.release(5 * HOUR_MS, handles[2498]).await;
        let fixture = fixture.restarted().await;
        let ids = fixture.queue.all(0).await.ids();
        for at in [0, 999, 1000, 1499, 1500, 2498] {
            assert_eq!(fixture.find(handles[at], 0).await, Release::Stored(ids[at]));
        }
        assert_eq!(fixture.find(cancelled, 0).await, fixture.cancelled());
    }
}

#[tokio::test]
async fn each_message_of_a_put_for_a_past_time_is_found() {
    for has_history in [true, false] {
        let fixture = Fixture::new(has_history).await;
        let handle = fixture.put(NewPut::new(START_MS - 2 * TTL_MS, batch("t", &["a", "b"]), None)).await;
        assert_eq!(fixture.find(handle, 1).await, Release::Pending { topic: b"t".to_vec() });
        assert_eq!(fixture.find(handle, 2).await, Release::NoSuchMessage);
        fixture.release(1, handle).await;
        assert_eq!(fixture.find(handle, 1).await, fixture.last());
        assert_eq!(fixture.find(handle, 2).await, Release::NoSuchMessage);
    }
}

#[tokio::test]
async fn a_replaced_put_is_cancelled_before_and_after_its_time() {
    for has_history in [true, false] {
        let fixture = Fixture::new(has_history).await;
        let named = || due_in(1000).named(PutName::new("n".to_owned(), b"k".to_vec()).unwrap());
        let replaced = fixture.put(named()).await;
        let kept = fixture.put(named()).await;
        assert_eq!(fixture.find(replaced, 0).await, fixture.cancelled());
        assert_eq!(fixture.find(kept, 0).await, Release::Pending { topic: b"t".to_vec() });
        fixture.release(HOUR_MS, kept).await;
        assert_eq!(fixture.find(replaced, 0).await, fixture.cancelled());
        assert_eq!(fixture.find(kept, 0).await, fixture.last());
    }
}

#[tokio::test]
async fn a_cancellation_is_known_for_as_long_as_the_job_would_have_been() {
    let mut fixture = Fixture::new(true).await;
    let handle = fixture.put(due_in(30 * TTL_MS)).await;
    fixture.scheduler.cancel(handle).await.unwrap();
    for days in [2, 20] {
        fixture.clock.advance(days * TTL_MS);
        fixture.store.sweep();
        assert_eq!(fixture.find(handle, 0).await, Release::Cancelled);
    }
    fixture = fixture.restarted().await;
    fixture.clock.advance(9 * TTL_MS);
    fixture.store.sweep();
    assert_eq!(fixture.find(handle, 0).await, Release::Cancelled);
}

#[tokio::test]
async fn a_copy_of_the_header_is_not_the_job_even_when_the_job_has_expired() {
    for has_history in [true, false] {
        let fixture = Fixture::new(has_history).await;
        let handle = fixture.put(due_in(0)).await;
        fixture.release(1, handle).await;
        let original = fixture.last();
        fixture.clock.advance(2 * HOUR_MS);
        fixture.put_copy(handle).await;
        assert_eq!(fixture.find(handle, 0).await, original);
        fixture.clock.advance(TTL_MS - HOUR_MS);
        assert_eq!(fixture.find(handle, 0).await, Release::MayBeGone);
    }
}

#[tokio::test]
async fn a_delay_that_ends_after_a_step_of_the_clock_is_found() {
    for (has_history, step_ms) in [(true, -HOUR_MS), (true, HOUR_MS), (false, -HOUR_MS), (false, HOUR_MS)] {
        let fixture = Fixture::new(has_history).await;
        let handle = fixture.put(NewPut::after(1000, &fixture.queue.store.now(), batch("t", &["a"]), None)).await;
        fixture.clock.set_wall(START_MS + step_ms);
        fixture.release(HOUR_MS / 2, handle).await;
        assert_eq!(fixture.find(handle, 0).await, fixture.last());
    }
}

#[tokio::test]
async fn a_put_that_is_replaced_within_its_own_write_is_cancelled() {
    let fixture = Fixture::new(true).await;
    let named = || due_in(1000).named(PutName::new("n".to_owned(), b"k".to_vec()).unwrap());
    let (replaced, _) = tokio::join!(fixture.put(named()), fixture.put(named()));
    assert_eq!(fixture.find(replaced, 0).await, Release::Cancelled);
}
