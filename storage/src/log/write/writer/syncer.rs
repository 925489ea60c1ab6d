//! Syncs written data: with its group, or later if the journal has it or the durability is `Async`.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::disk::{DiskFile, read_exact_at, write_all_at};
use crate::log::format::header::LogPosition;
use crate::log::layout::segment::Segment;
use crate::log::shared_sync::journal::Journaled;
use crate::log::state::LogState;
use crate::log::state::health::Failure;

/// Synced data leaves the page cache in steps of this many bytes.
const EVICT_BYTES: u64 = 8 << 20;

/// This many unsynced bytes are synced early, so that a segment roll has little to wait for.
const URGENT_BYTES: u64 = 16 << 20;

#[derive(Debug)]
pub(super) struct Syncer {
    log: Arc<LogState>,
    /// Held during a sync, because only one of two concurrent syncs would see an error. Locked before the fields below.
    syncing: Mutex<()>,
    unsynced: Mutex<Option<Unsynced>>,
    journaled: Mutex<Option<InJournal>>,
    evicted: Mutex<LogPosition>,
}

/// Always part of the active segment, because a roll syncs first.
#[derive(Debug)]
struct Unsynced {
    file: Arc<dyn DiskFile>,
    segment: Arc<Segment>,
    range: Range<u64>,
    is_urgent: bool,
}

/// The end of the active segment, which is durable only in the journal.
#[derive(Debug)]
struct InJournal {
    /// Stays open, because the kernel may forget a failed writeback of a file that nobody has open.
    file: Arc<dyn DiskFile>,
    segment: Arc<Segment>,
    end: u64,
    _counted: Arc<()>,
}

impl Syncer {
    pub(super) fn new(log: Arc<LogState>) -> Self {
        Self {
            log,
            syncing: Mutex::default(),
            unsynced: Mutex::default(),
            journaled: Mutex::default(),
            evicted: Mutex::default(),
        }
    }

    /// Syncs the active segment, which is written up to `end`, for the group that ends there.
    pub(super) fn sync_group(&self, file: &dyn DiskFile, segment: &Segment, end: u64) -> Result<(), Failure> {
        let _syncing = self.syncing.lock();
        self.log.health.check().map_err(Failure::Rejected)?;
        *self.journaled.lock() = None;
        self.sync(file, segment, end).map_err(|failure| Failure::Rejected(self.log.health.record(failure)))
    }

    /// Whether [`note_journaled`](Self::note_journaled) would stay within the limit of open files.
    pub(super) fn may_journal(&self) -> bool {
        self.journaled.lock().is_some() || self.log.shared.data.journal.admits_log()
    }

    /// Leaves the sync of the active segment up to `end` to the next [`flush`](Self::flush).
    pub(super) fn note_journaled(&self, file: Arc<dyn DiskFile>, segment: &Arc<Segment>, end: u64) {
        let counted = self.log.shared.data.journal.count_log();
        *self.journaled.lock() = Some(InJournal { file, segment: Arc::clone(segment), end, _counted: counted });
    }

    fn sync(&self, file: &dyn DiskFile, segment: &Segment, end: u64) -> Result<(), Failure> {
        let began = Instant::now();
        file.sync_data().map_err(|error| Failure::Uncertain(format!("sync of {}: {error}", segment.path.display())))?;
        self.log.shared.counters.synced(began.elapsed());
        self.evict(segment, end / EVICT_BYTES * EVICT_BYTES);
        Ok(())
    }

    /// Schedules a sync of `range` within `async_sync`.
    pub(super) fn defer(self: &Arc<Self>, file: Arc<dyn DiskFile>, segment: &Arc<Segment>, range: Range<u64>) {
        let mut guard = self.unsynced.lock();
        let Some(unsynced) = &mut *guard else {
            *guard = Some(Unsynced { file, segment: Arc::clone(segment), range, is_urgent: false });
            return self.schedule(self.log.shared.options.async_sync);
        };
        unsynced.range.end = range.end;
        if !unsynced.is_urgent && range.end - unsynced.range.start >= URGENT_BYTES {
            unsynced.is_urgent = true;
            self.schedule(Duration::ZERO);
        }
    }

    /// Waits for a sync in flight, then syncs the rest.
    pub(super) fn flush(&self) -> Result<(), Failure> {
        let _syncing = self.syncing.lock();
        self.sync_deferred()?;
        let Some(taken) = self.journaled.lock().take() else { return Ok(()) };
        self.sync(&*taken.file, &taken.segment, taken.end).map_err(|failure| Failure::Rejected(self.log.health.record(failure)))
    }

    /// Rewrites and syncs the acknowledged data of a poisoned log. A failed sync may have marked its pages clean without writing them.
    pub(super) fn rewrite_unsynced(&self) -> io::Result<()> {
        const CHUNK: usize = 1 << 20;
        let _syncing = self.syncing.lock();
        let Some(Unsynced { segment, range, .. }) = &*self.unsynced.lock() else { return Ok(()) };
        // The volume may have been mounted again, so the old descriptor is not used.
        let file = self.log.shared.data.disk.open(&segment.path)?;
        let end = range.end.min(file.len()?);
        for offset in (range.start..end).step_by(CHUNK) {
            let mut bytes = vec![0; usize::try_from(end - offset).unwrap_or(CHUNK).min(CHUNK)];
            read_exact_at(&*file, &mut bytes, offset)?;
            write_all_at(&*file, &mut [IoSlice::new(&bytes)], offset)?;
        }
        file.sync_data()
    }

    /// Drops synced data below `until` from the page cache, unless a reader is using the disk. The tail cache has recent messages, and
    /// fresh pages for a second copy can cost more than the write itself.
    pub(super) fn evict(&self, segment: &Segment, until: u64) {
        let mut evicted = self.evicted.lock();
        let from = if evicted.epoch == segment.epoch { evicted.offset } else { 0 };
        if until <= from {
            return;
        }
        *evicted = LogPosition { epoch: segment.epoch, offset: until };
        if !self.log.swap_read_cold(false)
            && let Ok(file) = self.log.open_segment(segment)
        {
            file.let_go(from..until);
        }
    }

    fn schedule(self: &Arc<Self>, delay: Duration) {
        let syncer = Arc::downgrade(self);
        self.log.shared.threads.syncs.submit_at(Instant::now() + delay, move || {
            if let Some(syncer) = syncer.upgrade() {
                syncer.sync_in_background();
            }
        });
    }

    fn sync_in_background(self: &Arc<Self>) {
        let Some(_syncing) = self.syncing.try_lock() else { return self.schedule(self.log.shared.options.async_sync) };
        while self.sync_deferred().is_ok() && self.unsynced.lock().as_ref().is_some_and(|unsynced| unsynced.is_urgent) {}
    }

    /// Requires `syncing`. A failure poisons the log before that lock is released, so that no later sync can hide it.
    fn sync_deferred(&self) -> Result<(), Failure> {
        self.log.health.check().map_err(Failure::Rejected)?;
        let Some(taken) = self.unsynced.lock().take() else { return Ok(()) };
        self.sync(&*taken.file, &taken.segment, taken.range.end).map_err(|failure| {
            let start = taken.range.start;
            self.unsynced.lock().get_or_insert(taken).range.start = start;
            Failure::Rejected(self.log.health.record(failure))
        })
    }
}

impl Journaled for Syncer {
    fn sync_segment(&self) -> bool {
        self.flush().is_ok()
    }
}
