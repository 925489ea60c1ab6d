//! The folder of a queue.
//!
//! ```text
//! <data>/queues/<name>/uid                       uid of the queue, as text
//! <data>/queues/<name>/<epoch, 16 hex digits>.segment
//! <data>/queues/<name>/<epoch, 16 hex digits>.spare    has been a segment, or is about to become one
//! <data>/queues/<name>/delayed/                  delayed messages
//! <data>/queues/<name>/waiting/                  the record of the messages that wait for subscribers
//! <data>/queues/<name>/history/                  what became of the messages
//! <data>/queues/<name>/<epoch, 16 hex digits>.receipts  the idempotency keys of a sealed segment
//! <data>/queues/.removed-<number>/               what is being removed
//! <data>/queues/.journal/                        recent writes whose segments are not synced yet
//! <data>/queues/.reserve                         space for freeing a full disk
//! ```

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use uuid::Uuid;

use super::table_kind::TableKind;
use crate::disk::{Disk, create_dir_durably, read_exact_at, read_file, write_file_atomically};
use crate::log::format::header::{FIXED_LEN, SegmentHeader};

pub(crate) const UID_FILE: &str = "uid";
const SEGMENT: &str = ".segment";
const SPARE: &str = ".spare";
const RECEIPTS: &str = ".receipts";
const REMOVED: &str = ".removed-";

/// What a folder of a queue has.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Epochs of segments, rising.
    pub(crate) epochs: Vec<u64>,
    pub(crate) spares: Vec<PathBuf>,
    /// Epochs of receipt files.
    pub(crate) receipts: Vec<u64>,
}

/// Which queues the files of a directory belong to.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    /// What the uid file says.
    pub(crate) label: Option<Uuid>,
    /// The epoch of each segment, in order, and the uid in its header if that is readable.
    pub(crate) segments: Vec<(u64, Option<Uuid>)>,
    /// The size of the segments.
    pub(crate) bytes: u64,
    has_delayed: bool,
}

impl Contents {
    /// Headers have a checksum, so they count before the uid file.
    pub(crate) fn owner(&self) -> Option<Uuid> {
        self.segments.iter().rev().find_map(|(_, uid)| *uid).or(self.label)
    }

    /// Whether it has no files that can hold messages.
    pub(crate) fn is_empty(&self) -> bool {
        self.segments.is_empty() && !self.has_delayed
    }

    pub(crate) fn has_files_of(&self, uid: Uuid) -> bool {
        self.label == Some(uid) || self.segments.iter().any(|(_, owner)| *owner == Some(uid))
    }
}

/// The folder of all queues.
pub(crate) fn queues_dir(data: &Path) -> PathBuf {
    data.join("queues")
}

/// It is among the queues because they can be on a volume of their own.
pub(crate) fn reserve_path(data: &Path) -> PathBuf {
    queues_dir(data).join(".reserve")
}

pub(crate) fn journal_dir(data: &Path) -> PathBuf {
    queues_dir(data).join(".journal")
}

pub(crate) fn segment_path(dir: &Path, epoch: u64) -> PathBuf {
    dir.join(segment_name(epoch))
}

pub(crate) fn segment_name(epoch: u64) -> String {
    format!("{epoch:016x}{SEGMENT}")
}

pub(crate) fn receipts_path(dir: &Path, epoch: u64) -> PathBuf {
    dir.join(format!("{epoch:016x}{RECEIPTS}"))
}

pub(crate) fn spare_path(dir: &Path, epoch: u64) -> PathBuf {
    dir.join(format!("{epoch:016x}{SPARE}"))
}

/// Can it be the name of a folder that is a queue's?
pub(crate) fn is_queue_name(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('.') && !name.contains(['/', '\0'])
}

/// Lists segments and spare files. Others are left alone.
pub(crate) fn list(disk: &dyn Disk, dir: &Path) -> io::Result<Listing> {
    let mut found = Listing::default();
    for entry in disk.list(dir)? {
        let Some(name) = entry.name.to_str() else { continue };
        if let Some(epoch) = epoch_of(name, SEGMENT) {
            found.epochs.push(epoch);
        } else if let Some(epoch) = epoch_of(name, RECEIPTS) {
            found.receipts.push(epoch);
        } else if epoch_of(name, SPARE).is_some() {
            found.spares.push(dir.join(name));
        }
    }
    found.epochs.sort_unstable();
    found.spares.sort_unstable();
    Ok(found)
}

fn epoch_of(name: &str, ending: &str) -> Option<u64> {
    let digits = name.strip_suffix(ending)?;
    let is_hex = digits.len() == 16 && digits.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b));
    is_hex.then(|| u64::from_str_radix(digits, 16).ok()).flatten()
}

/// Reads the uid file and the segment headers. `None` if the directory does not exist.
pub(crate) fn contents(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Contents>> {
    if !disk.exists(dir)? {
        return Ok(None);
    }
    let label = match read_file(disk, &dir.join(UID_FILE), 100) {
        Ok(text) => Uuid::try_parse_ascii(text.trim_ascii()).ok(),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::FileTooLarge) => None,
        Err(error) => return Err(error),
    };
    let mut contents = Contents { label, has_delayed: disk.exists(&TableKind::Delayed.dir(dir))?, ..Contents::default() };
    for epoch in list(disk, dir)?.epochs {
        let file = disk.open_read_only(&segment_path(dir, epoch))?;
        contents.bytes += file.len()?;
        let mut bytes = [0; FIXED_LEN];
        let header = read_exact_at(&*file, &mut bytes, 0).ok().and_then(|()| SegmentHeader::decode(&bytes));
        contents.segments.push((epoch, header.map(|header| header.uid)));
    }
    Ok(Some(contents))
}

/// Makes the folder of a queue, or says in it whose it is.
pub(crate) fn make(disk: &dyn Disk, dir: &Path, uid: Uuid) -> io::Result<()> {
    create_dir_durably(disk, dir)?;
    write_file_atomically(disk, &dir.join(UID_FILE), format!("{uid}\n").as_bytes())
}

/// Removes the folder of a queue: renamed durably first, so that no part of it comes back. What cannot be deleted then is deleted at
/// the next start.
pub(crate) fn remove(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    /// Concurrent removals must not choose the same name.
    static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

    let queues = dir.parent().unwrap_or(dir);
    let taken: Vec<_> = disk.list(queues)?.into_iter().map(|entry| entry.name).collect();
    let mut names = std::iter::repeat_with(|| format!("{REMOVED}{}", NEXT_NUMBER.fetch_add(1, Ordering::Relaxed)));
    let Some(free) = names.find(|name| !taken.iter().any(|other| other == OsStr::new(name))) else { return Ok(()) };
    let aside = queues.join(free);
    disk.rename(dir, &aside)?;
    disk.sync_dir(queues)?;
    delete_aside(disk, &aside);
    Ok(())
}

/// Removes a table's directory, if it exists. Needs no free space.
pub(crate) fn remove_table(disk: &dyn Disk, dir: &Path, kind: TableKind) -> io::Result<()> {
    let table = kind.dir(dir);
    if disk.exists(&table)? { remove(disk, &table) } else { Ok(()) }
}

/// Deletes what earlier removals have left.
pub(crate) fn delete_removed(disk: &dyn Disk, queues: &Path) -> io::Result<()> {
    for entry in disk.list(queues)? {
        if entry.name.to_str().is_some_and(|name| name.starts_with(REMOVED)) {
            delete_aside(disk, &queues.join(entry.name));
        }
    }
    Ok(())
}

fn delete_aside(disk: &dyn Disk, aside: &Path) {
    if let Err(error) = disk.remove_dir_all(aside) {
        tracing::warn!(path = %aside.display(), %error, "a removed queue's files are not deleted yet; the next start tries again");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{PowerCut, SimulatedDisk};

    const DIR: &str = "/data/queues/q";

    #[test]
    fn queues_can_be_removed_at_the_same_time() {
        let queues = tempfile::tempdir().unwrap();
        let disk = crate::disk::RealDisk;
        let dirs: Vec<_> = (0..16).map(|number| queues.path().join(format!("q{number}"))).collect();
        dirs.iter().for_each(|dir| make(&disk, dir, Uuid::nil()).unwrap());
        let start = std::sync::Barrier::new(dirs.len());
        std::thread::scope(|scope| {
            for dir in &dirs {
                scope.spawn(|| {
                    start.wait();
                    remove(&disk, dir).unwrap();
                });
            }
        });
        assert!(disk.list(queues.path()).unwrap().is_empty());
    }

    #[test]
    fn a_folder_tells_whose_it_is_after_every_power_cut() {
        for cut in 0..20 {
            let disk = SimulatedDisk::new();
            disk.cut_power_after(Some(cut));
            let made = make(&disk, Path::new(DIR), Uuid::from_u128(7)).is_ok();
            let after = disk.power_cut(PowerCut::Random(cut));
            let found = contents(&after, Path::new(DIR)).unwrap().and_then(|contents| contents.owner());
            assert!(found == Some(Uuid::from_u128(7)) || !made, "cut {cut}: {found:?}");
        }
    }

    #[test]
    fn a_removed_folder_never_comes_back() {
        for cut in 0..10 {
            let disk = SimulatedDisk::new();
            let dir = Path::new(DIR);
            make(&disk, dir, Uuid::from_u128(7)).unwrap();
            disk.cut_power_after(Some(cut));
            let removed = remove(&disk, dir).is_ok();
            let after = disk.power_cut(PowerCut::LoseUnsynced);
            assert_eq!(contents(&after, dir).unwrap().is_none(), removed, "cut {cut}");
            delete_removed(&after, dir.parent().unwrap()).unwrap();
            let left = after.list(dir.parent().unwrap()).unwrap().len();
            assert_eq!(left, usize::from(!removed), "cut {cut}");
        }
    }

    #[test]
    fn names_of_other_files_are_no_segments() {
        assert_eq!(epoch_of("00000000000000ff.segment", SEGMENT), Some(255));
        for other in ["ff.segment", "00000000000000FF.segment", "00000000000000ff.spare", "+0000000000000ff.segment", "uid"] {
            assert_eq!(epoch_of(other, SEGMENT), None, "{other}");
        }
        for name in ["", ".", "..", ".removed-1", "a/b"] {
            assert!(!is_queue_name(name), "{name:?}");
        }
    }
}
