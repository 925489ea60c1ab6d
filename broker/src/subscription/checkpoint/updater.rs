//! Stores the workers' progress in the metadata store.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::{self, FuturesUnordered, StreamExt};
use hqueue_coordination::{BoxFuture, CoordinationError, Node, SharedCoordinator};
use hqueue_metadata::{Checkpoint, Progress};
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::log_gate::LogGate;
use parking_lot::{MappedMutexGuard, Mutex};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use super::pacing::{INTERVAL, Pacing, SHARED_WRITES, Urgency};
use super::state::CheckpointState;
use crate::refusal::Refusal;
use crate::subscription::report::Unstored;
use crate::tasks::TaskScope;

/// A full disk or an outage fails the writes of all partitions at once.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
/// The ZooKeeper client allows 48 requests in flight. A coordinator that groups its calls gets a whole group.
const CONCURRENT_WRITES: usize = 32;
/// The largest node that a release has written. Only progress that was taken over from such a node comes close.
const MAX_NODE_BYTES: usize = 60_000;

/// A checkpoint that is about to be stored.
#[derive(Debug)]
pub struct Write {
    pub path: String,
    pub checkpoint: Checkpoint,
    pub progress: Progress,
    pub is_owned: bool,
    /// Tells how the messages before the checkpoint have ended, so it is stored first.
    pub history: Option<Unstored>,
}

/// Whatever has a checkpoint node.
pub trait Checkpointed: Debug + Send + Sync + 'static {
    fn checkpoint_state(&self) -> MappedMutexGuard<'_, CheckpointState>;

    /// Held during a write.
    fn write_lock(&self) -> &tokio::sync::Mutex<()>;

    /// Writes the record of waiting messages, if it has changed.
    fn flush_record(self: Arc<Self>) -> BoxFuture<'static, ()>;

    /// False if [`flush_record`](Self::flush_record) has nothing to do.
    fn may_have_record(&self) -> bool;

    /// `None` if nothing has changed.
    fn begin_write(&self) -> Option<Write>;

    /// Takes over the version of a node that names the worker's record validly. Only an owner writes such a node, so it is no seek,
    /// even if its reply was lost or the previous owner wrote it late.
    fn recognise(&self, node: Checkpoint, payload: &[u8]);

    /// Reports the content of the node. Returns true if someone else wrote it, in which case delivery continues there.
    fn seen(self: Arc<Self>, node: Checkpoint) -> bool;

    /// Continues from a checkpoint that someone else has stored.
    fn moved(self: Arc<Self>, node: Checkpoint);
}

/// Writes the changed checkpoints of all subscriptions of a broker. It runs a task only while there are any.
#[derive(Debug)]
pub struct CheckpointUpdater {
    coordinator: SharedCoordinator,
    scope: TaskScope,
    queue: Mutex<Pacing<Arc<dyn Checkpointed>>>,
    is_running: AtomicBool,
    /// When the last flush ended. Locked during a flush.
    last_flush: tokio::sync::Mutex<Option<Instant>>,
    concurrency: usize,
    writes: Semaphore,
    warnings: LogGate,
    /// Of the last write.
    last_error: Mutex<Option<CoordinationError>>,
}

impl CheckpointUpdater {
    /// `is_shared`: other brokers use the metadata store too, so the rate of periodic writes is limited.
    #[must_use]
    pub fn new(coordinator: SharedCoordinator, is_shared: bool, scope: TaskScope) -> Self {
        let concurrency = CONCURRENT_WRITES.max(coordinator.batch_size());
        Self {
            coordinator,
            scope,
            queue: Mutex::new(Pacing::new(if is_shared { SHARED_WRITES } else { usize::MAX }, Instant::now())),
            is_running: false.into(),
            last_flush: None.into(),
            concurrency,
            writes: Semaphore::new(concurrency),
            warnings: LogGate::new(WARNING_INTERVAL),
            last_error: None.into(),
        }
    }

    /// Writes the worker's checkpoint when its turn comes.
    pub fn enqueue(self: &Arc<Self>, worker: Arc<dyn Checkpointed>, urgency: Urgency) {
        self.queue.lock().push(worker, urgency, Instant::now());
        if !self.is_running.swap(true, Ordering::AcqRel) {
            let updater = Arc::clone(self);
            self.scope.spawn(async move { updater.run().await });
        }
    }

    /// Writes every checkpoint that has changed.
    pub async fn flush(self: &Arc<Self>) {
        self.write_round(true).await;
    }

    async fn write_round(self: &Arc<Self>, is_flush: bool) {
        let mut last_flush = self.last_flush.lock().await;
        let workers = if is_flush { self.queue.lock().take_all() } else { self.queue.lock().take_round(Instant::now()) };
        for (worker, urgency) in &workers {
            _ = worker.checkpoint_state().set_queued(*urgency, false);
        }
        let writes: Vec<_> = workers.into_iter().map(|(worker, _)| self.store(worker)).collect();
        stream::iter(writes).buffer_unordered(self.concurrency).count().await;
        *last_flush = Some(Instant::now());
    }

    /// Writes one checkpoint and its record if they have changed. A failed write is retried in the background.
    pub async fn write_now(self: &Arc<Self>, worker: &Arc<impl Checkpointed>) {
        Arc::clone(worker).flush_record().await;
        self.store(Arc::clone(worker) as _).await;
    }

    /// Writes the records and checkpoints without which messages would be repeated. Returns false if a checkpoint has to be retried.
    pub async fn write_progress(self: &Arc<Self>, workers: &[Arc<impl Checkpointed>]) -> bool {
        let mut writes = FuturesUnordered::new();
        let mut is_stored = true;
        for worker in workers {
            if is_up_to_date(&**worker) {
                continue;
            }
            writes.push(async move {
                Arc::clone(worker).flush_record().await;
                self.store_if(Arc::clone(worker) as _, |state| !state.is_lazy()).await
            });
            if writes.len() >= self.concurrency {
                is_stored &= writes.next().await != Some(false);
            }
        }
        while let Some(is_settled) = writes.next().await {
            is_stored &= is_settled;
        }
        is_stored
    }

    /// Writes the checkpoints that have only passed unwanted messages, but begins no write after `deadline`.
    pub async fn write_lazy(self: &Arc<Self>, workers: &[Arc<impl Checkpointed>], deadline: Instant) {
        let mut writes = FuturesUnordered::new();
        for worker in workers {
            if Instant::now() < deadline && worker.checkpoint_state().is_lazy() {
                writes.push(self.store_if(Arc::clone(worker) as _, move |_| Instant::now() < deadline));
            }
            if writes.len() >= self.concurrency {
                writes.next().await;
            }
        }
        writes.count().await;
    }

    /// The error for a command whose checkpoint is not stored, if a full disk is the cause.
    pub fn disk_full(&self, what: &str) -> Option<Refusal> {
        let error = self.last_error.lock().clone().filter(|error| matches!(error, CoordinationError::NoSpace(_)))?;
        Some(Refusal::new(TErrorCode::NO_SPACE, format!("{what}: {error}")))
    }

    /// Writes one checkpoint if it has changed, without its record.
    pub async fn store(self: &Arc<Self>, worker: Arc<dyn Checkpointed>) {
        self.store_if(worker, |_| true).await;
    }

    /// Returns false if the write has to be retried.
    async fn store_if(self: &Arc<Self>, worker: Arc<dyn Checkpointed>, is_wanted: impl Fn(&CheckpointState) -> bool) -> bool {
        let _in_order = worker.write_lock().lock().await;
        let is_needed = {
            let state = worker.checkpoint_state();
            state.is_changed() && is_wanted(&state)
        };
        if !is_needed {
            return true;
        }
        let _permit = self.writes.acquire().await;
        if !is_wanted(&worker.checkpoint_state()) {
            return true;
        }
        let Some(write) = worker.begin_write() else { return true };
        let is_settled = write.is_owned && self.write(&worker, write).await;
        if !is_settled && worker.checkpoint_state().mark_dirty() {
            self.enqueue(Arc::clone(&worker), Urgency::Prompt);
        }
        is_settled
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
            self.write_round(false).await;
            self.is_running.store(false, Ordering::Release);
            // Workers that were queued during the flush did not start a task.
            if self.queue.lock().is_empty() || self.is_running.swap(true, Ordering::AcqRel) {
                return;
            }
        }
    }

    /// Returns false if the write has to be retried.
    async fn write(&self, worker: &Arc<dyn Checkpointed>, write: Write) -> bool {
        let Write { path, checkpoint, progress, history, .. } = write;
        if let Some(history) = history {
            history.store().await;
        }
        let (payload, _) = progress.to_payload(checkpoint, MAX_NODE_BYTES);
        let unwatched = self.queue.lock().count_write(Instant::now());
        let set = match unwatched {
            Some(time) => self.coordinator.set_unwatched(&path, &payload, checkpoint.version, time),
            None => self.coordinator.set(&path, &payload, Some(checkpoint.version)),
        };
        let result = match set.await {
            Ok(version) => {
                Arc::clone(worker).seen(Checkpoint { version, ..checkpoint });
                Ok(true)
            }
            Err(CoordinationError::NoNode(_) | CoordinationError::Closed) => Ok(true),
            Err(CoordinationError::BadVersion { .. }) => self.resolve_conflict(worker, &path).await,
            Err(error) => Err(error),
        };
        *self.last_error.lock() = result.as_ref().err().cloned();
        let Err(error) = &result else { return result.unwrap_or(false) };
        if self.warnings.pass().is_some() {
            tracing::warn!(path, event = "checkpoint_write_failed", "checkpoint not written, tried again: {error}");
        }
        false
    }

    /// Someone else's write wins. Returns false if the conflict was with an earlier attempt of our own.
    async fn resolve_conflict(&self, worker: &Arc<dyn Checkpointed>, path: &str) -> Result<bool, CoordinationError> {
        // A missing or invalid node is handled by the reconciler.
        let Some(Node { payload, version, .. }) = self.coordinator.get(path).await? else { return Ok(true) };
        let Ok(node) = Checkpoint::from_payload(&payload, version) else { return Ok(true) };
        worker.recognise(node, &payload);
        if node.version >= worker.checkpoint_state().current().version {
            return Ok(Arc::clone(worker).seen(node));
        }
        tracing::info!(path, "the checkpoint was recreated by hand, at {}", node.id);
        Arc::clone(worker).moved(node);
        Ok(true)
    }
}

/// Whether nothing but a lazy change is unwritten, and no write is in flight.
fn is_up_to_date(worker: &impl Checkpointed) -> bool {
    let Ok(_no_write) = worker.write_lock().try_lock() else { return false };
    if worker.may_have_record() {
        return false;
    }
    let state = worker.checkpoint_state();
    !state.is_changed() || state.is_lazy()
}

#[cfg(test)]
mod tests {
    use hqueue_coordination::NodeKind;
    use hqueue_coordination::embedded::EmbeddedCoordinator;
    use hqueue_protocol::id::MessageId;
    use hqueue_storage::disk::RealDisk;
    use parking_lot::MutexGuard;
    use tokio::sync::Barrier;

    use super::*;

    /// Its record is written only together with those of all others.
    #[derive(Debug)]
    struct Worker {
        path: String,
        state: Mutex<CheckpointState>,
        writing: tokio::sync::Mutex<()>,
        together: Arc<Barrier>,
    }

    impl Checkpointed for Worker {
        fn checkpoint_state(&self) -> MappedMutexGuard<'_, CheckpointState> {
            MutexGuard::map(self.state.lock(), |state| state)
        }

        fn write_lock(&self) -> &tokio::sync::Mutex<()> {
            &self.writing
        }

        fn may_have_record(&self) -> bool {
            true
        }

        fn flush_record(self: Arc<Self>) -> BoxFuture<'static, ()> {
            Box::pin(async move {
                self.together.wait().await;
            })
        }

        fn begin_write(&self) -> Option<Write> {
            let checkpoint = self.state.lock().begin_write(true)?;
            Some(Write { path: self.path.clone(), checkpoint, progress: Progress::default(), is_owned: true, history: None })
        }

        fn recognise(&self, _: Checkpoint, _: &[u8]) {}

        fn seen(self: Arc<Self>, node: Checkpoint) -> bool {
            self.state.lock().observe(node, drop)
        }

        fn moved(self: Arc<Self>, _: Checkpoint) {}
    }

    #[tokio::test]
    async fn a_handover_writes_progress_together_and_lazy_changes_while_it_has_time() {
        let folder = tempfile::tempdir().unwrap();
        let coordinator: SharedCoordinator = Arc::new(EmbeddedCoordinator::open(Arc::new(RealDisk), folder.path()).unwrap());
        let updater = Arc::new(CheckpointUpdater::new(Arc::clone(&coordinator), true, TaskScope::current()));
        let together = Arc::new(Barrier::new(2));
        let mut workers = Vec::new();
        for (path, urgency) in [("/prompt", Urgency::Prompt), ("/lazy", Urgency::Lazy)] {
            coordinator.create(path, &[], NodeKind::Persistent).await.unwrap();
            let mut state = CheckpointState::new(Checkpoint::at(MessageId::MIN), None);
            state.advance(Checkpoint::at(MessageId::new(1, 0)), None, urgency);
            let together = Arc::clone(&together);
            workers.push(Arc::new(Worker { path: path.to_owned(), state: Mutex::new(state), writing: ().into(), together }));
        }
        let versions = || workers.iter().map(|worker| worker.state.lock().current().version).collect::<Vec<_>>();
        let patience = Duration::from_secs(60);

        assert!(tokio::time::timeout(patience, updater.write_progress(&workers)).await.unwrap());
        updater.write_lazy(&workers, Instant::now()).await;
        assert_eq!(versions(), [1, 0]);
        updater.write_lazy(&workers, Instant::now() + patience).await;
        assert_eq!(versions(), [1, 1]);
    }
}
