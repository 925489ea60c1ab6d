//! Commits what the committer has gathered: removes duplicates, enforces the size limit, writes, publishes and answers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use super::answer::Answer;
use super::intake::{Command, Unanswered, Waiting, WaitingPart};
use super::retention::{Admission, Eviction, Retention, has_expired_front, split_for_limit};
use super::screen;
use super::writer::{LogWriter, Written, compress, contributions};
use crate::dedup::Receipt;
use crate::log::shared_sync::journal::SyncRound;
use crate::log::state::LogState;
use crate::store::{SizeLimit, StoreError};

/// Used by one thread at a time.
#[derive(Debug)]
pub(super) struct Pipeline {
    log: Arc<LogState>,
    pub(super) writer: LogWriter,
    retention: Retention,
    unanswered: Unanswered,
}

/// A group whose write has been attempted, and whose puts are not answered yet.
#[derive(Debug)]
#[must_use]
pub(super) struct Pending {
    written: Result<Written, StoreError>,
    eviction: Option<Eviction>,
    receipts: Vec<Receipt>,
    answers: Vec<Answer>,
    bytes: usize,
}

/// The recycler's state after the last commit, for callers that must not wait for the disk.
#[derive(Debug, Default)]
pub(super) struct Recycled {
    bytes: AtomicU64,
    has_retired: AtomicBool,
}

impl Recycled {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    pub(super) fn has_retired(&self) -> bool {
        self.has_retired.load(Relaxed)
    }

    pub(super) fn update(&self, writer: &mut LogWriter) {
        self.bytes.store(writer.recycler().bytes(), Relaxed);
        self.has_retired.store(writer.recycler().has_retired(), Relaxed);
    }
}

impl Pipeline {
    pub(super) fn new(log: Arc<LogState>, writer: LogWriter, unanswered: Unanswered) -> Self {
        Self { retention: Retention::new(Arc::clone(&log)), log, writer, unanswered }
    }

    /// `share` is how many of the queue's partitions are in this store, and out of how many.
    pub(super) fn commit(&mut self, Waiting { parts, commands }: Waiting, share: (i16, i16), recycled: &Recycled) {
        let epoch = self.writer.epoch();
        match self.limit(share) {
            None => self.commit_screened(parts, None),
            Some(limit) => {
                split_for_limit(parts, size, &limit).into_iter().for_each(|parts| self.commit_screened(parts, Some(&limit)));
            }
        }
        // Only a few spare files are kept, so a busy log cannot wait for the sweep. If this fails, the sweep retries.
        if self.writer.epoch() != epoch && has_expired_front(&self.log) {
            let _ = self.run(&Command::Expire);
        }
        for (command, answer) in commands {
            let outcome = self.run(&command);
            self.reclaim(recycled);
            let _ = answer.send(outcome);
        }
        self.reclaim(recycled);
    }

    fn run(&mut self, command: &Command) -> Result<(), StoreError> {
        self.log.health.check()?;
        self.retention.run(&mut self.writer, command).map_err(|failure| self.log.health.record(failure))
    }

    /// Whether puts of this size need only a write: no new segment and no eviction.
    pub(super) fn is_plain(&self, bytes: u64, share: (i16, i16)) -> bool {
        // The rest is an estimate for the block headers.
        self.writer.may_journal(2 * bytes + 256)
            && self.limit(share).is_none_or(|limit| self.log.live_bytes() + bytes <= limit.max_bytes)
    }

    /// Writes the next group of `parts`, which [is plain](Self::is_plain), and leaves its sync to the round.
    pub(super) fn stage(&mut self, parts: &mut VecDeque<WaitingPart>, round: &mut SyncRound) -> Option<Pending> {
        let parts = self.screen(parts);
        self.write(parts, None, Some(round))
    }

    /// Syncs the group itself if the round has failed. If that fails too, the log is poisoned.
    pub(super) fn finish_staged(&mut self, pending: Option<Pending>, is_durable: bool) {
        let Some(mut pending) = pending else { return };
        if !is_durable {
            let flush = |written| self.writer.flush().map(|()| written).map_err(|failure| self.log.health.record(failure));
            pending.written = pending.written.and_then(flush);
        }
        self.finish(pending);
    }

    fn limit(&self, (here, all): (i16, i16)) -> Option<SizeLimit> {
        self.log.spec.limit().map(|limit| SizeLimit { max_bytes: limit.share(here, all), ..limit })
    }

    fn reclaim(&mut self, recycled: &Recycled) {
        // The files of a poisoned log belong to its successor.
        if !self.log.health.is_poisoned() {
            self.writer.recycler().reclaim();
            recycled.update(&mut self.writer);
        }
    }

    fn screen(&mut self, waiting: &mut VecDeque<WaitingPart>) -> Vec<WaitingPart> {
        let (parts, skipped) = screen::next_group(waiting, self.writer.receipts());
        self.unanswered.skip(skipped);
        parts
    }

    fn commit_screened(&mut self, parts: Vec<WaitingPart>, limit: Option<&SizeLimit>) {
        let mut waiting = VecDeque::from(parts);
        while !waiting.is_empty() {
            let parts = self.screen(&mut waiting);
            let (parts, eviction) = match limit {
                Some(limit) if !parts.is_empty() => self.admit(parts, limit),
                _ => (parts, None),
            };
            if let Some(pending) = self.write(parts, eviction, None) {
                self.finish(pending);
            }
        }
    }

    /// Rejects the parts that do not fit. Returns the others, and what has to be evicted for them.
    fn admit(&mut self, parts: Vec<WaitingPart>, limit: &SizeLimit) -> (Vec<WaitingPart>, Option<Eviction>) {
        let (log, table) = (&self.log, self.writer.receipts().table());
        let sizes: Vec<_> = parts.iter().map(size).collect();
        let admit = |()| self.retention.admit(&sizes, limit).map_err(|error| log.shared.data.error("read", &log.dir, &error));
        let Admission { fits, eviction, keeps_unread } = match log.health.check().and_then(admit) {
            Ok(admission) => admission,
            Err(error) => {
                screen::withdraw(&parts, Vec::new(), table);
                self.unanswered.reject(parts, |_| error.clone());
                return (Vec::new(), None);
            }
        };
        let mut fits = fits.into_iter();
        let (admitted, rejected): (Vec<_>, Vec<_>) = parts.into_iter().partition(|_| fits.next() == Some(true));
        let (admitted, skipped) = screen::withdraw(&rejected, admitted, table);
        self.unanswered.skip(skipped);
        self.unanswered.reject(rejected, |put_bytes| StoreError::QueueFull {
            queue: log.spec.name.clone(),
            put_bytes,
            used_bytes: log.live_bytes(),
            limit_bytes: limit.max_bytes,
            keeps_unread: keeps_unread && put_bytes <= limit.max_bytes,
        });
        (admitted, eviction)
    }

    fn write(&mut self, parts: Vec<WaitingPart>, eviction: Option<Eviction>, round: Option<&mut SyncRound>) -> Option<Pending> {
        if parts.is_empty() && eviction.is_none() {
            return None;
        }
        let (log, writer) = (&self.log, &mut self.writer);
        let bytes = parts.iter().map(|part| part.slice.bytes.len()).sum();
        let receipts = screen::receipts_of(&parts);
        let (mut blocks, answers) = contributions(parts);
        let written = log.health.check().and_then(|()| {
            if let Some(compressor) = log.compressor() {
                compress(&mut blocks, compressor);
            }
            let control = eviction.as_ref().map(|eviction| eviction.control(writer.floor_epoch()));
            writer.write(control.as_ref(), blocks, round).map_err(|failure| log.health.record(failure))
        });
        Some(Pending { written, eviction, receipts, answers, bytes })
    }

    fn finish(&mut self, Pending { written, eviction, receipts, answers, bytes }: Pending) {
        let outcome = written.map(|written| {
            if let Some(eviction) = eviction {
                self.retention.evict(&mut self.writer, eviction);
            }
            self.writer.publish(written);
        });
        let (epoch, table) = (self.writer.epoch(), self.writer.receipts().table());
        for receipt in receipts {
            match outcome {
                Ok(()) => table.insert(Receipt { epoch, ..receipt }),
                Err(_) => table.remove(&receipt),
            }
        }
        self.unanswered.answer(bytes, answers, &outcome);
    }
}

fn size(part: &WaitingPart) -> u64 {
    part.slice.bytes.len() as u64
}
