//! Pins the files of a log for a backup.
//!
//! The committed part of a segment never changes, and its file is not recycled while the [`Segment`] is held. The sync journal is not
//! needed, because it only repeats what has been written to the segments.

use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use uuid::Uuid;

use super::format::header::{FIXED_LEN, SegmentHeader};
use super::layout::folder;
use super::layout::manifest::{self, Expected};
use super::layout::segment::Segment;
use super::state::LogState;
use crate::backup::{Contents, PinnedFile};
use crate::disk::{DiskFile, read_exact_at};

/// The segments of one queue that backups have yet to read.
#[derive(Debug, Default)]
pub(super) struct Pins(Mutex<Vec<Weak<PinnedSegment>>>);

#[derive(Debug)]
struct PinnedSegment {
    log: Arc<LogState>,
    segment: Arc<Segment>,
    /// Opened late, because a store can have more segments than file descriptors.
    file: OnceLock<Arc<dyn DiskFile>>,
}

/// What a backup needs in place of a queue that it leaves out, so that a restore takes that queue for offline and not for empty.
#[must_use]
pub fn pin_skipped_queue(data: &Path, name: &str, uid: Uuid) -> PinnedFile {
    let entry = ((uid, name.to_owned()), Expected::default());
    PinnedFile::with_text(data.join(manifest::DIR).join(manifest::file_name(&entry)), String::new())
}

impl Pins {
    /// No commit may be in progress.
    pub(super) fn pin(&self, log: &Arc<LogState>) -> io::Result<Vec<PinnedFile>> {
        let (data, name, uid) = (&log.shared.data, &log.spec.name, log.spec.uid);
        let mut files = vec![PinnedFile::with_text(log.dir.join(folder::UID_FILE), format!("{uid}\n"))];
        for epoch in folder::list(&*data.disk, &log.dir)?.receipts {
            files.push(PinnedFile::open(&*data.disk, &folder::receipts_path(&log.dir, epoch))?);
        }
        let mut expected = data.manifest.get(name, uid).unwrap_or_default();
        let mut pins = self.0.lock();
        pins.retain(|pin| pin.strong_count() > 0);
        for segment in log.segments.all() {
            // A segment that was given up is an empty file.
            let (path, len) = (segment.path.clone(), segment.end().min(segment.file_len()));
            expected = Expected { newest: segment.epoch, end: len, ..expected };
            let contents = Arc::new(PinnedSegment { log: Arc::clone(log), segment, file: OnceLock::new() });
            pins.push(Arc::downgrade(&contents));
            files.push(PinnedFile { path, len, contents });
        }
        files.push(PinnedFile::with_text(data.manifest.path(&((uid, name.clone()), expected)), String::new()));
        Ok(files)
    }

    /// Keeps the pinned segments readable after their directory is deleted. If that fails, so does the backup that reaches them.
    pub(super) fn open_all(&self) {
        self.0.lock().iter().filter_map(Weak::upgrade).for_each(|pin| drop(pin.open()));
    }
}

impl PinnedSegment {
    fn open(&self) -> io::Result<&Arc<dyn DiskFile>> {
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let file = self.log.shared.data.disk.open_read_only(&self.segment.path)?;
        Ok(self.file.get_or_init(|| file))
    }
}

impl Contents for PinnedSegment {
    fn read(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let (file, mut header) = (&**self.open()?, [0; FIXED_LEN]);
        read_exact_at(file, buffer, offset)?;
        // A failed sync can lose pages that only the journal has.
        self.log.health.check().map_err(io::Error::other)?;
        // A log that was opened again does not know this pin. Recycling a file rewrites its header first.
        let header = read_exact_at(file, &mut header, 0).ok().and_then(|()| SegmentHeader::decode(&header));
        if header.is_some_and(|header| (header.uid, header.epoch) != (self.log.spec.uid, self.segment.epoch)) {
            return Err(io::Error::other("the file now holds another segment"));
        }
        Ok(())
    }
}
