//! Group commit. Appends queue up while one thread writes and syncs the previous group, and are then written together.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Relaxed, Release};
use std::time::{Duration, Instant};

use hqueue_protocol::id::MessageId;
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use super::intake::{Command, Intake, Waiting};
use super::pipeline::{Pipeline, Recycled};
use super::receipts::Receipts;
use super::reception::Reception;
use super::retention::{age_newest_segment, is_expiry_due};
use super::writer::LogWriter;
use crate::dedup::Receipt;
use crate::log::format::compressed::ORIGINAL_BYTES;
use crate::log::layout::folder;
use crate::log::recover::recovery::Recovered;
use crate::log::shared_sync::journal::SyncRound;
use crate::log::shared_sync::{Finish, MAX_GROUP_BYTES, Participant};
use crate::log::state::LogState;
use crate::store::{CommitListener, Durability, StoreError};

/// The largest group that is committed inline, and an upper bound for its size with block headers.
const INLINE_BYTES: usize = 16 << 10;
const INLINE_DISK_BYTES: u64 = 64 << 10;

/// Appends that follow each other more closely are batched instead of committed inline.
const INLINE_GAP: Duration = Duration::from_micros(100);

/// Lock order: `pipeline`, then `intake`. Only `pipeline` is held during I/O.
#[derive(Debug)]
pub(crate) struct Committer {
    log: Arc<LogState>,
    intake: Mutex<Intake>,
    /// Signalled when `Intake::committing` is cleared.
    idle: Condvar,
    pipeline: Mutex<Pipeline>,
    /// How many of the queue's partitions are in this store, and out of how many.
    share: Mutex<(i16, i16)>,
    recycled: Recycled,
    /// Whether small groups may go through the shared sync. A queue on a volume of its own could stall the others.
    may_share: bool,
}

impl Committer {
    pub(crate) fn new(log: Arc<LogState>, listener: Arc<dyn CommitListener>, recovered: &Recovered, receipts: Receipts) -> Self {
        let mut last_ids: Vec<_> = recovered.marks.iter().map(|mark| mark.committed.last).collect();
        if !recovered.damages.is_empty() {
            // Damage may hide the last ids of a partition, so new ids start above all known ones.
            let highest = last_ids.iter().max().copied().flatten();
            last_ids.fill(highest);
        }
        let mut writer = LogWriter::new(Arc::clone(&log), listener, recovered, receipts);
        let (intake, recycled, shared) = (Intake::new(last_ids), Recycled::default(), &log.shared);
        recycled.update(&mut writer);
        Self {
            pipeline: Mutex::new(Pipeline::new(Arc::clone(&log), writer, intake.unanswered.clone())),
            intake: Mutex::new(intake),
            idle: Condvar::new(),
            share: Mutex::new((1, 1)),
            recycled,
            may_share: shared.options.durability == Durability::Sync
                && shared.data.disk.is_same_volume(&log.dir, &folder::queues_dir(&shared.options.data)),
            log,
        }
    }

    /// Lets `add` queue batches under one lock, so that they join the same group, and then has them committed.
    pub(crate) fn receive<T>(self: &Arc<Self>, add: impl FnOnce(&mut Reception<'_>) -> T) -> T {
        let mut intake = self.intake.lock();
        let mut reception = Reception::new(&self.log, &mut intake);
        let result = add(&mut reception);
        let clock_behind = reception.clock_behind;
        let was_idle = !intake.waiting.is_empty() && !std::mem::replace(&mut intake.committing, true);
        drop(intake);
        if let Some((partition, behind_ms)) = clock_behind {
            let queue = &self.log.spec.name;
            tracing::warn!(
                queue,
                partition,
                behind_ms,
                event = "clock_behind",
                "the clock is behind the last id: new ids follow that one instead"
            );
        }
        if was_idle && !self.commit_inline() {
            self.schedule();
        }
        result
    }

    /// Queues a command to run after the next group.
    pub(crate) fn submit(self: &Arc<Self>, command: Command) -> oneshot::Receiver<Result<(), StoreError>> {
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
    pub(crate) async fn sync(self: Arc<Self>) -> Result<(), StoreError> {
        let shared = Arc::clone(&self.log.shared);
        if shared.options.durability == Durability::Sync {
            return self.log.health.check();
        }
        let sync = move || {
            let flush = self.pipeline.lock().writer.flusher();
            flush().map_err(|failure| self.log.health.record(failure))
        };
        shared.threads.syncs.run(sync).await.unwrap_or(Err(StoreError::Closed))
    }

    /// Starts the retention work that is due. If it fails, the next sweep retries.
    pub(crate) fn sweep(self: &Arc<Self>) {
        if let Some(mut pipeline) = self.pipeline.try_lock() {
            pipeline.writer.receipts().sweep();
        }
        age_newest_segment(&self.log);
        if is_expiry_due(&self.log) {
            drop(self.submit(Command::Expire));
        } else if self.recycled.has_retired() {
            drop(self.submit(Command::Reclaim));
        }
    }

    pub(crate) fn raise_ids(&self, partition: i16, floor: MessageId) {
        self.intake.lock().raise_ids(partition, floor);
    }

    pub(crate) fn set_share(&self, partitions: i16) {
        *self.share.lock() = (partitions, self.log.spec.partitions());
    }

    /// Prepares the log for this many partitions.
    pub(crate) fn grow(&self, partitions: i16) {
        self.log.grow(partitions);
        self.intake.lock().grow(partitions);
    }

    pub(crate) fn set_listener(&self, listener: Arc<dyn CommitListener>) {
        self.pipeline.lock().writer.set_listener(listener);
    }

    /// Runs `job` while no group or command is being committed.
    pub(crate) fn between_commits<T>(&self, job: impl FnOnce() -> T) -> T {
        let _pipeline = self.pipeline.lock();
        job()
    }

    pub(crate) fn receipts(&self) -> Vec<Receipt> {
        self.pipeline.lock().writer.receipts().table().iter().copied().collect()
    }

    pub(crate) fn recycled_bytes(&self) -> u64 {
        self.recycled.bytes()
    }

    /// Prepares a poisoned log for recovery, and returns the listener for its successor. No write is in flight afterwards.
    pub(crate) fn prepare_reopen(&self) -> io::Result<Arc<dyn CommitListener>> {
        let writer = &self.pipeline.lock().writer;
        writer.rewrite_unsynced()?;
        Ok(writer.listener())
    }

    /// Takes over what a poisoned predecessor had only in memory.
    pub(crate) fn inherit(&self, old: &Self) {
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
    pub(crate) fn close(&self) -> bool {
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
            shared.options.durability == Durability::Async && shared.threads.commits_at_once && self.log.spec.limit().is_none();
        let has_space = || self.pipeline.try_lock().is_some_and(|pipeline| pipeline.writer.has_allocated(INLINE_DISK_BYTES));
        if !is_allowed || !has_space() || shared.threads.is_committing_at_once.swap(true, AcqRel) {
            return false;
        }
        let (mut intake, now) = (self.intake.lock(), Instant::now());
        let is_isolated = intake.last_look.replace(now).is_none_or(|last| now - last >= INLINE_GAP);
        if is_isolated && intake.unanswered.bytes() <= INLINE_BYTES && !self.may_compress(&intake) {
            let parts = std::mem::take(&mut intake.waiting.parts);
            drop(intake);
            self.commit(Waiting { parts, commands: Vec::new() });
            intake = self.intake.lock();
        }
        shared.threads.is_committing_at_once.store(false, Release);
        self.finish_if_empty(&mut intake)
    }

    /// Hands the queued work to the shared sync or to an I/O thread. The caller has set `committing`.
    fn schedule(self: &Arc<Self>) {
        if !self.join_shared_sync() {
            Arc::clone(self).commit_alone();
        }
    }

    fn join_shared_sync(self: &Arc<Self>) -> bool {
        let shared = &self.log.shared;
        let is_eligible = self.may_share && self.is_small(&self.intake.lock());
        is_eligible && shared.shared_sync.offer(Arc::clone(self) as _, shared.threads.committing_alone.load(Relaxed))
    }

    fn is_small(&self, intake: &Intake) -> bool {
        intake.waiting.commands.is_empty() && intake.unanswered.bytes() <= MAX_GROUP_BYTES && !self.may_compress(intake)
    }

    /// Whether the next group may have to wait for the compressor, which only an I/O thread should do.
    fn may_compress(&self, intake: &Intake) -> bool {
        self.log.compressor().is_some() && intake.unanswered.bytes() >= *ORIGINAL_BYTES.start()
    }

    fn run(self: Arc<Self>) {
        let shared = &self.log.shared;
        loop {
            let waiting = std::mem::take(&mut self.intake.lock().waiting);
            self.commit(waiting);
            shared.threads.committing_alone.fetch_sub(1, Relaxed);
            let is_finished = self.finish_if_empty(&mut self.intake.lock());
            if is_finished || self.join_shared_sync() {
                return;
            }
            if shared.threads.io.has_waiting() {
                // Yield to other queues.
                return self.commit_alone();
            }
            shared.threads.committing_alone.fetch_add(1, Relaxed);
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

    fn commit(&self, waiting: Waiting) {
        let share = *self.share.lock();
        self.pipeline.lock().commit(waiting, share, &self.recycled);
    }
}

impl Participant for Committer {
    fn stage(&self, round: &mut SyncRound) -> Option<Finish<'_>> {
        let mut pipeline = self.pipeline.try_lock()?;
        let share = *self.share.lock();
        let mut intake = self.intake.lock();
        if !self.is_small(&intake) || !pipeline.is_plain(intake.unanswered.bytes() as u64, share) {
            return None;
        }
        let mut parts = VecDeque::from(std::mem::take(&mut intake.waiting.parts));
        drop(intake);
        let pending = pipeline.stage(&mut parts, round);
        if !parts.is_empty() {
            self.intake.lock().waiting.parts.splice(..0, parts);
        }
        Some(Box::new(move |is_durable| pipeline.finish_staged(pending, is_durable)))
    }

    fn commit_alone(self: Arc<Self>) {
        let (shared, committer) = (&self.log.shared, Arc::clone(&self));
        shared.threads.committing_alone.fetch_add(1, Relaxed);
        if !shared.threads.io.submit(move || committer.run()) {
            let unanswered = self.intake.lock().unanswered.clone();
            while let Some(Waiting { parts, commands }) = self.next_group() {
                unanswered.reject(parts, |_| StoreError::Closed);
                commands.into_iter().for_each(|(_, answer)| drop(answer.send(Err(StoreError::Closed))));
            }
        }
    }

    fn resume(self: Arc<Self>) {
        let mut intake = self.intake.lock();
        if !self.finish_if_empty(&mut intake) {
            drop(intake);
            self.schedule();
        }
    }
}
