//! Repeats the writes that journal files record. Doing so again is harmless, because a segment's bytes never change once they are committed.

use std::collections::{HashMap, HashSet};
use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::name::FileName;
use super::record::{self, Destination};
use crate::data_format;
use crate::disk::{Disk, DiskFile, is_no_space, read_exact_at, write_all_at};
use crate::log::format::header::{FIXED_LEN, SegmentHeader};
use crate::log::layout::{folder, migration};

/// Decides whose records are repeated.
#[derive(Clone, Copy, Debug)]
pub(super) enum Scope<'a> {
    /// No queue is open.
    All,
    /// This queue is not being written. It has this name now, which for a copy can differ from that in the records.
    Queue(Uuid, &'a str),
}

/// What became of the records of a file.
#[derive(Debug, Default)]
pub(super) struct Redone {
    /// The queues whose segment is not there, and has no successor, with their names.
    pub(super) missing: HashMap<Uuid, String>,
    pub(super) failed: HashMap<Uuid, io::Error>,
}

/// Writes and syncs the records of a file. It fails only if the file itself cannot be read.
pub(super) fn redo(disk: &dyn Disk, data: &Path, name: FileName, scope: Scope<'_>) -> io::Result<Redone> {
    let mut redone = Redone::default();
    let mut targets: HashMap<(Uuid, u64, i64), Option<PathBuf>> = HashMap::new();
    read(disk, data, name, &mut |to, bytes| {
        let to = match scope {
            Scope::All => to,
            Scope::Queue(uid, name) if uid == to.uid => Destination { name, ..to },
            Scope::Queue(..) => return,
        };
        if redone.failed.contains_key(&to.uid) {
            return;
        }
        let target = targets.entry((to.uid, to.at.epoch, to.created_ms)).or_insert_with(|| redone.find_target(disk, data, to));
        if let Some(Err(error)) = target.as_ref().map(|path| write(&*disk.open(path)?, bytes, to.at.offset)) {
            redone.failed.insert(to.uid, error);
        }
    })?;
    for ((uid, ..), path) in targets {
        if let Some(Err(error)) = path.map(|path| disk.open(&path)?.sync_data()) {
            redone.failed.entry(uid).or_insert(error);
        }
    }
    Ok(redone)
}

/// Fails if the journal's directory is gone although the data directory needs it, as after a copy that skips hidden files.
pub(super) fn check_present(disk: &dyn Disk, data: &Path) -> io::Result<()> {
    let dir = folder::journal_dir(data);
    if migration::expects_journal(disk, data)? && !disk.exists(&dir)? {
        return Err(data_format::invalid(format!(
            "the journal {} is missing. Mount its volume or restore it (copy elsewhere, then rename into place), or create an \
             empty directory of that name to give up the last puts before the crash",
            dir.display()
        )));
    }
    Ok(())
}

/// The queues that have records in a file.
pub(super) fn queues(disk: &dyn Disk, data: &Path, name: FileName) -> io::Result<HashSet<Uuid>> {
    let mut queues = HashSet::new();
    read(disk, data, name, &mut |to, _| queues.extend([to.uid]))?;
    Ok(queues)
}

/// For each segment that lacks bytes of the journal, the offset of the first record that differs. Writes nothing.
pub(crate) fn incomplete_segments(disk: &dyn Disk, data: &Path) -> io::Result<HashMap<PathBuf, u64>> {
    check_present(disk, data)?;
    let mut incomplete = HashMap::new();
    for name in FileName::list(disk, data)? {
        read(disk, data, name, &mut |to, bytes| {
            let path = segment_path(data, to);
            let differs = |file: &dyn DiskFile| is_segment(file, to).unwrap_or(false) && !has(file, bytes, to.at.offset);
            if disk.open_read_only(&path).is_ok_and(|file| differs(&*file)) && !has_successor(disk, data, to) {
                let first = incomplete.entry(path).or_insert(u64::MAX);
                *first = to.at.offset.min(*first);
            }
        })?;
    }
    Ok(incomplete)
}

impl Redone {
    fn find_target(&mut self, disk: &dyn Disk, data: &Path, to: Destination<'_>) -> Option<PathBuf> {
        let path = segment_path(data, to);
        match disk.open_read_only(&path).and_then(|file| is_segment(&*file, to)) {
            // A segment is synced before its successor is created. Writing to it could hide that it has been cut short since.
            Ok(true) => return (!has_successor(disk, data, to)).then_some(path),
            Err(error) if error.kind() != ErrorKind::NotFound => drop(self.failed.insert(to.uid, error)),
            _ => {
                let contents = path.parent().and_then(|dir| folder::contents(disk, dir).ok().flatten()).unwrap_or_default();
                if !contents.segments.iter().any(|(epoch, uid)| *epoch > to.at.epoch && *uid == Some(to.uid)) {
                    self.missing.insert(to.uid, to.name.to_owned());
                }
            }
        }
        None
    }
}

fn read(disk: &dyn Disk, data: &Path, name: FileName, visit: &mut dyn FnMut(Destination<'_>, &[u8])) -> io::Result<()> {
    let path = name.path(data);
    let read = disk.open_read_only(&path).and_then(|file| {
        record::read_all(&*file, name.tag, &mut |to, bytes| {
            if folder::is_queue_name(to.name) {
                visit(to, bytes);
            }
        })
    });
    read.map_err(|error| {
        let advice = "Repair the disk, or replace the file with a copy of its readable parts (ddrescue)";
        io::Error::new(error.kind(), format!("cannot read the journal {}: {error}. {advice}", path.display()))
    })
}

fn segment_path(data: &Path, to: Destination<'_>) -> PathBuf {
    folder::segment_path(&folder::queues_dir(data).join(to.name), to.at.epoch)
}

/// The name may belong to another queue by now, or the file to a later segment.
fn is_segment(file: &dyn DiskFile, to: Destination<'_>) -> io::Result<bool> {
    Ok(header(file)?.is_some_and(|header| (header.uid, header.epoch, header.created_ms) == (to.uid, to.at.epoch, to.created_ms)))
}

fn has_successor(disk: &dyn Disk, data: &Path, mut to: Destination<'_>) -> bool {
    to.at.epoch = to.at.epoch.saturating_add(1);
    let header = disk.open_read_only(&segment_path(data, to)).and_then(|file| header(&*file));
    header.is_ok_and(|header| header.is_some_and(|header| (header.uid, header.epoch) == (to.uid, to.at.epoch)))
}

fn header(file: &dyn DiskFile) -> io::Result<Option<SegmentHeader>> {
    let mut bytes = [0; FIXED_LEN];
    match read_exact_at(file, &mut bytes, 0) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
        read => read.map(|()| SegmentHeader::decode(&bytes)),
    }
}

/// Writes even what seems to be there, because a failed sync may have marked those pages clean.
fn write(file: &dyn DiskFile, bytes: &[u8], offset: u64) -> io::Result<()> {
    match write_all_at(file, &mut [IoSlice::new(bytes)], offset) {
        Err(error) if is_no_space(&error) && has(file, bytes, offset) => Ok(()),
        written => written,
    }
}

fn has(file: &dyn DiskFile, bytes: &[u8], offset: u64) -> bool {
    let mut found = vec![0; bytes.len()];
    read_exact_at(file, &mut found, offset).is_ok() && found == bytes
}
