//! The format version of a data directory: a number in `<data>/format`. A directory without that file has version 1.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::backup::has_been_used;
use crate::disk::{Disk, read_file, write_file_atomically};

/// The version that a broker gives its directory when it starts. The versions 1 to 8 are migrated.
pub const VERSION: u32 = 9;

/// The file whose first line is the broker's name.
pub const BROKER_NAME_FILE: &str = "broker-name";

pub(crate) const FORMAT_FILE: &str = "format";
/// What the format file of a backup says until all other files are written.
pub(crate) const INCOMPLETE_BACKUP: &str = "incomplete backup";
/// Precedes the version in a backup that has a list of its files. It does not change the number.
pub(crate) const LISTED_BACKUP: &str = "0";
const MAX_FILE_BYTES: u64 = 4096;

/// Returns the version of a data directory.
///
/// # Errors
/// `InvalidData` if it is newer than this release reads, or is not a number.
pub fn check(disk: &dyn Disk, data: &Path) -> io::Result<u32> {
    let path = data.join(FORMAT_FILE);
    let bytes = match read_file(disk, &path, MAX_FILE_BYTES) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(1),
        bytes => bytes?,
    };
    let text = String::from_utf8_lossy(&bytes);
    match text.trim_start_matches('\u{feff}').trim().parse() {
        Ok(version @ 1..=VERSION) => Ok(version),
        Err(_) if text.trim() == INCOMPLETE_BACKUP => {
            Err(invalid("it is an incomplete backup, which was interrupted or is still being written".to_owned()))
        }
        Err(_) if text.is_empty() && !has_been_used(disk, data)? => {
            Err(invalid(format!("it is an incomplete backup: {} is empty", path.display())))
        }
        Ok(0) | Err(_) => Err(invalid(format!("{} must contain a format version, found {text:?}", path.display()))),
        Ok(version) => Err(unsupported(format_args!("data directory format version {version} (supported: 1 to {VERSION})"))),
    }
}

/// Whether the format file is that of a backup with a list of its files.
pub(crate) fn promises_list(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    Ok(read_file(disk, &data.join(FORMAT_FILE), MAX_FILE_BYTES)?.starts_with(LISTED_BACKUP.as_bytes()))
}

/// Durably raises a directory to [`VERSION`]. The caller holds the data lock. The local log calls this as the last step of its migration,
/// so call it only for a directory of another store.
///
/// # Errors
/// Those of [`check`] and of the disk.
pub fn upgrade(disk: &dyn Disk, data: &Path) -> io::Result<()> {
    if check(disk, data)? == VERSION {
        // An earlier attempt may have ended before this sync.
        return disk.sync_dir(data);
    }
    write_file_atomically(disk, &data.join(FORMAT_FILE), format!("{VERSION}\n").as_bytes())
}

/// An error about what is stored, as opposed to a failure of the disk.
pub(crate) fn invalid(reason: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason)
}

/// The error for data that another release wrote.
pub(crate) fn unsupported(what: impl Display) -> io::Error {
    invalid(format!("unsupported {what}. Nothing was changed: use the HQueue release that wrote it, or restore a backup"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SimulatedDisk;

    #[test]
    fn only_known_versions_pass() {
        let (disk, data) = (SimulatedDisk::new(), Path::new("/"));
        assert_eq!(check(&disk, data).unwrap(), 1);
        let check_text = |text: &str| {
            write_file_atomically(&disk, &data.join(FORMAT_FILE), text.as_bytes()).unwrap();
            check(&disk, data).map_err(|error| error.to_string())
        };
        assert_eq!(check_text("\u{feff}1\r\n"), Ok(1));
        assert_eq!(check_text("2\n"), Ok(2));
        assert_eq!(check_text("9\n"), Ok(9));
        assert!(check_text("10\n").unwrap_err().contains("version 10"));
        assert_eq!(check_text("03\n"), Ok(3));
        assert!(check_text("").unwrap_err().contains("incomplete backup"));
        write_file_atomically(&disk, &data.join("lock"), b"").unwrap();
        for text in ["", "0", "two"] {
            assert!(check_text(text).unwrap_err().contains("must contain"), "{text}");
        }
    }
}
