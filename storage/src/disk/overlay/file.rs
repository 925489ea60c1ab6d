//! A file of an overlay: a real file, and the pages that differ from it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, IoSlice};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::disk::DiskFile;

const PAGE_BYTES: usize = 4096;
const PAGE: u64 = PAGE_BYTES as u64;

/// A new file of this size finds the disk full. Only a merge of runs writes more, and a table can be read without it.
pub(super) const MAX_NEW_BYTES: u64 = 32 << 20;

/// What the handles of a file share.
#[derive(Debug, Default)]
pub(super) struct Content {
    real: Option<PathBuf>,
    changes: RwLock<Changes>,
}

#[derive(Debug, Default)]
struct Changes {
    len: u64,
    /// How much of the real file has never been cut off. Zeros follow it.
    real_len: u64,
    /// By their offset in bytes.
    pages: BTreeMap<u64, Vec<u8>>,
}

impl Content {
    pub(super) fn over(real: PathBuf, len: u64) -> Arc<Self> {
        Arc::new(Self { real: Some(real), changes: RwLock::new(Changes { len, real_len: len, pages: BTreeMap::new() }) })
    }

    pub(super) fn open(self: &Arc<Self>) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Handle { real: self.real.as_ref().map(File::open).transpose()?, content: Arc::clone(self) }))
    }
}

#[derive(Debug)]
struct Handle {
    real: Option<File>,
    content: Arc<Content>,
}

impl Handle {
    /// Fills all of `buffer`, with zeros after the end of the file.
    fn fill(&self, changes: &Changes, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let end = offset.saturating_add(buffer.len() as u64);
        let (stored, rest) = buffer.split_at_mut(distance(offset, changes.real_len.min(end)));
        if let Some(real) = &self.real {
            real.read_exact_at(stored, offset)?;
        }
        rest.fill(0);
        for (&start, page) in changes.pages.range(offset - offset % PAGE..end) {
            copy_overlap(page, start, buffer, offset);
        }
        Ok(())
    }
}

impl DiskFile for Handle {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let changes = self.content.changes.read();
        self.fill(&changes, buffer, offset)?;
        Ok(buffer.len().min(distance(offset, changes.len)))
    }

    fn write_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        let Some(bytes) = slices.iter().find(|slice| !slice.is_empty()) else { return Ok(0) };
        let end = offset.saturating_add(bytes.len() as u64);
        if self.real.is_none() && end > MAX_NEW_BYTES {
            return Err(ErrorKind::StorageFull.into());
        }
        let mut changes = self.content.changes.write();
        let mut before = vec![0; PAGE_BYTES];
        for start in (offset - offset % PAGE..end).step_by(PAGE_BYTES) {
            self.fill(&changes, &mut before, start)?;
            let mut page = before.clone();
            copy_overlap(bytes, offset, &mut page, start);
            // Recovery mostly writes what is there already.
            if page != before {
                changes.pages.insert(start, page);
            }
        }
        changes.len = changes.len.max(end);
        Ok(bytes.len())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut changes = self.content.changes.write();
        changes.len = len;
        changes.real_len = changes.real_len.min(len);
        changes.pages.retain(|start, _| *start < len);
        if let Some((&start, page)) = changes.pages.iter_mut().next_back() {
            page.truncate(distance(start, len));
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.content.changes.read().len)
    }
}

/// Zero if `to` is before `from`.
fn distance(from: u64, to: u64) -> usize {
    usize::try_from(to.saturating_sub(from)).unwrap_or(usize::MAX)
}

/// Copies the part of the file that both buffers cover.
fn copy_overlap(from: &[u8], from_offset: u64, to: &mut [u8], to_offset: u64) {
    let from = from.get(distance(from_offset, to_offset)..).unwrap_or_default();
    let to = to.get_mut(distance(to_offset, from_offset)..).unwrap_or_default();
    let len = from.len().min(to.len());
    to.split_at_mut(len).0.copy_from_slice(from.split_at(len).0);
}
