//! The list of a backup's files, `<data>/backup-list`. It is text:
//!
//! ```text
//! hqueue backup 1
//! skipped NAME                  for each queue that was left out
//! file CHECKSUM LENGTH PATH     for each other file of the backup
//! end CHECKSUM                  of the lines above
//! ```
//!
//! A checksum is a CRC32C in 8 hexadecimal digits, so the list's length is known before the files are read.

use std::io;
use std::path::{Component, Path};

use crate::data_format::{invalid, unsupported};

pub(super) const LIST_FILE: &str = "backup-list";
const MAGIC: &str = "hqueue backup ";
const VERSION: &str = "1";

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct FileList {
    pub(super) skipped_queues: Vec<String>,
    pub(super) files: Vec<ListedFile>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct ListedFile {
    /// Relative to the data directory.
    pub(super) path: String,
    pub(super) len: u64,
    pub(super) checksum: u32,
}

impl FileList {
    pub(super) fn encode(&self) -> String {
        let mut text = format!("{MAGIC}{VERSION}\n");
        text.extend(self.skipped_queues.iter().map(|name| format!("skipped {name}\n")));
        text.extend(self.files.iter().map(|ListedFile { path, len, checksum }| format!("file {checksum:08x} {len} {path}\n")));
        let end = end_line(&text);
        text + &end
    }

    pub(super) fn decode(bytes: &[u8]) -> io::Result<Self> {
        let damaged = || invalid("the list of the backup's files is damaged or was edited".to_owned());
        let text = std::str::from_utf8(bytes).map_err(|_| damaged())?;
        let (body, end) = text.rfind("\nend ").and_then(|at| text.split_at_checked(at + 1)).ok_or_else(damaged)?;
        if end != end_line(body) {
            return Err(damaged());
        }
        let mut lines = body.lines();
        let mut list = Self::default();
        let version = lines.next().and_then(|line| line.strip_prefix(MAGIC)).ok_or_else(damaged)?;
        if version != VERSION {
            return Err(unsupported(format_args!("backup list version {version:?} (supported: {VERSION})")));
        }
        for line in lines {
            match line.split_once(' ') {
                Some(("skipped", name)) => list.skipped_queues.push(name.to_owned()),
                Some(("file", fields)) => list.files.push(ListedFile::decode(fields).ok_or_else(damaged)?),
                _ => return Err(damaged()),
            }
        }
        Ok(list)
    }
}

impl ListedFile {
    fn decode(fields: &str) -> Option<Self> {
        let mut fields = fields.splitn(3, ' ');
        let checksum = u32::from_str_radix(fields.next()?, 16).ok()?;
        let len = fields.next()?.parse().ok()?;
        let path = fields.next().filter(|path| is_inside(Path::new(path)))?;
        Some(Self { path: path.to_owned(), len, checksum })
    }
}

/// Whether a path stays in the directory that it is joined to.
pub(super) fn is_inside(path: &Path) -> bool {
    path.components().all(|component| matches!(component, Component::Normal(_)))
}

fn end_line(body: &str) -> String {
    format!("end {:08x}\n", crc32c::crc32c(body.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(path: &str) -> FileList {
        FileList {
            skipped_queues: vec!["q".to_owned()],
            files: vec![ListedFile { path: path.to_owned(), len: 12, checksum: 0xab }],
        }
    }

    #[test]
    fn every_change_and_cut_is_found() {
        let bytes = list("a b/c").encode().into_bytes();
        assert_eq!(FileList::decode(&bytes).unwrap(), list("a b/c"));
        for at in 0..bytes.len() {
            assert!(FileList::decode(&bytes[..at]).is_err(), "cut at {at}");
            for bit in 0..8 {
                let mut changed = bytes.clone();
                changed[at] ^= 1 << bit;
                assert!(FileList::decode(&changed).is_err(), "bit {bit} of byte {at}");
            }
        }
    }

    #[test]
    fn other_versions_and_directories_are_refused() {
        let newer = format!("{MAGIC}2\n{}", end_line(&format!("{MAGIC}2\n")));
        assert!(FileList::decode(newer.as_bytes()).unwrap_err().to_string().contains("unsupported"));
        for path in ["../other", "/other"] {
            assert!(FileList::decode(list(path).encode().as_bytes()).is_err(), "{path}");
        }
    }
}
