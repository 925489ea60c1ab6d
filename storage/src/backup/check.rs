//! Compares a backup with its list of files.
//!
//! The list describes the directory only until a broker runs on it, which deletes the list. A used directory may still have a stale one.
//! Every broker creates files that no backup has, so a list that is next to one of them is ignored.
//!
//! An interrupted copy of a backup can lack any files, including the list. The format file says whether there was a list, and every backup
//! has a format file, so a copy that has neither is incomplete too.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::list::{FileList, LIST_FILE, ListedFile};
use super::omitted::{self, omission};
use crate::data_format::{self, BROKER_NAME_FILE, FORMAT_FILE, invalid};
use crate::disk::{Disk, read_exact_at, read_file};
use crate::history;

const LOCK_FILE: &str = "lock";
const LEFT_BY_A_BROKER: [&str; 4] = [LOCK_FILE, "checkpoint", "index", "sessions"];
/// What a backup has apart from its list, its format file and its queues, which a broker refuses without their metadata.
const IN_A_BACKUP: [&str; 5] = [BROKER_NAME_FILE, "cluster", "attempts.jsonl", "manifest", "coordination/coordination.journal"];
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

    /// The files that stand for omitted records, each with its meaning.
    pub(crate) fn omissions(&self) -> impl Iterator<Item = (PathBuf, String)> {
        self.list.files.iter().filter_map(|file| omission(&file.path).map(|text| (self.data.join(&file.path), text)))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.list.files.iter().fold(0, |sum, file| sum.saturating_add(file.len))
    }

    /// Checks every length, and the checksums of the files that `is_read` selects. `progress` receives the size of each read.
    pub(crate) fn mismatches(&self, is_read: impl Fn(&Path) -> bool, progress: &mut dyn FnMut(u64)) -> Vec<Mismatch> {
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
        let mut buffer = Vec::new();
        let mut checksum = 0;
        for offset in (0..len).step_by(READ_BYTES) {
            buffer.resize((len - offset).min(READ_BYTES as u64) as usize, 0);
            read_exact_at(&*file, &mut buffer, offset)?;
            checksum = crc32c::crc32c_append(checksum, &buffer);
            progress(buffer.len() as u64);
        }
        if checksum == listed.checksum { Ok(()) } else { Err(invalid("it has changed since it was backed up".to_owned())) }
    }
}

/// Whether this is a backup, with or without a list, on which no broker has run. Such a directory has no interrupted write.
pub fn is_unused(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    Ok(disk.exists(&data.join(FORMAT_FILE))? && !has_been_used(disk, data)?)
}

/// The missing file that shows that a directory without a list is an incomplete copy of a backup, if it is one.
pub fn missing_from_copy(disk: &dyn Disk, data: &Path) -> io::Result<Option<(PathBuf, String)>> {
    if has_been_used(disk, data)? || disk.exists(&list_path(data))? {
        return Ok(None);
    }
    let format = data.join(FORMAT_FILE);
    let missing =
        if disk.exists(&format)? { data_format::promises_list(disk, data)?.then(|| list_path(data)) } else { Some(format) };
    Ok(missing.map(|path| (path, "it is missing, so this is an incomplete copy of a backup".to_owned())))
}

/// Fails if the directory is a backup that is incomplete or differs from its list. Call it before anything is written there, including the lock.
///
/// Segments are not read, so that a start does not take as long as a copy. The log finds and reports damage in them. History is
/// not checked at all, because a broker can do without it.
pub fn check_before_start(disk: &dyn Disk, data: &Path) -> io::Result<()> {
    let queues = data.join("queues");
    let is_history = |path: &Path| path.strip_prefix(&queues).is_ok_and(|rest| rest.iter().nth(1) == Some(history::DIR.as_ref()));
    let is_read = |path: &Path| !is_history(path) && path.extension().is_none_or(|extension| extension != "segment");
    let mut mismatches = match Listed::read(disk, data) {
        Ok(listed) => listed.map(|listed| listed.mismatches(is_read, &mut |_| {})).unwrap_or_default(),
        Err(error) => vec![(list_path(data), error.to_string())],
    };
    if has_any(disk, data, &IN_A_BACKUP)? || disk.exists(&data.join(FORMAT_FILE))? {
        mismatches.extend(missing_from_copy(disk, data)?);
    }
    let Some((path, reason)) = mismatches.iter().find(|(path, _)| !is_history(path)) else { return Ok(()) };
    Err(invalid(format!(
        "it is a damaged backup: {}: {reason}. Nothing was changed, and `hqueue verify` lists all problems. Restore it again or, to \
         start with what is left, create the empty file {}",
        path.display(),
        data.join(LOCK_FILE).display()
    )))
}

/// Deletes the files that describe a backup, if there are any, because a broker is about to change the directory.
pub fn discard_list(disk: &dyn Disk, data: &Path) -> io::Result<()> {
    let path = list_path(data);
    if disk.exists(&path)? {
        disk.remove_file(&path)?;
    }
    let omitted = data.join(omitted::DIR);
    if disk.exists(&omitted)? { disk.remove_dir_all(&omitted) } else { Ok(()) }
}

pub(crate) fn list_path(data: &Path) -> PathBuf {
    data.join(LIST_FILE)
}

pub(crate) fn has_been_used(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    has_any(disk, data, &LEFT_BY_A_BROKER)
}

fn has_any(disk: &dyn Disk, data: &Path, names: &[&str]) -> io::Result<bool> {
    names.iter().try_fold(false, |is_found, name| Ok(is_found || disk.exists(&data.join(name))?))
}
