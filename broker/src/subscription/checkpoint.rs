//! Stores the workers' progress in the metadata store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use hqueue_coordination::{CoordinationError, SharedCoordinator};
use hqueue_metadata::{Checkpoint, MetadataStore, paths};
use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use super::worker::SubscriptionWorker;
use crate::tasks::TaskScope;

/// The minimum time between periodic writes of a node.
const INTERVAL: Duration = Duration::from_secs(1);
/// The ZooKeeper client allows 48 requests in flight.
const CONCURRENT_WRITES: usize = 32;

/// A pulling consumer's commit, which is acknowledged once it is stored.
#[derive(Clone, Copy, Debug)]
pub struct Commit {
    pub id: MessageId,
    /// The node's version at the time of the commit.
    version: i32,
}

/// A worker's checkpoint, and how it relates to the stored node.
#[derive(Clone, Copy, Debug)]
pub(super) struct CheckpointState {
    current: Checkpoint,
    /// The last write that was attempted.
    written: Option<Checkpoint>,
    is_dirty: bool,
    /// The worker is in the updater's queue.
    is_queued: bool,
    /// The node was deleted or belongs to another worker, and must not be written.
    is_detached: bool,
}

impl CheckpointState {
    pub(super) const fn new(stored: Checkpoint) -> Self {
        Self { current: stored, written: None, is_dirty: false, is_queued: false, is_detached: false }
    }

    pub(super) const fn current(&self) -> Checkpoint {
        self.current
    }

    /// Records progress. Returns true if the caller has to queue the worker for a write.
    pub(super) fn advance(&mut self, progress: Checkpoint) -> bool {
        let next = Checkpoint { began: self.current.began, version: self.current.version, ..progress };
        (std::mem::replace(&mut self.current, next) != next || self.is_dirty) && self.mark_dirty()
    }

    /// `is_stored`: the new checkpoint was read from the node.
    pub(super) fn move_to(&mut self, to: Checkpoint, is_stored: bool) {
        let version = if is_stored { to.version } else { self.current.version };
        self.current = self.current.moved_to(Checkpoint { version, ..to });
        self.is_dirty |= !is_stored;
    }

    /// Returns true if someone else wrote the node. If it is our latest write, reports up to where messages are no longer needed.
    pub(super) fn observe(&mut self, node: Checkpoint, on_stored: impl FnOnce(MessageId)) -> bool {
        // A watch can report our write before its reply arrives, or the reply can be lost.
        if self.written.is_some_and(|written| Checkpoint { version: node.version, ..written } == node) {
            self.current.version = self.current.version.max(node.version);
        }
        if node.version == self.current.version && !self.is_detached {
            on_stored(node.id.min(self.current.id));
        }
        node.version > self.current.version
    }

    pub(super) const fn commit(&self, id: MessageId) -> Commit {
        Commit { id, version: self.current.version }
    }

    /// Whether the node covers the commit, or the checkpoint has been moved back since.
    pub(super) fn is_stored(&self, commit: Commit) -> bool {
        let is_confirmed = |written: Checkpoint| self.current.version > written.version;
        let covers = |written: Checkpoint| written.id >= commit.id && written.version >= commit.version && is_confirmed(written);
        let is_clean = !self.is_dirty && self.written.is_none_or(is_confirmed);
        !self.is_detached && (self.current.id < commit.id || is_clean || self.written.is_some_and(covers))
    }

    pub(super) const fn detach(&mut self) {
        self.is_detached = true;
    }

    /// Passes the node to a replacement worker.
    pub(super) const fn hand_over(&mut self) -> Self {
        let next = Self { is_queued: false, ..*self };
        self.detach();
        next
    }

    fn mark_dirty(&mut self) -> bool {
        self.is_dirty = true;
        !std::mem::replace(&mut self.is_queued, true)
    }

    fn begin_write(&mut self, is_owned: bool) -> Option<Checkpoint> {
        let checkpoint = (std::mem::take(&mut self.is_dirty) && !self.is_detached).then_some(self.current)?;
        self.is_dirty = !is_owned;
        self.written = if is_owned { Some(checkpoint) } else { self.written };
        Some(checkpoint)
    }
}

/// Writes the changed checkpoints of all subscriptions of a broker. It runs a task only while there are any.
#[derive(Debug)]
pub struct CheckpointUpdater {
    coordinator: SharedCoordinator,
    scope: TaskScope,
    queue: Mutex<Vec<Arc<SubscriptionWorker>>>,
    is_running: AtomicBool,
    /// When the last flush ended. Locked during a flush.
    last_flush: tokio::sync::Mutex<Option<Instant>>,
    writes: Semaphore,
}

impl CheckpointUpdater {
    #[must_use]
    pub fn new(coordinator: SharedCoordinator, scope: TaskScope) -> Self {
        let writes = Semaphore::new(CONCURRENT_WRITES);
        Self { coordinator, scope, queue: Mutex::default(), is_running: false.into(), last_flush: None.into(), writes }
    }

    pub(super) fn metadata(&self) -> MetadataStore {
        MetadataStore::new(Arc::clone(&self.coordinator))
    }

    /// Writes the worker's checkpoint within a second.
    pub(super) fn enqueue(self: &Arc<Self>, worker: Arc<SubscriptionWorker>) {
        self.queue.lock().push(worker);
        if !self.is_running.swap(true, Ordering::AcqRel) {
            let updater = Arc::clone(self);
            self.scope.spawn(async move { updater.run().await });
        }
    }

    /// Writes every checkpoint that has changed.
    pub async fn flush(self: &Arc<Self>) {
        let mut last_flush = self.last_flush.lock().await;
        let workers = std::mem::take(&mut *self.queue.lock());
        workers.iter().for_each(|worker| worker.checkpoint_state().is_queued = false);
        stream::iter(&workers).for_each_concurrent(CONCURRENT_WRITES, |worker| self.write_now(worker)).await;
        *last_flush = Some(Instant::now());
    }

    /// Writes one checkpoint if it has changed. A failed write is retried in the background.
    pub async fn write_now(self: &Arc<Self>, worker: &Arc<SubscriptionWorker>) {
        let _in_order = worker.writing.lock().await;
        let _permit = self.writes.acquire().await;
        let is_owned = worker.shared().ownership.owned(worker.partition()).is_some();
        let Some(checkpoint) = worker.checkpoint_state().begin_write(is_owned) else { return };
        let is_settled = is_owned && self.write(worker, checkpoint).await;
        if !is_settled && worker.checkpoint_state().mark_dirty() {
            self.enqueue(Arc::clone(worker));
        }
    }

    async fn run(self: &Arc<Self>) {
        loop {
            let last_flush = *self.last_flush.lock().await;
            // Shutdown does its own final flush.
            if let Some(at) = last_flush
                && self.scope.stop.run_until_cancelled(sleep_until(at + INTERVAL)).await.is_none()
            {
                return;
            }
            self.flush().await;
            self.is_running.store(false, Ordering::Release);
            // Workers that were queued during the flush did not start a task.
            if self.queue.lock().is_empty() || self.is_running.swap(true, Ordering::AcqRel) {
                return;
            }
        }
    }

    /// Returns false if the write has to be retried.
    async fn write(&self, worker: &Arc<SubscriptionWorker>, checkpoint: Checkpoint) -> bool {
        let path = paths::checkpoint(&worker.shared().queue, worker.partition(), &worker.shared().name);
        let result = match self.coordinator.set(&path, &checkpoint.to_payload(), Some(checkpoint.version)).await {
            Ok(version) => {
                worker.seen(Checkpoint { version, ..checkpoint });
                Ok(true)
            }
            Err(CoordinationError::NoNode(_) | CoordinationError::Closed) => Ok(true),
            Err(CoordinationError::BadVersion { .. }) => self.resolve_conflict(worker, &path).await,
            Err(error) => Err(error),
        };
        result.inspect_err(|error| tracing::warn!(path, "checkpoint not written, tried again: {error}")).unwrap_or(false)
    }

    /// Someone else's write wins. Returns false if the conflict was with an earlier attempt of our own.
    async fn resolve_conflict(&self, worker: &Arc<SubscriptionWorker>, path: &str) -> Result<bool, CoordinationError> {
        let node = self.coordinator.get(path).await?;
        // A missing or invalid node is handled by the reconciler.
        let Some(Ok(node)) = node.map(|node| Checkpoint::from_payload(&node.payload, node.version)) else { return Ok(true) };
        if node.version >= worker.checkpoint().version {
            return Ok(worker.seen(node));
        }
        tracing::info!(path, "the checkpoint was recreated by hand, at {}", node.id);
        worker.moved(node);
        Ok(true)
    }
}
