//! Brings a data directory from the format versions 1 to 8 to the current one when the store opens.
//!
//! No segment or table is rewritten. Two facts move into empty files in the manifest, and then the version is raised:
//!
//! - Whether `queues/.journal/` must exist, which the even versions up to 8 say.
//! - Which queues are *unchecked*. In a directory without the fence line in `broker-name`, the first release may have truncated a queue
//!   and left its idempotency keys behind, and a stale key swallows a new put. Only a recovered log shows that, and a queue may be
//!   offline for long, so each queue is checked once, when it next opens.
//!
//! A crash before the last step leaves the old version, and the next start begins again. On a full disk, the store opens with the old
//! version and each sweep tries again. Until then it writes no compressed blocks, journal files or new delayed puts, because the old
//! version may say that there are none.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use parking_lot::Mutex;
use uuid::Uuid;

use super::manifest::{Manifest, Marker};
use crate::data_format::{self, BROKER_NAME_FILE, VERSION};
use crate::disk::{Disk, is_no_space, read_file};

/// The last line of `broker-name` in a directory on which the first release could no longer start.
const FENCE: &[u8] = b"\n\xff Keep this line: it stops releases that cannot read this directory.\n";
/// Far more than a name and the fence line.
const MAX_NAME_BYTES: u64 = 4096;

#[derive(Debug)]
pub(crate) struct Migration {
    disk: Arc<dyn Disk>,
    data: PathBuf,
    manifest: Arc<Manifest>,
    found_version: u32,
    is_finished: AtomicBool,
    /// Held while the version is raised, so that a queue is not marked again after its check.
    unchecked: Mutex<BTreeSet<Uuid>>,
}

impl Migration {
    /// Migrates the directory if it needs that and the disk has space.
    pub(crate) fn start(disk: Arc<dyn Disk>, data: &Path, manifest: Arc<Manifest>) -> io::Result<Self> {
        let found_version = data_format::check(&*disk, data)?;
        let is_unfenced = found_version < VERSION && lacks_fence(&*disk, data)?;
        let mut unchecked = BTreeSet::new();
        for ((uid, _), _) in manifest.entries() {
            if is_unfenced || manifest.has(Marker::Unchecked(uid))? {
                unchecked.insert(uid);
            }
        }
        let unchecked = Mutex::new(unchecked);
        let migration =
            Self { disk, data: data.to_owned(), manifest, found_version, is_finished: AtomicBool::new(false), unchecked };
        match migration.finish() {
            Err(error) if is_no_space(&error) => tracing::warn!(
                path = %data.display(), %error, event = "format_upgrade_postponed",
                "the format version is raised once the disk has space"
            ),
            finished => finished?,
        }
        Ok(migration)
    }

    /// Whether the directory durably has the current version. Does no I/O.
    pub(crate) fn is_finished(&self) -> bool {
        self.is_finished.load(SeqCst)
    }

    /// Raises the version, unless that is done. Blocks.
    pub(crate) fn finish(&self) -> io::Result<()> {
        if self.is_finished() {
            return Ok(());
        }
        let unchecked = self.unchecked.lock();
        if self.found_version < VERSION && !self.is_finished() {
            // An interrupted migration may have left the marker, and 0.1.6 may have deleted the journal since.
            if version_has_journal(self.found_version) {
                self.manifest.mark(&[Marker::Journal])?;
            } else {
                self.manifest.unmark(Marker::Journal)?;
            }
            self.manifest.mark(&unchecked.iter().copied().map(Marker::Unchecked).collect::<Vec<_>>())?;
        }
        data_format::upgrade(&*self.disk, &self.data)?;
        self.is_finished.store(true, SeqCst);
        Ok(())
    }

    /// Runs `check` if the queue is unchecked. After a crash or an error, the next call runs it again.
    pub(crate) fn check_once(&self, uid: Uuid, check: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        if !self.unchecked.lock().contains(&uid) {
            return Ok(());
        }
        check()?;
        let mut unchecked = self.unchecked.lock();
        self.manifest.unmark(Marker::Unchecked(uid))?;
        unchecked.remove(&uid);
        Ok(())
    }
}

/// Whether `queues/.journal/` must exist, in a directory of any version.
pub(crate) fn expects_journal(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    match data_format::check(disk, data)? {
        VERSION => disk.exists(&Marker::Journal.path(data)),
        version => Ok(version_has_journal(version)),
    }
}

/// For the versions 1 to 8.
const fn version_has_journal(version: u32) -> bool {
    version.is_multiple_of(2)
}

/// A directory without a broker's name belongs to a store that ran without a broker.
fn lacks_fence(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    match read_file(disk, &data.join(BROKER_NAME_FILE), MAX_NAME_BYTES) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        name => Ok(!name?.ends_with(FENCE)),
    }
}
