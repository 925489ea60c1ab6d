//! Groups chunks into writes. Chunks that arrive while a lane's calls are in flight go into its next call.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Batching, Chunk};

#[derive(Debug)]
pub(super) struct WriteLanes {
    pub(super) batching: Batching,
    lanes: Box<[Mutex<WriteLane>]>,
    progress: Notify,
}

#[derive(Debug, Default)]
struct WriteLane {
    waiting: VecDeque<Chunk>,
    /// While the lane is paused: the chunks that have arrived since.
    paused: Option<Vec<Chunk>>,
    writers: usize,
}

/// What [`WriteLanes::push`] did.
pub(super) enum Pushed {
    Paused,
    Queued,
    /// The caller must start a writer for this lane.
    NeedsWriter(usize),
}

impl WriteLanes {
    pub(super) fn new(partitions: i16, batching: Batching) -> Self {
        let starts = (0..partitions).step_by(batching.partitions_per_lane.max(1).unsigned_abs().into());
        Self { batching, lanes: starts.map(|_| Mutex::default()).collect(), progress: Notify::new() }
    }

    /// Call it under the partition's lock, to keep its chunks in order.
    pub(super) fn push(&self, partition: i16, chunks: Vec<Chunk>) -> Pushed {
        // Partitions that were added later use the last lane.
        let index = usize::try_from(partition / self.batching.partitions_per_lane.max(1)).unwrap_or(0);
        let index = index.min(self.lanes.len().saturating_sub(1));
        let Some(mut lane) = self.lanes.get(index).map(|lane| lane.lock()) else { return Pushed::Queued };
        if let Some(paused) = &mut lane.paused {
            paused.extend(chunks);
            return Pushed::Paused;
        }
        lane.waiting.extend(chunks);
        if lane.writers >= self.batching.calls_per_lane.max(1) {
            return Pushed::Queued;
        }
        lane.writers += 1;
        Pushed::NeedsWriter(index)
    }

    /// The chunks of a writer's next call. `None` ends the writer.
    pub(super) fn take(&self, index: usize, max_bytes: usize) -> Option<Vec<Chunk>> {
        let max_bytes = max_bytes.min(self.batching.bytes_per_call);
        let mut lane = self.lanes.get(index)?.lock();
        let (mut chunks, mut messages, mut bytes) = (Vec::new(), 0u32, 0usize);
        while let Some(next) = lane.waiting.front() {
            messages = messages.saturating_add(next.slice.count);
            bytes = bytes.saturating_add(next.slice.bytes.len());
            if !chunks.is_empty() && (messages > self.batching.messages_per_call || bytes > max_bytes) {
                break;
            }
            chunks.extend(lane.waiting.pop_front());
        }
        if chunks.is_empty() {
            lane.writers -= 1;
            drop(lane);
            self.notify();
            return None;
        }
        Some(chunks)
    }

    /// Holds back new chunks. Those that are already queued are still written.
    pub(super) fn pause(&self) {
        for lane in &self.lanes {
            lane.lock().paused.get_or_insert_default();
        }
    }

    /// Queues the chunks that were held back, after showing each to `queued`. Returns the lanes that need a writer.
    pub(super) fn resume(&self, mut queued: impl FnMut(&Chunk)) -> Vec<usize> {
        let mut starts = Vec::new();
        for (index, lane) in self.lanes.iter().enumerate() {
            let mut lane = lane.lock();
            let chunks = lane.paused.take().unwrap_or_default();
            if !chunks.is_empty() && lane.writers == 0 {
                lane.writers = 1;
                starts.push(index);
            }
            chunks.iter().for_each(&mut queued);
            lane.waiting.extend(chunks);
        }
        starts
    }

    /// Waits until nothing is being written.
    pub(super) async fn idle(&self) {
        self.wait_until(|| self.lanes.iter().all(|lane| lane.lock().writers == 0)).await;
    }

    /// Checks `is_done` again whenever a writer ends or [`notify`](Self::notify) is called.
    pub(super) async fn wait_until(&self, is_done: impl Fn() -> bool) {
        loop {
            let mut notified = std::pin::pin!(self.progress.notified());
            notified.as_mut().enable();
            if is_done() {
                return;
            }
            notified.await;
        }
    }

    pub(super) fn notify(&self) {
        self.progress.notify_waiters();
    }
}
