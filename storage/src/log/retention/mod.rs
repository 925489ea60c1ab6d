//! Removes messages: by truncation, by expiry, and to stay within a size limit.
//!
//! A removal is durable before a file is touched. It is recorded in a control record or in the header of a new segment, or in the
//! manifest if the disk is too full for either.

mod size_limit;
mod sweep;

use std::io;
use std::sync::Arc;

use self::size_limit::SizeLimiter;
pub(super) use self::size_limit::{Admission, Eviction, split_for_limit};
pub(super) use self::sweep::due_command;
use super::format::control::Control;
use super::format::table::{PartitionMark, Trim};
use super::health::Failure;
use super::manifest::Expected;
use super::segment::Segment;
use super::source::Source;
use super::state::LogState;
use super::writer::LogWriter;
use crate::store::{Committed, MissingReason, SizeLimit, StoreError};

/// Work that runs between two groups.
#[derive(Debug)]
pub(super) enum Command {
    Truncate,
    /// Persist the trims that readers made in memory.
    SaveTrims,
    /// Remove the segments below this epoch, if they have expired.
    ExpireBelow(u64),
    /// Remove all segments, if they have expired.
    ExpireAll,
    /// Recycle the removed segments that readers have released.
    Reclaim,
}

#[derive(Debug)]
pub(super) struct Retention {
    log: Arc<LogState>,
    limiter: SizeLimiter,
}

impl Retention {
    pub(super) fn new(log: Arc<LogState>) -> Self {
        Self { limiter: SizeLimiter::new(Arc::clone(&log)), log }
    }

    pub(super) fn run(&self, writer: &mut LogWriter, command: &Command) -> Result<(), Failure> {
        match command {
            Command::Truncate => {
                self.truncate(writer)?;
                writer.receipts().clear().map_err(|error| self.log.rejected("remove idempotency keys in", &self.log.dir, &error))
            }
            Command::SaveTrims => self.save_trims(writer, writer.floor_epoch()),
            Command::ExpireBelow(epoch) => self.expire_below(writer, *epoch),
            Command::ExpireAll => self.expire_all(writer),
            Command::Reclaim => {
                writer.recycler().reclaim();
                Ok(())
            }
        }
    }

    /// Decides which batches of these sizes fit, and what must be evicted for them.
    pub(super) fn admit(&mut self, sizes: &[u64], limit: &SizeLimit) -> io::Result<Admission> {
        self.limiter.admit(sizes, limit)
    }

    /// Carries out an eviction whose control record is durable.
    pub(super) fn evict(&mut self, writer: &mut LogWriter, eviction: Eviction) {
        let epoch = self.limiter.apply(eviction);
        if epoch > writer.floor_epoch() {
            // Covers damaged blocks. If the header is unreadable now, the next recovery takes the trims from it.
            self.log.apply_trims(self.trims_below(epoch, MissingReason::Dropped).ok().flatten().unwrap_or_default());
            writer.retire_below(epoch);
        }
    }

    fn truncate(&self, writer: &mut LogWriter) -> Result<(), Failure> {
        loop {
            match self.remove_all(writer, MissingReason::Truncated) {
                Err(failure) if is_disk_full(&failure) && self.free_oldest(writer)? => {}
                done => return done,
            }
        }
    }

    /// Removes the oldest segment to make space for recording a truncation. Returns false if that is not possible.
    fn free_oldest(&self, writer: &mut LogWriter) -> Result<bool, Failure> {
        let Some(epoch) = self.log.segments.all().get(1).map(|second| second.epoch) else { return Ok(false) };
        let Some(trims) = self.trims_below(epoch, MissingReason::Truncated)? else { return Ok(false) };
        self.record_in_manifest(epoch);
        self.log.apply_trims(trims);
        writer.retire_below(epoch);
        Ok(true)
    }

    fn expire_all(&self, writer: &mut LogWriter) -> Result<(), Failure> {
        let newest = self.log.segments.newest().filter(|newest| newest.has_blocks()).map(|newest| newest.epoch);
        let is_expired = self.log.is_expired(writer.last_arrival_ms(), self.log.shared.expiry_now_ms());
        // Messages may have arrived since the sweep.
        let Some(newest) = newest.filter(|_| is_expired) else { return self.save_trims(writer, writer.floor_epoch()) };
        match self.remove_all(writer, MissingReason::Expired) {
            Err(failure) if is_disk_full(&failure) => self.expire_below(writer, newest),
            removed => removed.map(|()| writer.recycler().keep_spares(false)),
        }
    }

    fn remove_all(&self, writer: &mut LogWriter, why: MissingReason) -> Result<(), Failure> {
        let has_blocks = self.log.segments.all().iter().any(|segment| segment.has_blocks());
        if !has_blocks && self.log.unsaved_trims().is_empty() {
            return Ok(());
        }
        let mut marks = self.log.marks();
        marks.iter_mut().for_each(|(_, mark)| mark.trim = trim_all(mark, why));
        let start = writer.roll(u64::MAX, &marks)?;
        writer.retire_below(start.epoch);
        Ok(())
    }

    fn expire_below(&self, writer: &mut LogWriter, epoch: u64) -> Result<(), Failure> {
        let now_ms = self.log.shared.expiry_now_ms();
        if self.log.segments.below(epoch).is_none_or(|last| !self.log.is_expired(last.last_arrival_ms(), now_ms)) {
            return Ok(());
        }
        let Some(trims) = self.trims_below(epoch, MissingReason::Expired)? else { return Ok(()) };
        match self.save_trims(writer, epoch) {
            Err(failure) if is_disk_full(&failure) => self.record_in_manifest(epoch),
            saved => saved?,
        }
        self.log.apply_trims(trims);
        writer.retire_below(epoch);
        Ok(())
    }

    fn save_trims(&self, writer: &mut LogWriter, floor_epoch: u64) -> Result<(), Failure> {
        let control = Control { floor_epoch, trims: self.log.unsaved_trims() };
        if !control.trims.is_empty() || floor_epoch != writer.floor_epoch() {
            let written = writer.write(Some(&control), Vec::new())?;
            writer.publish(written);
            self.log.apply_trims(control.trims);
        }
        Ok(())
    }

    fn record_in_manifest(&self, floor: u64) {
        self.log.shared.manifest.record(&self.log.spec.name, self.log.spec.uid, Expected { newest: floor, end: 0, floor });
    }

    /// The trims that remove everything before the segment `epoch`. `None` if it is removed or its header is damaged.
    fn trims_below(&self, epoch: u64, why: MissingReason) -> Result<Option<Vec<(i16, Trim)>>, Failure> {
        let Some(segment) = self.log.segments.get(epoch) else { return Ok(None) };
        let marks = self.log.open_segment(&segment).and_then(|file| Segment::marks(&mut Source::plain(file, segment.data_start)));
        let marks = marks.map_err(|error| self.log.rejected("read", &segment.path, &error))?;
        if marks.is_none() {
            self.log.report_damage(&segment, 0, "the header of a segment is damaged");
        }
        Ok(marks.map(|marks| marks.iter().map(|(partition, mark)| (*partition, trim_all(mark, why))).collect()))
    }
}

fn is_disk_full(failure: &Failure) -> bool {
    matches!(failure, Failure::Rejected(StoreError::NoSpace { .. }))
}

/// The trim that removes every committed message.
fn trim_all(mark: &PartitionMark, why: MissingReason) -> Trim {
    let Committed { last, next_number } = mark.committed;
    if mark.trim.number >= next_number { mark.trim } else { Trim { number: next_number, last, bytes: mark.bytes, why } }
}
