//! Reads pinned files as one sequence.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

use super::file::PinnedFile;
use crate::data_format::{self, FORMAT_FILE, INCOMPLETE_BACKUP};
use crate::disk::Disk;

/// A piece of one file. An empty file has one empty part.
#[derive(Debug)]
pub struct Part {
    /// Relative to the data directory.
    pub path: String,
    pub file_len: u64,
    pub offset: u64,
    pub data: Vec<u8>,
}

impl Part {
    #[must_use]
    pub fn end(&self) -> u64 {
        self.offset.saturating_add(self.data.len() as u64)
    }
}

/// The files of a backup that have not been read yet. Each is released after its last part.
#[derive(Debug)]
pub struct Snapshot {
    data: PathBuf,
    files: VecDeque<PinnedFile>,
    /// The position in the first file.
    offset: u64,
}

impl Snapshot {
    /// Adds the format version. It is read after `files` were pinned, so it covers everything in them.
    pub fn new(disk: &dyn Disk, data: &Path, files: Vec<PinnedFile>) -> io::Result<Self> {
        let version = data_format::without_journal(disk, data)?.to_string();
        let format = |text: &str| PinnedFile::with_text(data.join(FORMAT_FILE), format!("{text}\n"));
        let files = [format(INCOMPLETE_BACKUP)].into_iter().chain(files).chain([format(&version)]).collect();
        Ok(Self { data: data.to_owned(), files, offset: 0 })
    }

    #[must_use]
    pub fn files(&self) -> usize {
        self.files.len()
    }

    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.len).sum()
    }

    /// Returns the next part, or `None` at the end. Blocks.
    pub fn read(&mut self, max_bytes: usize) -> io::Result<Option<Part>> {
        let Some(file) = self.files.front() else { return Ok(None) };
        let path = file.path.strip_prefix(&self.data).map_err(io::Error::other)?.to_string_lossy().into_owned();
        let mut data = vec![0; (file.len - self.offset).min(max_bytes as u64) as usize];
        file.contents.read(&mut data, self.offset).map_err(|error| io::Error::new(error.kind(), format!("{path}: {error}")))?;
        let part = Part { path, file_len: file.len, offset: self.offset, data };
        self.offset = part.end();
        if self.offset == part.file_len {
            self.files.pop_front();
            self.offset = 0;
        }
        Ok(Some(part))
    }
}
