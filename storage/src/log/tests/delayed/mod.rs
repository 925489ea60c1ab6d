//! Delayed messages on the local log.

mod clock;
mod crashes;
mod damage;
mod files;
mod full_disk;
mod names;
mod recurring;
mod review;
mod scheduling;
mod suspension;

use std::sync::Arc;

use super::Rig;
use crate::clock::Clock;
use crate::conformance::{ManualClock, Queue, START_MS, batch};
use crate::delayed::{Handle, NewPut, Schedule};
use crate::log::SegmentStore;
use crate::store::StoreError;

const PARTITION: i16 = 1;

/// One run of a broker that owns the partition.
struct Owner {
    store: SegmentStore,
    queue: Queue,
    schedule: Schedule,
    clock: Arc<ManualClock>,
}

impl Owner {
    async fn start(rig: &Rig) -> Self {
        let store = rig.open();
        let queue = rig.queue(&store).await;
        let schedule = Schedule::new(queue.store.delay_table().unwrap(), Arc::clone(&queue.store), PARTITION);
        Self { store, queue, schedule, clock: Arc::clone(&rig.clock) }
    }

    async fn ready(&mut self) -> Result<&mut Schedule, StoreError> {
        self.schedule.load().await?;
        self.schedule.recover(self.clock.now_ms() - self.queue.spec.ttl_ms).await?;
        Ok(&mut self.schedule)
    }

    /// `due_ms` counts from the start of the test.
    async fn put(&mut self, due_ms: i64, values: &[&str]) -> Result<Handle, StoreError> {
        let (put, now_ms) = (NewPut::new(START_MS + due_ms, batch("t", values), None), self.clock.now_ms());
        Ok(self.ready().await?.put(vec![put], now_ms, |_| true).await?[0].unwrap().handle)
    }

    async fn release_due(&mut self) -> Result<(), StoreError> {
        let now_ms = self.queue.store.now().earliest_ms;
        let schedule = self.ready().await?;
        while schedule.next_release_ms().is_some_and(|at_ms| at_ms <= now_ms) {
            schedule.release(now_ms, 20_000).await?;
        }
        Ok(())
    }

    async fn texts(&self) -> Vec<String> {
        self.queue.all(PARTITION).await.texts()
    }
}
