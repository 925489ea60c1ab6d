//! Remembers where a closed journal ended, so that a file that was cut short is not taken for one with a torn tail.
//!
//! `<journal>.end` has one line: the journal's epoch and its length, in decimal. A journal only grows within an epoch, so the line stays
//! true if the journal is appended to afterwards. It is not synced, because losing it only loses the check.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use super::JournalError;
use super::format::{FILE_HEADER_LEN, decode_file_header};
use super::recovery::Recovered;
use super::rewrite::remove_if_there;
use crate::data_format::invalid;
use crate::disk::{Disk, read_exact_at, read_file, write_all_at};

/// Two numbers of 20 digits fit.
const MAX_BYTES: u64 = 64;

pub(super) fn record(disk: &dyn Disk, journal: &Path, epoch: u64, end: u64) -> io::Result<()> {
    forget(disk, journal)?;
    write_all_at(&*disk.create(&path_of(journal))?, &mut [IoSlice::new(format!("{epoch} {end}\n").as_bytes())], 0)
}

pub(super) fn forget(disk: &dyn Disk, journal: &Path) -> io::Result<()> {
    remove_if_there(disk, &path_of(journal))
}

/// Fails if the torn tail begins before the recorded end. A cut between two blocks passes, because that is how damage is given up.
pub(super) fn check(disk: &dyn Disk, journal: &Path, found: &Recovered) -> Result<(), JournalError> {
    let Some(why) = found.torn else { return Ok(()) };
    match read(disk, journal) {
        Some((epoch, end)) if epoch == found.epoch && found.end < end => {
            let reason = format!("{why}, but the file had {end} intact bytes at the last stop");
            Err(JournalError::Damaged { path: journal.to_owned(), offset: found.end, reason })
        }
        _ => Ok(()),
    }
}

/// Fails if the file is shorter than at its last stop, even by whole blocks. Other faults are left to opening it.
pub(crate) fn check_length(disk: &dyn Disk, journal: &Path) -> io::Result<()> {
    let Some((epoch, end)) = read(disk, journal) else { return Ok(()) };
    if !disk.exists(journal)? {
        return Ok(());
    }
    let file = disk.open_read_only(journal)?;
    if (FILE_HEADER_LEN as u64..end).contains(&file.len()?) {
        let mut header = [0; FILE_HEADER_LEN];
        read_exact_at(&*file, &mut header, 0)?;
        if decode_file_header(&header) == Ok(epoch) {
            return Err(invalid(format!("{} is cut off, and should have {end} bytes", journal.display())));
        }
    }
    Ok(())
}

fn read(disk: &dyn Disk, journal: &Path) -> Option<(u64, u64)> {
    let text = String::from_utf8(read_file(disk, &path_of(journal), MAX_BYTES).ok()?).ok()?;
    let (epoch, end) = text.strip_suffix('\n')?.split_once(' ')?;
    epoch.parse().ok().zip(end.parse().ok())
}

fn path_of(journal: &Path) -> PathBuf {
    let mut name = journal.as_os_str().to_owned();
    name.push(".end");
    name.into()
}
