//! Reads pinned files as one sequence.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::file::PinnedFile;
use super::list::{FileList, LIST_FILE, ListedFile};
use crate::data_format::{FORMAT_FILE, INCOMPLETE_BACKUP, LISTED_BACKUP, VERSION};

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
    /// Each file with its index in the list, if the list needs its checksum.
    files: VecDeque<(PinnedFile, Option<usize>)>,
    /// The position in the first file.
    offset: u64,
    /// Its checksums cover what has been read.
    list: FileList,
}

impl Snapshot {
    /// Adds the list of files and the format version. The list also names the queues that `files` leaves out.
    ///
    /// The version is always the current one: pinned queues are migrated, and need no journal.
    pub fn new(data: &Path, files: Vec<PinnedFile>, skipped_queues: Vec<String>) -> io::Result<Self> {
        let version = format!("{LISTED_BACKUP}{VERSION}\n");
        let mut list = FileList { skipped_queues, files: Vec::new() };
        for file in &files {
            list.files.push(ListedFile { path: relative(data, &file.path)?, len: file.len, checksum: 0 });
        }
        let checksum = crc32c::crc32c(version.as_bytes());
        list.files.push(ListedFile { path: FORMAT_FILE.to_owned(), len: version.len() as u64, checksum });
        let text = |name, text| (PinnedFile::with_text(data.join(name), text), None);
        let first = [text(FORMAT_FILE, format!("{INCOMPLETE_BACKUP}\n"))];
        let last = [text(LIST_FILE, list.encode()), text(FORMAT_FILE, version)];
        let files = first.into_iter().chain(files.into_iter().zip((0..).map(Some))).chain(last).collect();
        Ok(Self { data: data.to_owned(), files, offset: 0, list })
    }

    #[must_use]
    pub fn files(&self) -> usize {
        self.files.len()
    }

    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|(file, _)| file.len).sum()
    }

    /// Returns the next part, or `None` at the end. Blocks.
    pub fn read(&mut self, max_bytes: usize) -> io::Result<Option<Part>> {
        let Some((file, index)) = self.files.front_mut() else { return Ok(None) };
        let path = relative(&self.data, &file.path)?;
        if path == LIST_FILE && self.offset == 0 {
            // The checksums are known now, and do not change the length.
            file.contents = Arc::new(self.list.encode());
        }
        let mut data = vec![0; (file.len - self.offset).min(max_bytes as u64) as usize];
        file.contents.read(&mut data, self.offset).map_err(|error| io::Error::new(error.kind(), format!("{path}: {error}")))?;
        if let Some(listed) = index.and_then(|index| self.list.files.get_mut(index)) {
            listed.checksum = crc32c::crc32c_append(listed.checksum, &data);
        }
        let part = Part { path, file_len: file.len, offset: self.offset, data };
        self.offset = part.end();
        if self.offset == part.file_len {
            self.files.pop_front();
            self.offset = 0;
        }
        Ok(Some(part))
    }
}

fn relative(data: &Path, path: &Path) -> io::Result<String> {
    Ok(path.strip_prefix(data).map_err(io::Error::other)?.to_string_lossy().into_owned())
}
