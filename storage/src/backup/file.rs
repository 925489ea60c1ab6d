//! A file as it was when a backup began.

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::{Disk, DiskFile, read_exact_at};
use crate::journal::Journal;

/// Bytes that do not change while this value exists.
pub(crate) trait Contents: Debug + Send + Sync {
    fn read(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

impl Contents for Arc<dyn DiskFile> {
    fn read(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        read_exact_at(&**self, buffer, offset)
    }
}

impl Contents for String {
    fn read(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        io::Read::read_exact(&mut self.as_bytes().get(offset as usize..).unwrap_or_default(), buffer)
    }
}

/// The first `len` bytes of a file in the data directory.
#[derive(Debug)]
pub struct PinnedFile {
    pub(crate) path: PathBuf,
    pub(crate) len: u64,
    pub(crate) contents: Arc<dyn Contents>,
}

impl PinnedFile {
    /// Pins a file that may be appended to, replaced or deleted, but is never overwritten.
    pub fn open(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let file = disk.open_read_only(path)?;
        Ok(Self { path: path.to_owned(), len: file.len()?, contents: Arc::new(file) })
    }

    /// Pins the complete records of a journal that is being written.
    pub fn journal(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let file = disk.open_read_only(path)?;
        let len = Journal::intact_len(&*file, path).map_err(io::Error::other)?;
        Ok(Self { path: path.to_owned(), len, contents: Arc::new(file) })
    }

    pub(crate) fn with_text(path: PathBuf, text: String) -> Self {
        Self { path, len: text.len() as u64, contents: Arc::new(text) }
    }
}
