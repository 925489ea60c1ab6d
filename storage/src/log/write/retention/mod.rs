//! Removes messages: by truncation, by expiry, and to stay within a size limit.
//!
//! A removal is durable before a file is touched. It is recorded in a control record or in the header of a new segment, which
//! may use the reserve, or in the manifest if the disk is too full for either.
//!
//! At a size limit, expired messages go first, and then the oldest blocks if the policy allows. Otherwise the put is rejected.
//! With `keep_unread`, the broker's `subscription::checkpoint::unread` says which blocks are still needed.

mod held;
mod size_limit;
mod sweep;

use std::io;
use std::sync::Arc;

use self::size_limit::SizeLimiter;
pub(super) use self::size_limit::{Admission, Eviction, split_for_limit};
use self::sweep::{Expired, overdue_segments};
pub(super) use self::sweep::{age_newest_segment, has_expired_front, is_expiry_due};
use super::intake::Command;
use super::writer::LogWriter;
use crate::log::cache::source::Source;
use crate::log::format::control::Control;
use crate::log::format::header::FIXED_LEN;
use crate::log::format::table::{ENTRY_LEN, PartitionMark, Trim};
use crate::log::layout::manifest::Expected;
use crate::log::layout::segment::Segment;
use crate::log::state::LogState;
use crate::log::state::health::Failure;
use crate::store::{Committed, MissingReason, SizeLimit, StoreError};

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
                writer.recycler().release_if_disk_is_low();
                writer.receipts().clear().map_err(|error| self.log.rejected("remove idempotency keys in", &self.log.dir, &error))
            }
            Command::SaveTrims => self.save_trims(writer, writer.floor_epoch()),
            Command::Expire => self.expire(writer),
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

    fn expire(&self, writer: &mut LogWriter) -> Result<(), Failure> {
        let overdue = self.log.overdue();
        let hidden = match held::spare(&self.log, overdue_segments(&self.log, overdue))? {
            Expired::All if overdue.may_delete => return self.expire_all(writer),
            Expired::Below(epoch) if overdue.may_delete => return self.expire_below(writer, epoch),
            Expired::All => self.log.marks().iter().map(|(p, mark)| (*p, trim_all(mark, MissingReason::Expired))).collect(),
            Expired::Below(epoch) => self.trims_below(epoch, MissingReason::Expired)?.unwrap_or_default(),
            Expired::Nothing => Vec::new(),
        };
        self.log.note_expired_fronts(hidden, overdue);
        self.save_trims(writer, writer.floor_epoch())
    }

    fn expire_all(&self, writer: &mut LogWriter) -> Result<(), Failure> {
        match self.remove_all(writer, MissingReason::Expired) {
            Err(failure) if is_disk_full(&failure) => self.expire_below(writer, writer.epoch()),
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
        let (reserve, header_bytes) = (&self.log.shared.data.reserve, (FIXED_LEN + marks.len() * ENTRY_LEN) as u64);
        let rolled = reserve.lend(header_bytes, is_disk_full, || writer.roll(u64::MAX, &marks));
        let removed = rolled.map(|start| writer.retire_below(start.epoch));
        reserve.refill();
        removed
    }

    fn expire_below(&self, writer: &mut LogWriter, epoch: u64) -> Result<(), Failure> {
        if self.log.segments.below(epoch).is_none() {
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
            let written = writer.write(Some(&control), Vec::new(), None)?;
            writer.publish(written);
            self.log.apply_trims(control.trims);
        }
        Ok(())
    }

    fn record_in_manifest(&self, floor: u64) {
        self.log.shared.data.manifest.record(&self.log.spec.name, self.log.spec.uid, Expected { newest: floor, end: 0, floor });
    }

    /// The trims that remove everything before the segment `epoch`. `None` if it is removed or its header is damaged.
    fn trims_below(&self, epoch: u64, why: MissingReason) -> Result<Option<Vec<(i16, Trim)>>, Failure> {
        let Some(segment) = self.log.segments.get(epoch) else { return Ok(None) };
        Ok(marks_before(&self.log, &segment)?
            .map(|marks| marks.iter().map(|(partition, mark)| (*partition, trim_all(mark, why))).collect()))
    }
}

/// Where each partition ended when the segment began. `None` if its header is damaged.
fn marks_before(log: &LogState, segment: &Segment) -> Result<Option<Vec<(i16, PartitionMark)>>, Failure> {
    let marks = log.open_segment(segment).and_then(|file| Segment::marks(&mut Source::plain(file, segment.data_start)));
    let marks = marks.map_err(|error| log.rejected("read", &segment.path, &error))?;
    if marks.is_none() {
        log.report_damage(segment, 0, "the header of a segment is damaged");
    }
    Ok(marks)
}

fn is_disk_full(failure: &Failure) -> bool {
    matches!(failure, Failure::Rejected(StoreError::NoSpace { .. }))
}

/// The trim that removes every committed message.
fn trim_all(mark: &PartitionMark, why: MissingReason) -> Trim {
    let Committed { last, next_number } = mark.committed;
    if mark.trim.number >= next_number { mark.trim } else { Trim { number: next_number, last, bytes: mark.bytes, why } }
}
