//! The files of a history, which consist of blocks. Numbers are big-endian.
//!
//! ```text
//! block    length of the body (4), CRC32C of the queue's uid, the file's id, the block's offset and the body (4), body
//! ```
//!
//! No file stays open between calls, because a store can have more of them than file descriptors.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

use bytes::{Buf, BufMut, Bytes};
use uuid::Uuid;

use crate::backup::{Contents, PinnedFile};
use crate::disk::{Disk, DiskFile, create_dir_durably, list_if_exists, read_exact_at};
use crate::history::DIR;
use crate::journal::MAX_BATCH_BYTES;

pub(super) const HEADER_BYTES: u64 = 8;

/// The directory of one queue's history.
#[derive(Debug)]
pub(super) struct HistoryDir {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) path: PathBuf,
    uid: Uuid,
}

impl HistoryDir {
    pub(super) fn new(disk: Arc<dyn Disk>, queue_dir: &Path, uid: Uuid) -> Arc<Self> {
        Arc::new(Self { disk, path: queue_dir.join(DIR), uid })
    }

    pub(super) fn queue_dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    pub(super) fn list(self: &Arc<Self>, extension: &str) -> io::Result<Vec<Arc<HistoryFile>>> {
        let names = list_if_exists(&*self.disk, &self.path)?;
        let ids = names.iter().filter_map(|name| u64::from_str_radix(name.strip_suffix(extension)?, 16).ok());
        Ok(ids.map(|id| self.file(id, extension)).collect())
    }

    /// Names a file that does not exist yet, and creates the directory for it.
    pub(super) fn new_file(self: &Arc<Self>, extension: &str) -> io::Result<Arc<HistoryFile>> {
        // A missing directory of the queue must stay missing, because the next start looks for that.
        if !self.disk.exists(&self.path)? && self.disk.exists(self.queue_dir())? {
            create_dir_durably(&*self.disk, &self.path)?;
        }
        Ok(self.file(Uuid::new_v4().as_u64_pair().1, extension))
    }

    fn file(self: &Arc<Self>, id: u64, extension: &str) -> Arc<HistoryFile> {
        Arc::new(HistoryFile {
            dir: Arc::clone(self),
            path: self.path.join(format!("{id:016x}{extension}")),
            id,
            is_retired: false.into(),
            is_reported: false.into(),
            damaged_at: OnceLock::new(),
        })
    }
}

#[derive(Debug)]
pub(super) struct HistoryFile {
    dir: Arc<HistoryDir>,
    pub(super) path: PathBuf,
    /// Random, so that a block or a cache entry never matches another file.
    pub(super) id: u64,
    is_retired: AtomicBool,
    is_reported: AtomicBool,
    damaged_at: OnceLock<u64>,
}

impl HistoryFile {
    /// Returns `None` if the file is missing, which counts as damage.
    pub(super) fn open(&self) -> io::Result<Option<Arc<dyn DiskFile>>> {
        match self.dir.disk.open_read_only(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.note_damage(0);
                Ok(None)
            }
            opened => opened.map(Some),
        }
    }

    pub(super) fn encode_block(&self, offset: u64, body: &[u8], out: &mut Vec<u8>) {
        out.put_u32(u32::try_from(body.len()).unwrap_or(u32::MAX));
        out.put_u32(self.checksum(offset, body));
        out.put_slice(body);
    }

    /// The body of a block, unless it is damaged or unreadable.
    pub(super) fn read_block(&self, open: &dyn DiskFile, place: &Range<u64>) -> Option<Bytes> {
        let len = place.end.checked_sub(place.start).filter(|len| *len <= MAX_BATCH_BYTES as u64)?;
        let mut block = vec![0; len as usize];
        read_exact_at(open, &mut block, place.start).ok()?;
        let mut block = Bytes::from(block);
        let body_len = block.try_get_u32().ok()?;
        let checksum = block.try_get_u32().ok()?;
        (body_len as usize == block.len() && checksum == self.checksum(place.start, &block)).then_some(block)
    }

    pub(super) fn note_damage(&self, offset: u64) {
        self.damaged_at.get_or_init(|| offset);
    }

    /// Describes the damage that reads have met, once.
    pub(super) fn take_damage(&self) -> Option<String> {
        let offset = self.damaged_at.get().filter(|_| !self.is_reported.swap(true, SeqCst))?;
        Some(format!("{} is missing or damaged at byte {offset}", self.path.display()))
    }

    /// Has the file deleted once no scan or backup holds it.
    pub(super) fn retire(&self) {
        self.is_retired.store(true, SeqCst);
    }

    pub(super) fn is_retired(&self) -> bool {
        self.is_retired.load(SeqCst)
    }

    /// Deletes the file now. A scan or a backup that holds it goes without its rows.
    pub(super) fn delete(&self) {
        self.retire();
        self.is_reported.store(true, SeqCst);
        if let Err(error) = self.dir.disk.remove_file(&self.path)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(path = %self.path.display(), %error, "an unused file is left until the next start");
        }
    }

    pub(super) fn pin(self: &Arc<Self>, len: u64) -> PinnedFile {
        PinnedFile { path: self.path.clone(), len, contents: Arc::clone(self) as _ }
    }

    fn checksum(&self, offset: u64, body: &[u8]) -> u32 {
        let (high, low) = self.dir.uid.as_u64_pair();
        let place = [high, low, self.id, offset].map(u64::to_be_bytes);
        crc32c::crc32c_append(crc32c::crc32c(place.as_flattened()), body)
    }
}

impl Drop for HistoryFile {
    fn drop(&mut self) {
        if self.is_retired() {
            self.delete();
        }
    }
}

impl Contents for HistoryFile {
    /// History never fails a backup. The copy has zeros in place of unreadable bytes, and its readers skip them as damage.
    fn read(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if self.dir.disk.open_read_only(&self.path).and_then(|open| read_exact_at(&*open, buffer, offset)).is_err() {
            self.note_damage(offset);
            buffer.fill(0);
        }
        Ok(())
    }
}
