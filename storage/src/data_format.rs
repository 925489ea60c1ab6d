//! The format version of a data directory: a number in `<data>/format`. A directory without that file has version 1.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::backup::has_been_used;
use crate::disk::{Disk, read_file, write_file_atomically};

/// The version of a directory that this release has closed, unless it has had compressed blocks or named puts.
pub const VERSION: u32 = 1;

/// The newest version that this release reads.
const MAX_VERSION: u32 = 8;

/// Content that an older release would mishandle. The version is 1 plus the values of what the directory has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    Journal = 1,
    CompressedBlocks = 2,
    NamedPuts = 4,
}

/// The file whose first line is the broker's name.
pub const BROKER_NAME_FILE: &str = "broker-name";

pub(crate) const FORMAT_FILE: &str = "format";
/// What the format file of a backup says until all other files are written.
pub(crate) const INCOMPLETE_BACKUP: &str = "incomplete backup";
/// Precedes the version in a backup that has a list of its files. Earlier releases read the same number with it.
pub(crate) const LISTED_BACKUP: &str = "0";
const MAX_FILE_BYTES: u64 = 4096;

/// The first release ignores the format file. It does read the broker's name before anything else, standalone or clustered, and
/// exits if that file is not UTF-8.
const FENCE: &[u8] = b"\n\xff Keep this line: it stops releases that cannot read this directory.\n";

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
        Ok(version @ 1..=MAX_VERSION) => Ok(version),
        Err(_) if text.trim() == INCOMPLETE_BACKUP => {
            Err(invalid("it is an incomplete backup, which was interrupted or is still being written".to_owned()))
        }
        Err(_) if text.is_empty() && !has_been_used(disk, data)? => {
            Err(invalid(format!("it is an incomplete backup: {} is empty", path.display())))
        }
        Ok(0) | Err(_) => Err(invalid(format!("{} must contain a format version, found {text:?}", path.display()))),
        Ok(version) => Err(unsupported(format_args!("data directory format version {version} (supported: 1 to {MAX_VERSION})"))),
    }
}

/// Whether the format file is that of a backup with a list of its files.
pub(crate) fn promises_list(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    Ok(read_file(disk, &data.join(FORMAT_FILE), MAX_FILE_BYTES)?.starts_with(LISTED_BACKUP.as_bytes()))
}

/// Raises a directory to `version`, after which no older release starts on it. The caller holds the data lock, and the broker has a
/// name. An interrupted upgrade is completed by calling this again.
///
/// # Errors
/// Those of [`check`] and of the disk.
pub fn upgrade(disk: &dyn Disk, data: &Path, version: u32) -> io::Result<()> {
    if check(disk, data)? >= version {
        return Ok(());
    }
    fence(disk, data)?;
    write_file_atomically(disk, &data.join(FORMAT_FILE), format!("{version}\n").as_bytes())
}

/// Whether the directory's version says that it may have this content.
pub(crate) fn has(disk: &dyn Disk, data: &Path, content: Content) -> io::Result<bool> {
    Ok((check(disk, data)? - 1) & content as u32 != 0)
}

/// The version of a copy that has no journal.
pub(crate) fn without_journal(disk: &dyn Disk, data: &Path) -> io::Result<u32> {
    Ok(((check(disk, data)? - 1) & !(Content::Journal as u32)) + 1)
}

/// Durably changes the version, before `content` is first stored or after the last of it is deleted. Calls must not overlap.
pub(crate) fn set(disk: &dyn Disk, data: &Path, content: Content, is_present: bool) -> io::Result<()> {
    let (old, path) = (check(disk, data)? - 1, data.join(FORMAT_FILE));
    match if is_present { old | content as u32 } else { old & !(content as u32) } {
        // An earlier attempt may have ended before this sync.
        new if new == old => disk.sync_dir(data),
        0 => disk.remove_file(&path).and_then(|()| disk.sync_dir(data)),
        new => write_file_atomically(disk, &path, format!("{}\n", new + 1).as_bytes()),
    }
}

/// Stops the first release from starting on a directory.
pub(crate) fn fence(disk: &dyn Disk, data: &Path) -> io::Result<()> {
    let path = data.join(BROKER_NAME_FILE);
    let name = read_file(disk, &path, MAX_FILE_BYTES)?;
    if name.ends_with(FENCE) { Ok(()) } else { write_file_atomically(disk, &path, &[&name, FENCE].concat()) }
}

/// Whether this is a broker's directory on which the first release can start.
pub(crate) fn admits_first_release(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    match read_file(disk, &data.join(BROKER_NAME_FILE), MAX_FILE_BYTES) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        name => Ok(!name?.ends_with(FENCE)),
    }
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
    use crate::disk::{PowerCut, SimulatedDisk};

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
        assert!(check_text("9\n").unwrap_err().contains("version 9"));
        assert_eq!(check_text("03\n"), Ok(3));
        assert!(check_text("").unwrap_err().contains("incomplete backup"));
        write_file_atomically(&disk, &data.join("lock"), b"").unwrap();
        for text in ["", "0", "two"] {
            assert!(check_text(text).unwrap_err().contains("must contain"), "{text}");
        }
    }

    #[test]
    fn each_kind_of_content_counts_independently() {
        let (disk, data) = (SimulatedDisk::new(), Path::new("/"));
        let (journal, blocks) = (Content::Journal, Content::CompressedBlocks);
        for (content, is_present, version) in [
            (journal, true, 2),
            (journal, false, 1),
            (blocks, true, 3),
            (journal, true, 4),
            (Content::NamedPuts, true, 8),
            (journal, false, 7),
        ] {
            set(&disk, data, content, is_present).unwrap();
            assert_eq!((check(&disk, data).unwrap(), has(&disk, data, content).unwrap()), (version, is_present));
        }
    }

    #[test]
    fn an_upgraded_directory_is_fenced_after_any_power_cut() {
        for cut in 0..16 {
            let (disk, data) = (SimulatedDisk::new(), Path::new("/"));
            write_file_atomically(&disk, &data.join(BROKER_NAME_FILE), b"one").unwrap();
            disk.cut_power_after(Some(cut));
            let finished = upgrade(&disk, data, MAX_VERSION + 1).is_ok();
            let disk = disk.power_cut(PowerCut::Random(cut));
            if check(&disk, data).is_ok() {
                assert!(!finished, "cut {cut}");
                upgrade(&disk, data, MAX_VERSION + 1).unwrap();
            }
            assert_eq!(read_file(&disk, &data.join(BROKER_NAME_FILE), 200).unwrap(), [b"one", FENCE].concat(), "cut {cut}");
        }
    }
}
