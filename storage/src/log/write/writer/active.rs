//! The segment that is being written.

use std::io::{self, IoSlice};
use std::sync::Arc;

use super::group::Group;
use super::recycler::Recycler;
use super::streaming::write_streaming;
use super::syncer::Syncer;
use crate::disk::{DiskFile, is_no_space, write_all_at, zeros};
use crate::log::format::header::{LogPosition, PAGE, SegmentHeader};
use crate::log::format::table::PartitionMark;
use crate::log::layout::folder;
use crate::log::layout::manifest::Expected;
use crate::log::layout::segment::{Segment, SegmentIndex};
use crate::log::shared_sync::journal::{Destination, SyncRound};
use crate::log::state::LogState;
use crate::log::state::health::Failure;
use crate::store::Durability;

/// A smaller group that grows its file also preallocates. Bytes.
const LARGE_GROUP: u64 = 64 << 10;
/// Puts wait for these zeros to be synced, so more would raise tail latency. Less would slow over 1% of 1 KiB puts.
const SYNC_PREALLOCATION: u64 = 256 << 10;
const ASYNC_PREALLOCATION: u64 = 1 << 20;
const WRITEBACK_STEP: u64 = 256 << 10;

#[derive(Debug)]
pub(super) struct ActiveSegment {
    segment: Arc<Segment>,
    /// Where the next group starts.
    end: u64,
    created_ms: i64,
}

impl ActiveSegment {
    /// Writes and syncs the header under a spare name, renames the file and syncs the directory. After any crash, a segment
    /// therefore has a complete header.
    pub(super) fn create(
        log: &LogState,
        recycler: &mut Recycler,
        mut header: SegmentHeader,
        marks: &[(i16, PartitionMark)],
    ) -> Result<Self, Failure> {
        let (disk, epoch) = (&log.shared.data.disk, header.epoch);
        let dir = disk.open_dir(&log.dir).map_err(|error| log.rejected("open", &log.dir, &error))?;
        let path = folder::segment_path(&log.dir, epoch);
        if disk.exists(&path).map_err(|error| log.rejected("begin", &path, &error))? {
            // A backup was copied in, or a volume mounted, under the open log. The rename would replace that file.
            return Err(Failure::Uncertain(format!("{} appeared while the log was open", path.display())));
        }
        let (file, spare) = recycler.take(epoch)?;
        header.used_len = spare.len;
        let bytes = header.encode(marks.iter().copied());
        let written = write_all_at(&*file, &mut [IoSlice::new(&bytes)], 0).and_then(|()| file.sync_data());
        if let Err(error) = written.and_then(|()| disk.rename(&spare.path, &path)) {
            recycler.put_back(spare);
            return Err(log.rejected("begin", &path, &error));
        }
        dir.sync().map_err(|error| Failure::Uncertain(format!("sync of {}: {error}", log.dir.display())))?;
        log.shared.data.manifest.record(&log.spec.name, log.spec.uid, Expected { newest: epoch, ..Expected::default() });
        log.shared.caches.files.keep(log.file_key(epoch), file);
        let segment = Segment::new(log.spec.uid, epoch, path, header.data_start, Some(SegmentIndex::new(log.spec.partitions())));
        segment.set_file_len(spare.len.max(header.data_start));
        Ok(Self { segment: Arc::new(segment), end: header.data_start, created_ms: header.created_ms })
    }

    pub(super) fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    pub(super) fn end(&self) -> LogPosition {
        LogPosition { epoch: self.segment.epoch, offset: self.end }
    }

    /// Appends a group and syncs it as the durability requires, unless `round` takes it. Readers do not see it yet.
    pub(super) fn write(
        &mut self,
        log: &LogState,
        syncer: &Arc<Syncer>,
        group: &Group,
        round: Option<&mut SyncRound>,
    ) -> Result<(), Failure> {
        let path = &self.segment.path;
        let file = log.open_segment(&self.segment).map_err(|error| log.rejected("open", path, &error))?;
        let end = self.end + group.len();
        let padding = if round.is_some() { self.page_rest(end) } else { self.padding(log, group, end) };
        let grows = end + padding > self.segment.file_len();
        let mut written = self.write_padded(log, &*file, group, padding);
        if grows && written.as_ref().is_err_and(is_no_space) {
            // It may fit without preallocation.
            written = self.write_padded(log, &*file, group, self.page_rest(end));
        }
        match written {
            Ok(()) => {}
            Err(error) if is_no_space(&error) => {
                self.erase(log, syncer, file, group.len())?;
                return Err(log.rejected("write", path, &error));
            }
            Err(error) => return Err(Failure::Uncertain(format!("write to {}: {error}", path.display()))),
        }
        let to = Destination { uid: log.spec.uid, name: &log.spec.name, at: self.end(), created_ms: self.created_ms };
        let is_journaled = round.is_some_and(|round| round.add(to, &group.slices(0), Arc::downgrade(syncer) as _));
        match log.shared.options.durability {
            Durability::Sync if is_journaled => syncer.note_journaled(file, &self.segment, end),
            Durability::Sync => syncer.sync_group(&*file, &self.segment, end)?,
            Durability::Async => syncer.defer(file, &self.segment, self.end..end),
        }
        self.end = end;
        Ok(())
    }

    /// Removes what was written of a group that did not fit. Its puts are reported as not stored, but recovery would keep its whole blocks.
    fn erase(&self, log: &LogState, syncer: &Arc<Syncer>, file: Arc<dyn DiskFile>, len: u64) -> Result<(), Failure> {
        let failed = |error| Failure::Uncertain(format!("write to {}: {error}", self.segment.path.display()));
        let written = file.len().map_err(failed)?.saturating_sub(self.end).min(len);
        if written == 0 {
            return Ok(());
        }
        // Zeros keep the space for a smaller group. A copy-on-write file system may have no room even for them.
        if write_all_at(&*file, &mut zeros(written).collect::<Vec<_>>(), self.end).is_err() {
            file.set_len(self.end).map_err(failed)?;
            self.segment.set_file_len(self.end);
        }
        match log.shared.options.durability {
            Durability::Sync => syncer.sync_group(&*file, &self.segment, self.end)?,
            Durability::Async => syncer.defer(file, &self.segment, self.end..self.end),
        }
        Ok(())
    }

    fn write_padded(&self, log: &LogState, file: &dyn DiskFile, group: &Group, padding: u64) -> io::Result<()> {
        let mut slices = group.slices(padding);
        let written = if log.shared.options.durability == Durability::Sync && group.len() > WRITEBACK_STEP {
            write_streaming(file, &slices, self.end, WRITEBACK_STEP)
        } else {
            write_all_at(file, &mut slices, self.end)
        };
        // A partial write grows the file too, and the next group must put zeros between itself and those bytes.
        let len = if written.is_ok() { self.end + group.len() + padding } else { file.len().unwrap_or(0) };
        self.segment.set_file_len(self.segment.file_len().max(len));
        written
    }

    /// How many zeros follow a group that ends at `end`. Syncing a new file length waits for the file system's journal, so small
    /// groups grow the file in larger steps, at most doubling it. `fallocate` does not help, because the first write to a reserved block
    /// still changes the extents. For large groups, zeros cost more disk bandwidth than they save, even when written in the background.
    fn padding(&self, log: &LogState, group: &Group, end: u64) -> u64 {
        if end < self.segment.file_len() || group.len() >= LARGE_GROUP {
            return self.page_rest(end);
        }
        let options = &log.shared.options;
        let most = if options.durability == Durability::Sync { SYNC_PREALLOCATION } else { ASYNC_PREALLOCATION };
        (end + end.min(most)).next_multiple_of(PAGE).min(options.segment_bytes).saturating_sub(end)
    }

    /// Filling the page hides stale bytes of a recycled file, and saves the kernel from reading the page first.
    fn page_rest(&self, end: u64) -> u64 {
        self.segment.file_len().saturating_sub(end).min(PAGE - end % PAGE)
    }
}
