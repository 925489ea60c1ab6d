//! Keeps an offline queue closed while its files are being copied back. A retry would otherwise recover a half-copied log, and the
//! next write would make its end permanent.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;

use crate::data_format::invalid;
use crate::disk::{Disk, list_if_exists};
use crate::log::layout::folder;
use crate::log::shared::Shared;

/// How long the files must stay unchanged.
const QUIET_MS: i64 = 2000;

type Lengths = Vec<(PathBuf, u64)>;

#[derive(Debug, Default)]
pub(crate) struct RestoreGuard {
    /// The directories whose contents were rejected.
    offline: Mutex<HashMap<PathBuf, Observed>>,
    has_journal: AtomicBool,
}

#[derive(Debug)]
struct Observed {
    files: Lengths,
    /// By the monotonic clock.
    quiet_at_ms: i64,
}

impl RestoreGuard {
    /// Calls `open`, unless an earlier call rejected the contents of `dir` or of the journal and they have just changed.
    pub(crate) fn open<T>(&self, shared: &Shared, dir: &Path, open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let disk = &*shared.data.disk;
        self.guard(shared, dir, segment_lengths(disk, dir), || {
            if !self.has_journal.load(Relaxed) {
                let dir = folder::journal_dir(&shared.options.data);
                self.guard(shared, &dir, journal_lengths(disk, &dir), || shared.data.journal.check_present())?;
                self.has_journal.store(true, Relaxed);
            }
            open()
        })
    }

    fn guard<T>(&self, shared: &Shared, dir: &Path, files: Lengths, open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let now_ms = shared.clock.monotonic_ms();
        if let Some(observed) = self.offline.lock().get_mut(dir) {
            if observed.files != files {
                *observed = Observed { files: files.clone(), quiet_at_ms: now_ms + QUIET_MS };
            }
            if now_ms < observed.quiet_at_ms && !files.is_empty() {
                return Err(invalid("its files are being restored; the queue opens once they stop changing".to_owned()));
            }
        }
        let opened = open();
        match &opened {
            Ok(_) => drop(self.offline.lock().remove(dir)),
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                self.offline.lock().insert(dir.to_owned(), Observed { files, quiet_at_ms: now_ms });
            }
            Err(_) => {}
        }
        opened
    }
}

fn segment_lengths(disk: &dyn Disk, dir: &Path) -> Lengths {
    lengths(disk, folder::list(disk, dir).unwrap_or_default().epochs.into_iter().map(|epoch| folder::segment_path(dir, epoch)))
}

/// The directory counts too, because a copy begins with an empty one.
fn journal_lengths(disk: &dyn Disk, dir: &Path) -> Lengths {
    let mut files = lengths(disk, list_if_exists(disk, dir).unwrap_or_default().into_iter().map(|name| dir.join(name)));
    files.extend(disk.exists(dir).unwrap_or(false).then(|| (dir.to_owned(), 0)));
    files.sort_unstable();
    files
}

/// Errors are left for recovery to report.
fn lengths(disk: &dyn Disk, paths: impl Iterator<Item = PathBuf>) -> Lengths {
    paths.map(|path| (path.clone(), disk.open_read_only(&path).and_then(|file| file.len()).unwrap_or(0))).collect()
}
