//! A text file that says where a table was damaged. It keeps the loss reported once the damaged files are gone, until it is deleted.

use std::io;
use std::path::{Path, PathBuf};

use crate::disk::{Disk, read_file, write_file_atomically};

const HEADING: &str = "Damaged blocks were skipped. Delayed puts in them are lost, and cancellations in them may be undone.";
/// More lines would tell a reader nothing new.
const MAX_PLACES: usize = 100;
/// That many lines fit, even with the longest paths.
const MAX_BYTES: u64 = 1 << 20;

fn path(dir: &Path) -> PathBuf {
    dir.join("damage")
}

/// Durably adds files and offsets, ahead of the earlier ones.
pub(super) fn add(disk: &dyn Disk, dir: &Path, places: &[(PathBuf, u64)]) -> io::Result<()> {
    let earlier = read_file(disk, &path(dir), MAX_BYTES).unwrap_or_default();
    let mut lines = vec![HEADING.to_owned()];
    lines.extend(places.iter().map(|(file, offset)| format!("byte {offset} of {}", file.display())));
    lines.extend(String::from_utf8_lossy(&earlier).lines().skip(1).map(str::to_owned));
    lines.truncate(1 + MAX_PLACES);
    write_file_atomically(disk, &path(dir), (lines.join("\n") + "\n").as_bytes())
}

/// Continues the words "it is damaged", if there is a note.
pub(super) fn describe(disk: &dyn Disk, dir: &Path) -> Option<String> {
    let path = path(dir);
    let exists = disk.exists(&path).unwrap_or(false);
    exists.then(|| format!("in its delayed messages ({} says where; delete it to end this report)", path.display()))
}
