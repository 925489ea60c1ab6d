//! Compares a backup with its list of files.
//!
//! The list describes the directory only until a broker runs on it. This release then deletes the list, but earlier ones leave it there.
//! Every release creates files that no backup has, so a list that is next to one of them is ignored.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::list::{FileList, LIST_FILE, ListedFile};
use crate::data_format::{FORMAT_FILE, invalid};
use crate::disk::{Disk, read_exact_at, read_file};

const LEFT_BY_A_BROKER: [&str; 2] = ["lock", "checkpoint"];
/// Enough for a few million files.
const MAX_LIST_BYTES: u64 = 256 << 20;
const READ_BYTES: usize = 1 << 20;

/// A file, and what is wrong with it.
pub(crate) type Mismatch = (PathBuf, String);

/// A backup with a list, on which no broker has run.
#[derive(Debug)]
pub(crate) struct Listed<'a> {
    disk: &'a dyn Disk,
    data: &'a Path,
    list: FileList,
}

impl<'a> Listed<'a> {
    /// Returns `None` for any other directory.
    pub(crate) fn read(disk: &'a dyn Disk, data: &'a Path) -> io::Result<Option<Self>> {
        let path = list_path(data);
        if !disk.exists(&path)? || has_been_used(disk, data)? {
            return Ok(None);
        }
        Ok(Some(Self { disk, data, list: FileList::decode(&read_file(disk, &path, MAX_LIST_BYTES)?)? }))
    }

    pub(crate) fn skipped_queues(&self) -> &[String] {
        &self.list.skipped_queues
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.list.files.iter().fold(0, |sum, file| sum.saturating_add(file.len))
    }

    /// Checks every length, and the checksums of the files that `is_read` selects. `progress` receives the size of each read.
    pub(crate) fn mismatches(&self, is_read: fn(&Path) -> bool, progress: &mut dyn FnMut(u64)) -> Vec<Mismatch> {
        let compare = |listed: &ListedFile| {
            let path = self.data.join(&listed.path);
            self.compare(&path, listed, is_read(&path), progress).err().map(|error| (path, error.to_string()))
        };
        self.list.files.iter().filter_map(compare).collect()
    }

    fn compare(&self, path: &Path, listed: &ListedFile, is_read: bool, progress: &mut dyn FnMut(u64)) -> io::Result<()> {
        let file = match self.disk.open_read_only(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(invalid("it is missing from the backup".to_owned())),
            file => file?,
        };
        let len = file.len()?;
        if len != listed.len {
            return Err(invalid(format!("it has {len} bytes, but was backed up with {}", listed.len)));
        }
        if !is_read {
            return Ok(());
        }
        let (mut buffer, mut checksum) = (Vec::new(), 0);
        for offset in (0..len).step_by(READ_BYTES) {
            buffer.resize((len - offset).min(READ_BYTES as u64) as usize, 0);
            read_exact_at(&*file, &mut buffer, offset)?;
            checksum = crc32c::crc32c_append(checksum, &buffer);
            progress(buffer.len() as u64);
        }
        if checksum == listed.checksum { Ok(()) } else { Err(invalid("it has changed since it was backed up".to_owned())) }
    }
}

/// Whether this is a backup, of any release, on which no broker has run. Such a directory has no interrupted write.
pub fn is_unused(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    Ok(disk.exists(&data.join(FORMAT_FILE))? && !has_been_used(disk, data)?)
}

/// Fails if the directory is a backup that differs from its list. Call it before anything is written there, including the lock.
///
/// Segments are not read, so that a start does not take as long as a copy. The log finds and reports damage in them.
pub fn check_before_start(disk: &dyn Disk, data: &Path) -> io::Result<()> {
    let is_read = |path: &Path| path.extension().is_none_or(|extension| extension != "segment");
    let mismatches = match Listed::read(disk, data) {
        Ok(listed) => listed.map(|listed| listed.mismatches(is_read, &mut |_| {})).unwrap_or_default(),
        Err(error) => vec![(list_path(data), error.to_string())],
    };
    let Some((path, reason)) = mismatches.first() else { return Ok(()) };
    Err(invalid(format!(
        "it is a damaged backup: {}: {reason}. Nothing was changed, and `hqueue verify` lists all problems. Restore it again or, to \
         start with what is left, delete {}",
        path.display(),
        list_path(data).display()
    )))
}

/// Deletes the list, if there is one, because a broker is about to change the directory.
pub fn discard_list(disk: &dyn Disk, data: &Path) -> io::Result<()> {
    let path = list_path(data);
    if disk.exists(&path)? { disk.remove_file(&path) } else { Ok(()) }
}

pub(crate) fn list_path(data: &Path) -> PathBuf {
    data.join(LIST_FILE)
}

fn has_been_used(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    LEFT_BY_A_BROKER.iter().try_fold(false, |is_used, name| Ok(is_used || disk.exists(&data.join(name))?))
}
