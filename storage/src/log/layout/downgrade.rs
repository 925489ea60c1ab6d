//! Keeps older releases away from data that they would mishandle. All changes to the format version of an open store go through it.
//!
//! It also protects idempotency keys and delayed messages from the first release, which has the same format version but ignores their files.
//! It would truncate a queue and leave them behind, and a stale key then swallows a new put.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::manifest::Expected;
use crate::data_format::{self, Content};
use crate::disk::Disk;

#[derive(Debug)]
pub(crate) struct DowngradeGuard {
    disk: Arc<dyn Disk>,
    data: PathBuf,
    /// The first release may have run before this start.
    was_open: bool,
    is_open: Mutex<bool>,
    /// The content that the version is known to allow. Held while the version changes.
    allowed: Mutex<Vec<Content>>,
}

impl DowngradeGuard {
    pub(crate) fn new(disk: Arc<dyn Disk>, data: &Path) -> io::Result<Self> {
        let was_open = data_format::admits_first_release(&*disk, data)?;
        Ok(Self { disk, data: data.to_owned(), was_open, is_open: Mutex::new(was_open), allowed: Mutex::default() })
    }

    /// Locks the first release out. Call it before storing what that release would mishandle.
    pub(crate) fn close(&self) -> io::Result<()> {
        let mut is_open = self.is_open.lock();
        if *is_open {
            data_format::fence(&*self.disk, &self.data)?;
            *is_open = false;
        }
        Ok(())
    }

    /// Like [`close`](Self::close), for data that is already stored. A queue has to open on a full disk, so a failure is left to the
    /// next write.
    pub(crate) fn close_if_possible(&self) {
        drop(self.close());
    }

    /// Raises the format version for good, before such content is written.
    pub(crate) fn allow(&self, content: Content) -> io::Result<()> {
        let mut allowed = self.allowed.lock();
        if !allowed.contains(&content) {
            self.close()?;
            data_format::set(&*self.disk, &self.data, content, true)?;
            allowed.push(content);
        }
        Ok(())
    }

    /// Changes the format version, before the first journal file is created or after the last one is durably deleted.
    pub(crate) fn set_journal(&self, is_present: bool) -> io::Result<()> {
        let _version = self.allowed.lock();
        data_format::set(&*self.disk, &self.data, Content::Journal, is_present)
    }

    /// Whether the first release may have truncated a log. It does not update the manifest, and a truncation removes every segment
    /// that the manifest knows. So does expiry, which cannot always be told apart.
    pub(crate) fn suspects_truncation(&self, expected: Option<Expected>, floor_epoch: u64) -> bool {
        self.was_open && expected.is_some_and(|expected| floor_epoch > expected.newest)
    }
}
