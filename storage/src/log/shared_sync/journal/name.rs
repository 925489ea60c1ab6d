//! The names of journal files: `<data>/queues/.journal/<tag>.<number>`, both in hexadecimal.

use std::io;
use std::path::{Path, PathBuf};

use crate::disk::{Disk, list_if_exists};
use crate::log::layout::folder::journal_dir;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileName {
    /// Random, and the same for all files of one run.
    pub(super) tag: u64,
    pub(super) number: u64,
}

impl FileName {
    pub(super) fn list(disk: &dyn Disk, data: &Path) -> io::Result<Vec<Self>> {
        Ok(list_if_exists(disk, &journal_dir(data))?.iter().filter_map(|name| Self::parse(name)).collect())
    }

    pub(super) fn path(self, data: &Path) -> PathBuf {
        journal_dir(data).join(self.text())
    }

    fn text(self) -> String {
        format!("{:016x}.{:x}", self.tag, self.number)
    }

    fn parse(text: &str) -> Option<Self> {
        let (tag, number) = text.split_once('.')?;
        let name = Self { tag: u64::from_str_radix(tag, 16).ok()?, number: u64::from_str_radix(number, 16).ok()? };
        (name.text() == text).then_some(name)
    }
}
