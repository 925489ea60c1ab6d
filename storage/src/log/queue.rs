//! An open queue: implements [`QueueStore`] on a committer and a reader, and replaces both after a failed write.

use std::future::poll_fn;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use futures_util::future::BoxFuture;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::PutBatch;
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::oneshot;

use super::delayed::LocalTable;
use super::history::LocalHistory;
use super::layout::manifest::Expected;
use super::layout::table_kind::TableKind;
use super::pins::Pins;
use super::read::{Counter, LogReader};
use super::recover::queue_dirs::QueueDirs;
use super::recover::recovery::Scan;
use super::shared::Shared;
use super::state::LogState;
use super::state::health;
use super::write::answer::Answer;
use super::write::committer::Committer;
use super::write::indexing;
use super::write::intake::Command;
use super::write::receipts::{self, Receipts};
use crate::HistoryTable;
use crate::backup::PinnedFile;
use crate::dedup::{Tag, TaggedAppend};
use crate::delayed::{DelayTable, WaitingTable};
use crate::expiry::GuardedTime;
use crate::holds::Holds;
use crate::live_spec::{FormerTtl, LiveSpec};
use crate::log::layout::ending::Ending;
use crate::round::Completion;
use crate::store::{
    Append, AppendRound, Backlog, CommitListener, Committed, Count, Cursor, IdRuns, PartitionStatistics, QueueSpec, QueueStore,
    ReadBatch, RoundPart, StoreError, TailRead,
};

/// The parts of a log, from one recovery to the next.
#[derive(Clone, Debug)]
struct QueueLog {
    state: Arc<LogState>,
    committer: Arc<Committer>,
    reader: LogReader,
    counter: Arc<Counter>,
}

impl QueueLog {
    fn recover(shared: &Arc<Shared>, spec: Arc<LiveSpec>, listener: Arc<dyn CommitListener>, ending: Ending) -> io::Result<Self> {
        let dirs = QueueDirs::new(&*shared.data.disk, &shared.options.data);
        let (dir, expected) = (dirs.path(&spec.name), shared.data.manifest.get(&spec.name, spec.uid));
        dirs.claim(&spec.name, spec.uid, expected)?;
        shared.data.journal.redo(spec.uid, &spec.name)?;
        let scan = Scan::read(&*shared.data.disk, &dir, spec.uid, spec.partitions(), ending, expected.unwrap_or_default())?;
        // A segment that is past the TTL may have had held messages.
        scan.check_complete(if spec.snapshot().hold_ms.is_some() { i64::MIN } else { spec.cutoff_ms(&shared.now()) })?;
        let recovered = scan.recover(&spec.snapshot())?;
        shared.data.journal.release(spec.uid);
        // Before the manifest is updated, which removes the evidence.
        shared
            .data
            .migration
            .check_once(spec.uid, || forget_truncated_keys(shared, &spec, &dir, expected, recovered.floor_epoch))?;
        shared.data.manifest.record(&spec.name, spec.uid, Expected { newest: recovered.newest_epoch, ..Expected::default() });
        shared.data.index.opened(spec.uid);
        let state =
            Arc::new(LogState::new(spec, shared.caches.logs_opened.fetch_add(1, Relaxed), dir, Arc::clone(shared), &recovered));
        let receipts = Receipts::recover(Arc::clone(&state), &recovered)?;
        indexing::index_sealed(&state);
        Ok(Self {
            committer: Arc::new(Committer::new(Arc::clone(&state), listener, &recovered, receipts)),
            reader: LogReader::new(Arc::clone(&state)),
            counter: Arc::new(Counter::new(Arc::clone(&state))),
            state,
        })
    }

    /// Deletes the history of the messages that have gone. Blocks.
    fn sweep_history(&self, history: &LocalHistory) {
        let have_gone = |partition, message_ms| self.is_trimmed(partition, message_ms) || self.has_expired(partition, message_ms);
        history.sweep(&have_gone, self.state.overdue().before_ms);
    }

    /// Whether all messages up to and including this timestamp are trimmed.
    fn is_trimmed(&self, partition: i16, message_ms: i64) -> bool {
        let mark = self.state.mark(partition);
        let is_empty = mark.trim.number >= mark.committed.next_number;
        mark.trim.last.is_some_and(|last| message_ms < last.timestamp || (is_empty && message_ms == last.timestamp))
    }

    /// Messages expire by their arrival, which can be later than their id says, so the log has the last word. Blocks.
    fn has_expired(&self, partition: i16, message_ms: i64) -> bool {
        let overdue = self.state.overdue();
        let starts_later = |found: PartitionStatistics| found.first.is_none_or(|first| first.timestamp > message_ms);
        overdue.may_delete && message_ms < overdue.before_ms && self.counter.statistics(partition).is_ok_and(starts_later)
    }

    /// Runs a blocking read on the read pool.
    async fn read<T: Send + 'static>(self, read: impl FnOnce(&Self) -> io::Result<T> + Send + 'static) -> Result<T, StoreError> {
        let state = Arc::clone(&self.state);
        let result = state.shared.threads.readers.run(move || read(&self)).await.map_err(|_| StoreError::Closed)?;
        result.map_err(|error| state.shared.data.error("read", &state.dir, &error))
    }
}

/// A step of the format migration. Deletes the idempotency keys of a log that has lost every segment that the manifest knows, as after a
/// truncation that updated neither the manifest nor the keys. Expiry can have the same effect, and cannot always be told apart.
fn forget_truncated_keys(
    shared: &Arc<Shared>,
    spec: &LiveSpec,
    dir: &Path,
    expected: Option<Expected>,
    floor_epoch: u64,
) -> io::Result<()> {
    if expected.is_none_or(|expected| floor_epoch <= expected.newest) {
        return Ok(());
    }
    receipts::delete_below(&*shared.data.disk, dir, floor_epoch)?;
    let delayed = LocalTable::new(Arc::clone(shared), dir.to_owned(), spec.uid, TableKind::Delayed);
    // A damaged table or a full disk must not take the whole queue offline.
    if let Err(error) = delayed.forget_keys() {
        tracing::warn!(
            queue = spec.name, %error, event = "idempotency_cleanup_failed",
            "cannot remove the idempotency keys of delayed puts after a truncation"
        );
    }
    delayed.close();
    Ok(())
}

#[derive(Debug)]
pub(super) struct QueueHandle {
    /// Write-locked only to swap in a recovered log.
    log: RwLock<QueueLog>,
    delayed: Arc<LocalTable>,
    waiting: Arc<LocalTable>,
    pub(super) history: Arc<LocalHistory>,
    pub(super) pins: Arc<Pins>,
    closed: AtomicBool,
}

impl QueueHandle {
    pub(super) fn open(
        shared: &Arc<Shared>,
        spec: QueueSpec,
        listener: Arc<dyn CommitListener>,
        ending: Ending,
    ) -> io::Result<Self> {
        let spec = Arc::new(LiveSpec::new(spec));
        let log = QueueLog::recover(shared, spec, listener, ending)?;
        let table = |kind| LocalTable::new(Arc::clone(shared), log.state.dir.clone(), log.state.spec.uid, kind);
        let delayed = table(TableKind::Delayed);
        let waiting = table(TableKind::Waiting);
        let history = LocalHistory::open(shared, &log.state.dir, log.state.spec.uid);
        Ok(Self { log: RwLock::new(log), delayed, waiting, history, pins: Arc::default(), closed: AtomicBool::new(false) })
    }

    pub(super) fn state(&self) -> Arc<LogState> {
        Arc::clone(&self.log().state)
    }

    pub(super) fn committer(&self) -> Arc<Committer> {
        Arc::clone(&self.log().committer)
    }

    /// Does nothing while expiry is held, as in an export, whose merges would be written to memory. Blocks.
    pub(super) fn sweep_history(&self) {
        let log = self.log().clone();
        if !log.state.shared.now().holds_expiry {
            log.sweep_history(&self.history);
        }
    }

    /// If a write failed and the disk works again, makes the log writable. Must not overlap with itself or with `close`.
    pub(super) fn heal(&self) -> io::Result<()> {
        let old = self.log().clone();
        let LogState { spec, shared, health, dir, .. } = &*old.state;
        if health.failure().is_none() || self.closed.load(Acquire) {
            return Ok(());
        }
        health::probe(&*shared.data.disk, dir)?;
        health.clear_rejection();
        if !health.is_poisoned() {
            return Ok(());
        }
        let listener = old.committer.prepare_reopen()?;
        // As after a power cut, any part of the failed group may be on the disk.
        let new = QueueLog::recover(shared, Arc::clone(spec), Arc::clone(&listener), Ending::PowerCut)?;
        let mut log = self.log.write();
        new.committer.inherit(&old.committer);
        for partition in 0..spec.partitions() {
            if let (Some(old), Some(mut new)) = (old.state.partition(partition), new.state.partition(partition)) {
                new.inherit(&old);
            }
        }
        *log = new;
        drop(log);
        old.state.close_files();
        tracing::info!(queue = spec.name, "the log is reopened and accepts writes");
        // Recovery may have found messages of the failed group.
        (0..spec.partitions()).for_each(|partition| listener.committed(partition));
        Ok(())
    }

    /// Commits what is queued and rejects further calls. Returns whether everything is durable.
    pub(super) fn close(&self) -> bool {
        self.closed.store(true, Release);
        self.delayed.close();
        self.waiting.close();
        self.history.close();
        let is_durable = self.committer().close();
        let log = self.state();
        log.close_files();
        if is_durable && let Some(newest) = log.segments.newest() {
            log.shared.data.journal.release(log.spec.uid);
            log.shared.data.manifest.record(
                &log.spec.name,
                log.spec.uid,
                Expected { newest: newest.epoch, end: newest.end(), floor: 0 },
            );
        }
        is_durable
    }

    /// Recursive, because an inline commit calls the listener, which may call back.
    fn log(&self) -> RwLockReadGuard<'_, QueueLog> {
        self.log.read_recursive()
    }

    fn log_of(&self, partition: i16) -> Result<RwLockReadGuard<'_, QueueLog>, StoreError> {
        if self.closed.load(Acquire) {
            return Err(StoreError::Closed);
        }
        let log = self.log();
        let partitions = log.state.spec.partitions();
        if (0..partitions).contains(&partition) { Ok(log) } else { Err(StoreError::NoSuchPartition { partition, partitions }) }
    }

    fn read_blocking<T: Send + 'static>(
        &self,
        partition: i16,
        read: impl FnOnce(&QueueLog) -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'_, Result<T, StoreError>> {
        Box::pin(async move {
            let log = self.log_of(partition)?.clone();
            log.read(read).await
        })
    }
}

impl QueueStore for QueueHandle {
    fn append(&self, partition: i16, batch: PutBatch) -> Result<Append, StoreError> {
        let (answer, done) = oneshot::channel();
        let mut ids = IdRuns::default();
        let answer = |given, reservation| {
            ids = given;
            Answer::Alone(answer, reservation)
        };
        self.log_of(partition)?.committer.receive(|reception| reception.take(RoundPart::new(partition, batch, None), answer))?;
        Ok(Append { ids, done })
    }

    fn append_tagged(&self, partition: i16, batch: PutBatch, tag: Tag) -> Result<TaggedAppend, StoreError> {
        let completion = Completion::with_capacity(1);
        let part = RoundPart::new(partition, batch, Some(tag));
        let answer = |ids, reservation| Answer::InRound(completion.slot(0), ids, reservation);
        self.log_of(partition)?.committer.receive(|reception| reception.take(part, answer))?;
        let only = |result: Option<_>| result.map_or(Err(StoreError::Closed), |(_, appended)| appended);
        Ok(Box::pin(poll_fn(move |cx| completion.poll_next(cx).map(only))))
    }

    fn has_chains(&self) -> bool {
        true
    }

    fn append_round(&self, parts: Vec<RoundPart>) -> AppendRound {
        let completion = Completion::with_capacity(parts.len());
        self.log().committer.receive(|reception| {
            for (index, part) in parts.into_iter().enumerate() {
                if let Err(error) =
                    reception.take(part, |ids, reservation| Answer::InRound(completion.slot(index), ids, reservation))
                {
                    completion.slot(index).fill(Err(error));
                }
            }
        });
        completion.into()
    }

    fn committed(&self, partition: i16) -> Result<Committed, StoreError> {
        Ok(self.log_of(partition)?.state.mark(partition).committed)
    }

    fn read_tail(&self, partition: i16, from: MessageId, max_bytes: usize) -> Result<TailRead, StoreError> {
        Ok(self.log_of(partition)?.reader.tail(partition, from, max_bytes))
    }

    fn read(&self, partition: i16, from: Cursor, max_bytes: usize) -> BoxFuture<'_, Result<ReadBatch, StoreError>> {
        self.read_topics(partition, from, max_bytes, Arc::default())
    }

    fn read_topics(
        &self,
        partition: i16,
        from: Cursor,
        max_bytes: usize,
        topics: Arc<[Vec<u8>]>,
    ) -> BoxFuture<'_, Result<ReadBatch, StoreError>> {
        Box::pin(async move {
            let cached = self.log_of(partition)?.reader.read_from_tail(partition, from.from, max_bytes);
            match cached {
                Some(batch) => Ok(batch),
                None => self.read_blocking(partition, move |log| log.reader.read(partition, from, max_bytes, &topics)).await,
            }
        })
    }

    fn raise_ids(&self, partition: i16, floor: MessageId) -> Result<(), StoreError> {
        self.log_of(partition)?.committer.raise_ids(partition, floor);
        Ok(())
    }

    fn keep_from(&self, partition: i16, from: MessageId) -> Result<(), StoreError> {
        if let Some(mut partition) = self.log_of(partition)?.state.partition(partition) {
            partition.keep_from = Some(from);
        }
        Ok(())
    }

    fn holds(&self) -> Arc<Holds> {
        Arc::clone(&self.log().state.spec.holds)
    }

    fn set_share(&self, partitions: i16) {
        self.log().committer.set_share(partitions);
    }

    fn used_bytes(&self) -> Option<u64> {
        Some(self.log().state.live_bytes())
    }

    fn set_compressed(&self, is_compressed: bool) {
        self.log().state.spec.is_compressed.store(is_compressed, Relaxed);
    }

    fn reconfigure(&self, spec: QueueSpec, former: Option<FormerTtl>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(std::future::ready(self.log_of(0).map(|log| {
            log.committer.grow(spec.partitions);
            log.state.spec.update(&spec, former);
        })))
    }

    fn truncate(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.committer().submit(Command::Truncate).await.unwrap_or(Err(StoreError::Closed))?;
            let log = self.log().clone();
            let shared = Arc::clone(&log.state.shared);
            let history = Arc::clone(&self.history);
            // If the store is closing, the next start does this.
            let _ = shared.threads.readers.run(move || log.sweep_history(&history)).await;
            Ok(())
        })
    }

    fn truncated_below(&self, partition: i16) -> u64 {
        self.log().state.partition(partition).map_or(0, |partition| partition.truncated_below)
    }

    fn count_from(
        &self,
        partition: i16,
        from: MessageId,
        topics: Arc<[Vec<u8>]>,
        look_at_most: u64,
    ) -> BoxFuture<'_, Result<Count, StoreError>> {
        self.read_blocking(partition, move |log| log.counter.count(partition, from, topics, look_at_most))
    }

    fn backlog(
        &self,
        partition: i16,
        from: MessageId,
        topics: Arc<[Vec<u8>]>,
    ) -> BoxFuture<'_, Result<Option<Backlog>, StoreError>> {
        self.read_blocking(partition, move |log| log.counter.backlog(partition, from, topics).map(Some))
    }

    fn statistics(&self, partition: i16) -> BoxFuture<'_, Result<PartitionStatistics, StoreError>> {
        self.read_blocking(partition, move |log| log.counter.statistics(partition))
    }

    fn delay_table(&self) -> Option<Arc<dyn DelayTable>> {
        Some(Arc::clone(&self.delayed) as _)
    }

    fn waiting_table(&self) -> Option<Arc<dyn DelayTable>> {
        Some(WaitingTable::around(Arc::clone(&self.waiting) as _))
    }

    fn history_table(&self) -> Option<Arc<dyn HistoryTable>> {
        Some(Arc::clone(&self.history) as _)
    }

    fn sync(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.committer().sync())
    }

    fn pin_files(&self) -> BoxFuture<'_, Result<Vec<PinnedFile>, StoreError>> {
        let (delayed, pins) = (Arc::clone(&self.delayed), Arc::clone(&self.pins));
        let history = Arc::clone(&self.history);
        self.read_blocking(0, move |log| {
            // The history comes first, so that it names no message that the copy lacks.
            let mut files = history.pin();
            files.extend(delayed.pin_with(|| log.committer.between_commits(|| pins.pin(&log.state)))?);
            Ok(files)
        })
    }

    fn pin_waiting_files(&self) -> BoxFuture<'_, Result<Vec<PinnedFile>, StoreError>> {
        self.waiting.run(LocalTable::pin)
    }

    fn now(&self) -> GuardedTime {
        self.log().state.shared.now()
    }

    fn may_delete_expired(&self) -> bool {
        self.log().state.overdue().may_delete
    }

    fn free_bytes(&self) -> Option<u64> {
        let state = &self.log().state;
        state.shared.data.disk.free_bytes(&state.dir).ok()
    }

    fn write_failure(&self) -> Option<String> {
        self.log().state.health.failure()
    }

    fn damage(&self) -> Option<String> {
        let in_log = self.log().state.damage();
        in_log.into_iter().chain(self.delayed.damage()).reduce(|first, second| format!("{first} and {second}"))
    }

    fn disk_bytes(&self) -> Option<u64> {
        let log = self.log();
        Some(log.state.segments.file_bytes() + log.committer.recycled_bytes() + self.history.disk_bytes())
    }
}
