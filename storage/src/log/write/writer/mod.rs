//! Writes groups of blocks to the end of a log and publishes them to readers.
//!
//! It writes zeros ahead of small groups, because syncing a new file length waits for the file system's journal. A recycled
//! segment gets a new epoch, so its old bytes are never taken for new ones. Synced data leaves the page cache unless it is being
//! read.

mod active;
mod group;
mod recycler;
mod streaming;
mod syncer;

use std::io;
use std::sync::Arc;

use self::active::ActiveSegment;
use self::group::{Contribution, Group, PartitionOffset};
pub(super) use self::group::{compress, contributions};
use self::recycler::Recycler;
use self::syncer::Syncer;
use super::indexing;
use super::receipts::Receipts;
use crate::log::format::block::{FIXED_LEN, Place};
use crate::log::format::control::Control;
use crate::log::format::header::{LogPosition, Previous, SegmentHeader};
use crate::log::format::table::PartitionMark;
use crate::log::recover::recovery::Recovered;
use crate::log::shared_sync::journal::SyncRound;
use crate::log::state::LogState;
use crate::log::state::health::Failure;
use crate::store::{CommitListener, StoreError};

/// If the clock steps back by at most this much, arrival times stand still until it has caught up.
const SMALL_STEP_MS: i64 = 60_000;

/// Used by one thread at a time.
#[derive(Debug)]
pub(super) struct LogWriter {
    log: Arc<LogState>,
    listener: Arc<dyn CommitListener>,
    syncer: Arc<Syncer>,
    recycler: Recycler,
    receipts: Receipts,
    /// `None` until the first write: a recovered segment is never appended to.
    active: Option<ActiveSegment>,
    next_epoch: u64,
    floor_epoch: u64,
    /// Rises with every attempt, so that recovery can tell the remains of a failed group.
    last_group: u64,
    last_arrival_ms: i64,
}

/// A group that is on the disk but not visible yet.
#[derive(Debug)]
#[must_use]
pub(super) struct Written(Group);

impl LogWriter {
    pub(super) fn new(log: Arc<LogState>, listener: Arc<dyn CommitListener>, recovered: &Recovered, receipts: Receipts) -> Self {
        let mut writer = Self {
            syncer: Arc::new(Syncer::new(Arc::clone(&log))),
            recycler: Recycler::new(Arc::clone(&log), &recovered.spares),
            receipts,
            active: None,
            next_epoch: recovered.newest_epoch + 1,
            floor_epoch: recovered.floor_epoch,
            last_group: 0,
            last_arrival_ms: recovered.last_arrival_ms,
            log,
            listener,
        };
        if recovered.needs_seal {
            // If this fails, the first put starts the segment.
            let marks = writer.log.marks();
            let _ = writer.roll(recovered.floor_epoch, &marks);
        }
        writer
    }

    pub(super) fn listener(&self) -> Arc<dyn CommitListener> {
        Arc::clone(&self.listener)
    }

    pub(super) fn set_listener(&mut self, listener: Arc<dyn CommitListener>) {
        self.listener = listener;
    }

    pub(super) fn recycler(&mut self) -> &mut Recycler {
        &mut self.recycler
    }

    pub(super) fn receipts(&mut self) -> &mut Receipts {
        &mut self.receipts
    }

    /// The epoch of the newest segment.
    pub(super) fn epoch(&self) -> u64 {
        self.next_epoch - 1
    }

    /// Segments below this epoch are removed.
    pub(super) fn floor_epoch(&self) -> u64 {
        self.floor_epoch
    }

    /// Whether `len` bytes can be committed without growing, creating or recycling a file.
    pub(super) fn has_allocated(&self, len: u64) -> bool {
        let limit = self.log.shared.options.segment_bytes;
        let fits = |active: &ActiveSegment| active.end().offset + len <= active.segment().file_len().min(limit);
        !self.recycler.has_retired() && !self.is_aged() && self.active.as_ref().is_some_and(fits)
    }

    /// Whether `len` bytes fit into the active segment, and their sync may be left to the journal.
    pub(super) fn may_journal(&self, len: u64) -> bool {
        let fits = |active: &ActiveSegment| active.end().offset + len <= self.log.shared.options.segment_bytes;
        self.active.as_ref().is_some_and(fits) && !self.is_aged() && self.syncer.may_journal()
    }

    fn is_aged(&self) -> bool {
        self.active.as_ref().is_some_and(|active| active.segment().is_aged())
    }

    /// Writes a control record and message blocks as one group. A control record is synced whatever the durability. With a `round`,
    /// the group is durable only after its commit or a [`flush`](Self::flush).
    pub(super) fn write(
        &mut self,
        control: Option<&Control>,
        blocks: Vec<Contribution>,
        mut round: Option<&mut SyncRound>,
    ) -> Result<Written, Failure> {
        let body = control.map(Control::encode);
        let control_len = body.as_ref().map_or(0, |body| (FIXED_LEN + body.len()) as u64);
        let len = control_len + blocks.iter().map(Contribution::disk_len).sum::<u64>();
        if round.is_none() && !blocks.is_empty() && self.is_aged() {
            self.end_aged_segment()?;
        }
        let start = self.with_room(|writer| writer.reserve(len))?;
        let arrival_ms = if blocks.is_empty() { self.last_arrival_ms } else { self.arrival_ms() };
        let mut group = self.encode(start, body, blocks, arrival_ms);
        let start = match self.with_room(|writer| writer.append(&group, round.as_deref_mut())) {
            Err(Failure::Rejected(StoreError::NoSpace { .. })) if self.recycler.has_spares() => {
                // A spare file has its space already.
                let start = self.roll(self.floor_epoch, &self.log.marks())?;
                group.move_to(&Place::new(self.log.spec.uid, start.epoch), start);
                self.append(&group, None).map(|()| start)
            }
            written => written.map(|()| start),
        }?;
        if control.is_some() {
            self.flush()?;
        }
        if arrival_ms < self.last_arrival_ms {
            self.log.set_last_step(start);
        }
        self.last_arrival_ms = arrival_ms;
        self.recycler.keep_spares(true);
        self.log.health.clear_rejection();
        Ok(Written(group))
    }

    /// Makes the group that was written last visible: first its index entries, then the committed positions.
    pub(super) fn publish(&self, Written(group): Written) {
        let Some(active) = &self.active else { return };
        let (segment, shared) = (active.segment(), &self.log.shared);
        if let Some(index) = &mut *segment.index_mut() {
            group.note_in(index);
        }
        segment.set_last_arrival_ms(self.last_arrival_ms);
        segment.set_end(active.end().offset);
        let (mut messages, mut bytes) = (0, 0);
        for (block, at) in group.blocks() {
            segment.note_arrival(block.arrival_ms);
            messages += u64::from(block.count);
            bytes += block.byte_len() as u64;
            if let Some(mut partition) = self.log.partition(block.partition) {
                partition.publish(Arc::clone(block), at);
            }
        }
        shared.caches.tails.published(&(Arc::downgrade(&self.log) as _), group.blocks().map(|(block, _)| &**block));
        for (block, _) in group.blocks() {
            self.listener.published(block.partition, std::slice::from_ref(block));
        }
        shared.counters.add(|c| &c.appended_messages, messages);
        shared.counters.add(|c| &c.appended_bytes, bytes);
        shared.counters.add(|c| &c.commits, u64::from(messages > 0));
    }

    /// Syncs the active segment and starts a new one. Its header records `marks`, whose trims take effect, and that the segments
    /// below `floor_epoch` are removed (`u64::MAX`: all earlier ones).
    pub(super) fn roll(&mut self, floor_epoch: u64, marks: &[(i16, PartitionMark)]) -> Result<LogPosition, Failure> {
        self.flush()?;
        if let Some(active) = &self.active {
            self.syncer.evict(active.segment(), active.end().offset);
        }
        let (log, epoch, last_arrival_ms) = (&self.log, self.next_epoch, self.last_arrival_ms);
        let previous = log.segments.newest().map(|last| Previous {
            epoch: last.epoch,
            end: last.end(),
            last_arrival_ms: last.latest_arrival_ms().max(last_arrival_ms),
        });
        if let Some(sealed) = previous {
            self.receipts.seal(sealed.epoch).map_err(|error| log.rejected("save idempotency keys in", &log.dir, &error))?;
        }
        let mut header = SegmentHeader::new(log.spec.uid, epoch, log.shared.clock.now_ms(), previous, floor_epoch.min(epoch));
        header.last_step = log.last_step();
        let active = self.active.insert(ActiveSegment::create(log, &mut self.recycler, header, marks)?);
        self.next_epoch += 1;
        active.segment().set_last_arrival_ms(last_arrival_ms);
        log.segments.add(Arc::clone(active.segment()));
        log.apply_trims(marks.iter().map(|(partition, mark)| (*partition, mark.trim)));
        // Indexing a removed segment would keep its file from being deleted.
        if let Some(sealed) = previous.filter(|sealed| sealed.epoch >= floor_epoch) {
            indexing::index_later(log, sealed.epoch);
        }
        Ok(active.end())
    }

    /// Takes the segments below `epoch` away from readers and recycles their files. Their removal must be durable.
    pub(super) fn retire_below(&mut self, epoch: u64) {
        self.floor_epoch = self.floor_epoch.max(epoch);
        self.recycler.retire(self.log.segments.take_below(epoch));
        let log = Arc::clone(&self.log);
        self.log.shared.threads.upkeep.submit(move || indexing::remove_entries_below(&log, epoch));
    }

    /// Syncs everything that was written.
    pub(super) fn flush(&self) -> Result<(), Failure> {
        self.syncer.flush()
    }

    /// Like [`flush`](Self::flush), but callable while the writer is in use.
    pub(super) fn flusher(&self) -> impl FnOnce() -> Result<(), Failure> + use<> {
        let syncer = Arc::clone(&self.syncer);
        move || syncer.flush()
    }

    /// See [`Syncer::rewrite_unsynced`].
    pub(super) fn rewrite_unsynced(&self) -> io::Result<()> {
        self.syncer.rewrite_unsynced()
    }

    /// Repeats a step that finds the disk full, for as long as there is history to delete.
    fn with_room<T>(&mut self, mut step: impl FnMut(&mut Self) -> Result<T, Failure>) -> Result<T, Failure> {
        loop {
            match step(self) {
                Err(Failure::Rejected(StoreError::NoSpace { .. })) if self.log.shared.data.make_room(&self.log.dir) => {}
                result => return result,
            }
        }
    }

    /// A full disk may have more room in the active segment than for a new one. This is then postponed until the next sweep.
    fn end_aged_segment(&mut self) -> Result<(), Failure> {
        let Some(segment) = self.active.as_ref().map(ActiveSegment::segment) else { return Ok(()) };
        segment.note_cutoff(i64::MIN);
        let room = segment.file_len().saturating_sub(segment.end());
        if self.log.shared.data.disk.free_bytes(&self.log.dir).is_ok_and(|free| free < room) {
            return Ok(());
        }
        match self.roll(self.floor_epoch, &self.log.marks()) {
            Ok(_) | Err(Failure::Rejected(_)) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    /// Returns where a group of `len` bytes goes, and rolls if it does not fit.
    fn reserve(&mut self, len: u64) -> Result<LogPosition, Failure> {
        let limit = self.log.shared.options.segment_bytes;
        match &self.active {
            Some(active) if !active.segment().has_blocks() || active.end().offset.saturating_add(len) <= limit => {
                Ok(active.end())
            }
            _ => self.roll(self.floor_epoch, &self.log.marks()),
        }
    }

    fn arrival_ms(&self) -> i64 {
        let now_ms = self.log.shared.clock.latest_ms();
        match self.last_arrival_ms.saturating_sub(now_ms) {
            1..=SMALL_STEP_MS => self.last_arrival_ms,
            _ => now_ms,
        }
    }

    /// `blocks` are sorted by partition.
    fn encode(&mut self, start: LogPosition, control: Option<Vec<u8>>, blocks: Vec<Contribution>, arrival_ms: i64) -> Group {
        self.last_group += 1;
        let place = Place::new(self.log.spec.uid, start.epoch);
        let mut group = Group::with_capacity(blocks.len());
        if let Some(body) = control {
            group.add_control(&place, start, body, arrival_ms, self.last_group);
        }
        let mut previous: Option<(i16, PartitionOffset)> = None;
        for block in blocks {
            let before = match previous {
                Some((partition, after)) if partition == block.partition => after,
                _ => {
                    let mark = self.log.mark(block.partition);
                    PartitionOffset { number: mark.committed.next_number, bytes_before: mark.bytes }
                }
            };
            let after = PartitionOffset {
                number: before.number + u64::from(block.count()),
                bytes_before: before.bytes_before + block.byte_len() as u64,
            };
            previous = Some((block.partition, after));
            group.add(&place, start, block, before, arrival_ms, self.last_group);
        }
        group
    }

    fn append(&mut self, group: &Group, round: Option<&mut SyncRound>) -> Result<(), Failure> {
        let active = self.active.as_mut().ok_or_else(|| Failure::Uncertain("no segment is open".to_owned()))?;
        active.write(&self.log, &self.syncer, group, round)
    }
}
