//! Keeps an offline queue closed while its files are being copied back. A retry would otherwise recover a half-copied log, and the
//! next write would make its end permanent.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::folder;
use super::shared::Shared;
use crate::data_format::invalid;
use crate::disk::Disk;

/// How long the files must stay unchanged.
const QUIET_MS: i64 = 2000;

#[derive(Debug, Default)]
pub(super) struct RestoreGuard {
    /// The directories whose contents were rejected.
    offline: Mutex<HashMap<PathBuf, Observed>>,
}

#[derive(Debug)]
struct Observed {
    /// The epoch and length of each segment.
    files: Vec<(u64, u64)>,
    /// By the monotonic clock.
    quiet_at_ms: i64,
}

impl RestoreGuard {
    /// Calls `open`, unless an earlier call rejected the contents of `dir` and they have just changed.
    pub(super) fn open<T>(&self, shared: &Shared, dir: &Path, open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let (files, now_ms) = (segment_lengths(&*shared.disk, dir), shared.clock.monotonic_ms());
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

/// Errors are left for recovery to report.
fn segment_lengths(disk: &dyn Disk, dir: &Path) -> Vec<(u64, u64)> {
    let len = |epoch| disk.open_read_only(&folder::segment_path(dir, epoch)).and_then(|file| file.len()).unwrap_or(0);
    folder::list(disk, dir).unwrap_or_default().epochs.into_iter().map(|epoch| (epoch, len(epoch))).collect()
}
