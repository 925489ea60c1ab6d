//! Group commit. Appends queue up while one thread writes and syncs the previous group, and are then written together.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::PutBatch;
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use super::intake::{Intake, Waiting, WaitingPart};
use super::receipts::Receipts;
use super::recovery::Recovered;
use super::retention::{Admission, Command, Eviction, Retention, is_expiry_due, split_for_limit};
use super::screen;
use super::shared::Shared;
use super::state::LogState;
use super::writer::{LogWriter, contributions};
use crate::dedup::{Identity, Receipt, Skipped, Tag};
use crate::store::{Append, CommitListener, Durability, IdRuns, SizeLimit, StoreError};

/// The largest group that is committed inline, and an upper bound for its size with block headers.
const INLINE_BYTES: usize = 16 << 10;
const INLINE_DISK_BYTES: u64 = 64 << 10;

/// Appends that follow each other more closely are batched instead of committed inline.
const INLINE_GAP: Duration = Duration::from_micros(100);

/// Lock order: `pipeline`, then `intake`. Only `pipeline` is held during I/O.
#[derive(Debug)]
pub(super) struct Committer {
    log: Arc<LogState>,
    intake: Mutex<Intake>,
    /// Signalled when `Intake::committing` is cleared.
    idle: Condvar,
    pipeline: Mutex<Pipeline>,
    /// How many of the queue's partitions are in this store, and out of how many.
    share: Mutex<(i16, i16)>,
    /// Copied from the recycler after each commit, for callers that must not wait for the disk.
    recycled_bytes: AtomicU64,
    has_retired: AtomicBool,
}

/// What the committing thread works with.
#[derive(Debug)]
struct Pipeline {
    writer: LogWriter,
    retention: Retention,
}

impl Committer {
    pub(super) fn new(log: Arc<LogState>, listener: Arc<dyn CommitListener>, recovered: &Recovered, receipts: Receipts) -> Self {
        let mut last_ids: Vec<_> = recovered.marks.iter().map(|mark| mark.committed.last).collect();
        if !recovered.damages.is_empty() {
            // Damage may hide the last ids of a partition, so new ids start above all known ones.
            let highest = last_ids.iter().max().copied().flatten();
            last_ids.fill(highest);
        }
        let mut writer = LogWriter::new(Arc::clone(&log), listener, recovered, receipts);
        Self {
            intake: Mutex::new(Intake::new(last_ids)),
            idle: Condvar::new(),
            share: Mutex::new((1, 1)),
            recycled_bytes: AtomicU64::new(writer.recycler().bytes()),
            has_retired: AtomicBool::new(false),
            pipeline: Mutex::new(Pipeline { writer, retention: Retention::new(Arc::clone(&log)) }),
            log,
        }
    }

    pub(super) fn append(
        self: &Arc<Self>,
        partition: i16,
        batch: PutBatch,
        tag: Option<(Tag, oneshot::Sender<Skipped>)>,
    ) -> Result<Append, StoreError> {
        let shared = &self.log.shared;
        let (answer, done) = oneshot::channel();
        let mut intake = self.intake.lock();
        if intake.is_closed {
            return Err(StoreError::Closed);
        }
        self.log.health.check()?;
        if batch.count() == 0 {
            let _ = answer.send(Ok(()));
            return Ok(Append { ids: IdRuns::default(), done });
        }
        let limit = shared.options.waiting_bytes;
        if intake.waiting_bytes > 0 && intake.waiting_bytes.saturating_add(batch.byte_len()) > limit {
            return Err(StoreError::Busy { waiting_bytes: intake.waiting_bytes as u64, limit_bytes: limit as u64 });
        }
        // Read under the lock, so that times and ids rise together.
        let now_ms = shared.clock.now_ms();
        let behind_ms = intake.clock_behind(partition, now_ms, shared.clock.monotonic_ms());
        let tag = tag.map(|(tag, skipped)| (tag, shared.now().latest_ms, skipped));
        let Some(ids) = intake.take(partition, batch, now_ms, answer, tag) else {
            let reason = format!("partition {partition} has no ids left: its last id has the maximum timestamp");
            return Err(StoreError::Io { what: "append to", path: self.log.dir.clone(), reason });
        };
        let was_idle = !std::mem::replace(&mut intake.committing, true);
        drop(intake);
        if let Some(behind_ms) = behind_ms {
            let queue = &self.log.spec.name;
            tracing::warn!(queue, partition, behind_ms, "the clock is behind the last id: new ids follow that one instead");
        }
        if was_idle && !self.commit_inline() {
            self.schedule();
        }
        Ok(Append { ids, done })
    }

    /// Queues a command to run after the next group.
    pub(super) fn submit(self: &Arc<Self>, command: Command) -> oneshot::Receiver<Result<(), StoreError>> {
        let (answer, done) = oneshot::channel();
        let mut intake = self.intake.lock();
        if intake.is_closed {
            let _ = answer.send(Err(StoreError::Closed));
            return done;
        }
        intake.waiting.commands.push((command, answer));
        if !std::mem::replace(&mut intake.committing, true) {
            drop(intake);
            self.schedule();
        }
        done
    }

    /// Syncs what has been written, without holding up appends.
    pub(super) async fn sync(self: Arc<Self>) -> Result<(), StoreError> {
        let shared = Arc::clone(&self.log.shared);
        if shared.options.durability == Durability::Sync {
            return self.log.health.check();
        }
        let sync = move || {
            let flush = self.pipeline.lock().writer.flusher();
            flush().map_err(|failure| self.log.health.record(failure))
        };
        shared.syncs.run(sync).await.unwrap_or(Err(StoreError::Closed))
    }

    /// Starts the retention work that is due. If it fails, the next sweep retries.
    pub(super) fn sweep(self: &Arc<Self>) {
        if let Some(mut pipeline) = self.pipeline.try_lock() {
            pipeline.writer.receipts().sweep();
        }
        if is_expiry_due(&self.log) {
            drop(self.submit(Command::Expire));
        } else if self.has_retired.load(Relaxed) {
            drop(self.submit(Command::Reclaim));
        }
    }

    pub(super) fn raise_ids(&self, partition: i16, floor: MessageId) {
        self.intake.lock().raise_ids(partition, floor);
    }

    pub(super) fn set_share(&self, partitions: i16) {
        *self.share.lock() = (partitions, self.log.spec.partitions());
    }

    /// Prepares the log for this many partitions.
    pub(super) fn grow(&self, partitions: i16) {
        self.log.grow(partitions);
        self.intake.lock().grow(partitions);
    }

    pub(super) fn set_listener(&self, listener: Arc<dyn CommitListener>) {
        self.pipeline.lock().writer.set_listener(listener);
    }

    pub(super) fn recycled_bytes(&self) -> u64 {
        self.recycled_bytes.load(Relaxed)
    }

    /// Prepares a poisoned log for recovery, and returns the listener for its successor. No write is in flight afterwards.
    pub(super) fn prepare_reopen(&self) -> io::Result<Arc<dyn CommitListener>> {
        let writer = &self.pipeline.lock().writer;
        writer.rewrite_unsynced()?;
        Ok(writer.listener())
    }

    /// Takes over what a poisoned predecessor had only in memory.
    pub(super) fn inherit(&self, old: &Self) {
        *self.share.lock() = *old.share.lock();
        // Partitions may have been added during the recovery.
        self.grow(self.log.spec.partitions());
        let last_ids = old.intake.lock().last_ids();
        for (partition, last) in (0..self.log.spec.partitions()).zip(last_ids) {
            if let Some(last) = last {
                self.raise_ids(partition, last);
            }
        }
    }

    /// Stops accepting appends and commits the queued ones. Returns whether everything is durable.
    pub(super) fn close(&self) -> bool {
        let mut intake = self.intake.lock();
        intake.is_closed = true;
        self.idle.wait_while(&mut intake, |intake| intake.committing);
        drop(intake);
        self.pipeline.lock().writer.flush().is_ok()
    }

    /// Commits a small, isolated append on the calling thread, which saves two thread switches. Even an unsynced write can block, so
    /// one thread per store does this at a time, and none on a single core. Returns whether nothing is left to commit.
    fn commit_inline(&self) -> bool {
        let shared = &self.log.shared;
        let is_allowed =
            shared.options.durability == Durability::Async && shared.commits_at_once && self.log.spec.limit().is_none();
        let has_space = || self.pipeline.try_lock().is_some_and(|pipeline| pipeline.writer.has_allocated(INLINE_DISK_BYTES));
        if !is_allowed || !has_space() || shared.is_committing_at_once.swap(true, AcqRel) {
            return false;
        }
        let (mut intake, now) = (self.intake.lock(), Instant::now());
        let is_isolated = intake.last_look.replace(now).is_none_or(|last| now - last >= INLINE_GAP);
        if is_isolated && intake.waiting_bytes <= INLINE_BYTES {
            let parts = std::mem::take(&mut intake.waiting.parts);
            drop(intake);
            self.commit(Waiting { parts, commands: Vec::new() });
            intake = self.intake.lock();
        }
        shared.is_committing_at_once.store(false, Release);
        self.finish_if_empty(&mut intake)
    }

    /// Hands the queued work to an I/O thread. The caller has set `committing`.
    fn schedule(self: &Arc<Self>) {
        let committer = Arc::clone(self);
        if !self.log.shared.io.submit(move || committer.run()) {
            while let Some(Waiting { parts, commands }) = self.next_group() {
                self.reject(parts, |_| StoreError::Closed);
                commands.into_iter().for_each(|(_, answer)| drop(answer.send(Err(StoreError::Closed))));
            }
        }
    }

    fn run(self: &Arc<Self>) {
        while let Some(waiting) = self.next_group() {
            self.commit(waiting);
            if self.log.shared.io.has_waiting() {
                // Yield to other queues.
                return self.schedule();
            }
        }
    }

    fn next_group(&self) -> Option<Waiting> {
        let mut intake = self.intake.lock();
        (!self.finish_if_empty(&mut intake)).then(|| std::mem::take(&mut intake.waiting))
    }

    fn finish_if_empty(&self, intake: &mut Intake) -> bool {
        if intake.waiting.is_empty() {
            intake.committing = false;
            self.idle.notify_all();
        }
        !intake.committing
    }

    fn commit(&self, Waiting { parts, commands }: Waiting) {
        let pipeline = &mut *self.pipeline.lock();
        let health = &self.log.health;
        match self.log.spec.limit() {
            None => self.commit_screened(pipeline, parts, None),
            Some(limit) => {
                let (here, all) = *self.share.lock();
                let limit = SizeLimit { max_bytes: limit.share(here, all), ..limit };
                split_for_limit(parts, size, &limit)
                    .into_iter()
                    .for_each(|parts| self.commit_screened(pipeline, parts, Some(&limit)));
            }
        }
        let Pipeline { writer, retention } = pipeline;
        for (command, answer) in commands {
            let outcome = health.check().and_then(|()| retention.run(writer, &command).map_err(|failure| health.record(failure)));
            self.reclaim(writer);
            let _ = answer.send(outcome);
        }
        self.reclaim(writer);
    }

    fn reclaim(&self, writer: &mut LogWriter) {
        // The files of a poisoned log belong to its successor.
        if !self.log.health.is_poisoned() {
            let recycler = writer.recycler();
            recycler.reclaim();
            self.recycled_bytes.store(recycler.bytes(), Relaxed);
            self.has_retired.store(recycler.has_retired(), Relaxed);
        }
    }

    fn commit_screened(&self, pipeline: &mut Pipeline, parts: Vec<WaitingPart>, limit: Option<&SizeLimit>) {
        let mut waiting = VecDeque::from(parts);
        while !waiting.is_empty() {
            let (parts, skipped) = screen::next_group(&mut waiting, pipeline.writer.receipts());
            self.skip(skipped);
            match limit {
                Some(limit) if !parts.is_empty() => self.commit_limited(pipeline, parts, limit),
                _ => self.commit_group(pipeline, parts, None),
            }
        }
    }

    fn commit_limited(&self, pipeline: &mut Pipeline, parts: Vec<WaitingPart>, limit: &SizeLimit) {
        let log = &self.log;
        let sizes: Vec<_> = parts.iter().map(size).collect();
        let admit = |()| pipeline.retention.admit(&sizes, limit).map_err(|error| log.shared.error("read", &log.dir, &error));
        let Admission { fits, eviction, keeps_unread } = match log.health.check().and_then(admit) {
            Ok(admission) => admission,
            Err(error) => {
                screen::withdraw(&parts, Vec::new(), pipeline.writer.receipts().table());
                return self.reject(parts, |_| error.clone());
            }
        };
        let mut fits = fits.into_iter();
        let (admitted, rejected): (Vec<_>, Vec<_>) = parts.into_iter().partition(|_| fits.next() == Some(true));
        let (admitted, skipped) = screen::withdraw(&rejected, admitted, pipeline.writer.receipts().table());
        self.skip(skipped);
        self.reject(rejected, |put_bytes| StoreError::QueueFull {
            queue: log.spec.name.clone(),
            put_bytes,
            used_bytes: log.live_bytes(),
            limit_bytes: limit.max_bytes,
            keeps_unread: keeps_unread && put_bytes <= limit.max_bytes,
        });
        self.commit_group(pipeline, admitted, eviction);
    }

    fn commit_group(&self, Pipeline { writer, retention }: &mut Pipeline, parts: Vec<WaitingPart>, eviction: Option<Eviction>) {
        if parts.is_empty() && eviction.is_none() {
            return;
        }
        let bytes: usize = parts.iter().map(|part| part.slice.bytes.len()).sum();
        let receipts = screen::receipts_of(&parts);
        let (blocks, answers) = contributions(parts);
        let outcome = self.log.health.check().and_then(|()| {
            if receipts.iter().any(|receipt| matches!(receipt.identity, Identity::Key { .. })) {
                let Shared { downgrade, options, .. } = &*self.log.shared;
                downgrade
                    .close()
                    .map_err(|error| self.log.health.record(self.log.rejected("write to", &options.data, &error)))?;
            }
            let control = eviction.as_ref().map(|eviction| eviction.control(writer.floor_epoch()));
            let written = writer.write(control.as_ref(), blocks).map_err(|failure| self.log.health.record(failure))?;
            if let Some(eviction) = eviction {
                retention.evict(writer, eviction);
            }
            writer.publish(written);
            Ok(())
        });
        let (epoch, table) = (writer.epoch(), writer.receipts().table());
        for receipt in receipts {
            match outcome {
                Ok(()) => table.insert(Receipt { epoch, ..receipt }),
                Err(_) => table.remove(&receipt),
            }
        }
        self.intake.lock().waiting_bytes -= bytes;
        answers.into_iter().for_each(|answer| drop(answer.send(outcome.clone())));
    }

    fn skip(&self, parts: Vec<(WaitingPart, Skipped)>) {
        for (part, why) in parts {
            self.intake.lock().waiting_bytes -= part.slice.bytes.len();
            if let Some(tagged) = part.tagged {
                let _ = tagged.skipped.send(why);
            }
            let _ = part.answer.send(Ok(()));
        }
    }

    fn reject(&self, parts: Vec<WaitingPart>, error_for_size: impl Fn(u64) -> StoreError) {
        self.intake.lock().waiting_bytes -= parts.iter().map(|part| part.slice.bytes.len()).sum::<usize>();
        for part in parts {
            let error = error_for_size(size(&part));
            let _ = part.answer.send(Err(error));
        }
    }
}

fn size(part: &WaitingPart) -> u64 {
    part.slice.bytes.len() as u64
}
