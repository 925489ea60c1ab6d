//! Checkpoints: what they say, and who writes them to coordination.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use hqueue_coordination::{CoordinationError, SharedCoordinator};
pub use hqueue_metadata::Checkpoint;
use hqueue_metadata::paths;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::worker::SubscriptionWorker;
use crate::tasks::TaskScope;

/// A node is written at most once in so long.
const INTERVAL: Duration = Duration::from_secs(1);
/// So many writes are under way at once: ZooKeeper's client takes no more than 48 requests.
const CONCURRENT_WRITES: usize = 32;

/// Writes the checkpoints that have moved, of all subscriptions of this broker. Nothing runs while none has.
#[derive(Debug)]
pub struct CheckpointUpdater {
    coordinator: SharedCoordinator,
    scope: TaskScope,
    moved: Mutex<Vec<Arc<SubscriptionWorker>>>,
    running: AtomicBool,
    /// Held by a flush: when it returns, what had moved before is written. The end of the last one.
    writing: tokio::sync::Mutex<Option<Instant>>,
    writes: Semaphore,
}

impl CheckpointUpdater {
    #[must_use]
    pub fn new(coordinator: SharedCoordinator, scope: TaskScope) -> Self {
        Self {
            coordinator,
            scope,
            moved: Mutex::default(),
            running: AtomicBool::new(false),
            writing: tokio::sync::Mutex::default(),
            writes: Semaphore::new(CONCURRENT_WRITES),
        }
    }

    /// The worker's checkpoint has moved: it is written within a second.
    pub(super) fn mark(self: &Arc<Self>, worker: &Arc<SubscriptionWorker>) {
        if let Some(worker) = worker.mark_dirty() {
            self.later([worker]);
        }
    }

    /// These are written within a second.
    fn later(self: &Arc<Self>, workers: impl IntoIterator<Item = Arc<SubscriptionWorker>>) {
        self.moved.lock().unwrap_or_else(PoisonError::into_inner).extend(workers);
        if !self.running.swap(true, Ordering::AcqRel) {
            let updater = Arc::clone(self);
            self.scope.spawn(async move { updater.run().await });
        }
    }

    async fn run(&self) {
        loop {
            let last = *self.writing.lock().await;
            if let Some(last) = last {
                tokio::select! {
                    () = tokio::time::sleep_until(last + INTERVAL) => {}
                    () = self.scope.stop.cancelled() => return, // the stop writes what is left
                }
            }
            self.flush().await;
            self.running.store(false, Ordering::Release);
            // What was marked between the flush and the line above found `running` set.
            let nothing = self.moved.lock().unwrap_or_else(PoisonError::into_inner).is_empty();
            if nothing || self.running.swap(true, Ordering::AcqRel) {
                return;
            }
        }
    }

    /// Writes everything that has moved.
    pub async fn flush(&self) {
        let mut writing = self.writing.lock().await;
        let moved = std::mem::take(&mut *self.moved.lock().unwrap_or_else(PoisonError::into_inner));
        let mut failed = Vec::new();
        moved.iter().for_each(|worker| worker.is_out());
        let mut writes = stream::iter(moved.into_iter().map(|worker| self.write(worker))).buffer_unordered(CONCURRENT_WRITES);
        while let Some(result) = writes.next().await {
            failed.extend(result);
        }
        drop(writes);
        *writing = Some(Instant::now());
        self.moved.lock().unwrap_or_else(PoisonError::into_inner).extend(failed);
    }

    /// Writes this one now, if it has moved, and no other.
    pub async fn write_now(self: &Arc<Self>, worker: &Arc<SubscriptionWorker>) {
        if let Some(again) = self.write(Arc::clone(worker)).await {
            self.later([again]);
        }
    }

    /// Returns the worker if its checkpoint has to be written again, and nobody else does that.
    async fn write(&self, worker: Arc<SubscriptionWorker>) -> Option<Arc<SubscriptionWorker>> {
        // One write of a node at a time, so that they come in order; and not too many in all. Never closed.
        let _alone = worker.writing.lock().await;
        let _permit = self.writes.acquire().await;
        if !worker.begin_dirty() || worker.is_forgotten() {
            return None;
        }
        let shared = worker.shared();
        if shared.ownership.owned(worker.partition()).is_none() {
            // Not ours now. If it is again, this is written; if it is another's, nobody wants it.
            return worker.mark_dirty();
        }
        let checkpoint = worker.begin_write();
        let path = paths::checkpoint(&shared.queue, worker.partition(), &shared.name);
        match self.coordinator.set(&path, &checkpoint.to_payload(), Some(checkpoint.version)).await {
            Ok(version) => {
                worker.stored_as(version);
                None
            }
            Err(CoordinationError::NoNode(_) | CoordinationError::Closed) => None, // deleted, or the end
            Err(CoordinationError::BadVersion { .. }) => self.reload(&worker, &path).await,
            Err(error) => {
                tracing::warn!(path, "checkpoint not written, tried again: {error}");
                worker.mark_dirty()
            }
        }
    }

    /// The node has another version than was known: written by an earlier try of ours, or by somebody else, and then what stands there
    /// counts. Returns the worker if it is to be written again.
    async fn reload(&self, worker: &Arc<SubscriptionWorker>, path: &str) -> Option<Arc<SubscriptionWorker>> {
        match self.coordinator.get(path).await {
            Ok(Some(node)) => match Checkpoint::from_payload(&node.payload, node.version) {
                Ok(checkpoint) if worker.reread(checkpoint) => None,
                Ok(_) => worker.mark_dirty(),
                Err(_) => None, // whoever watches the node says it
            },
            Ok(None) => None,
            Err(error) => {
                tracing::warn!(path, "{error}");
                worker.mark_dirty()
            }
        }
    }
}
