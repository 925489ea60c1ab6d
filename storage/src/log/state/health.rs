//! Tracks whether a log can be written.

use std::io::{self, ErrorKind, IoSlice};
use std::path::Path;
use std::sync::OnceLock;

use parking_lot::Mutex;

use crate::disk::{Disk, write_all_at};
use crate::store::StoreError;

/// Why a write failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The log is unchanged, and the next write may succeed.
    Rejected(StoreError),
    /// The contents of the disk are unknown until the log is recovered.
    Uncertain(String),
}

#[derive(Debug)]
pub(crate) struct Health {
    queue: String,
    /// Set by the first uncertain write. Recovery replaces the whole log, so it is never cleared.
    poison: OnceLock<String>,
    rejection: Mutex<Option<StoreError>>,
}

impl Health {
    pub(crate) fn new(queue: String) -> Self {
        Self { queue, poison: OnceLock::new(), rejection: Mutex::default() }
    }

    /// Fails if the log is poisoned.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        self.poison.get().map_or(Ok(()), |reason| Err(self.poisoned(reason.clone())))
    }

    pub(crate) fn is_poisoned(&self) -> bool {
        self.poison.get().is_some()
    }

    /// Records a failure and returns the error for the caller.
    pub(crate) fn record(&self, failure: Failure) -> StoreError {
        match failure {
            Failure::Rejected(error) => self.rejection.lock().insert(error).clone(),
            Failure::Uncertain(reason) => {
                tracing::error!(
                    queue = self.queue,
                    reason,
                    event = "log_write_failed",
                    "the log refuses writes until it is reopened"
                );
                self.poisoned(self.poison.get_or_init(|| reason).clone())
            }
        }
    }

    pub(crate) fn clear_rejection(&self) {
        *self.rejection.lock() = None;
    }

    pub(crate) fn failure(&self) -> Option<String> {
        self.poison.get().cloned().or_else(|| self.rejection.lock().as_ref().map(ToString::to_string))
    }

    fn poisoned(&self, reason: String) -> StoreError {
        StoreError::Poisoned { queue: self.queue.clone(), reason }
    }
}

/// Tests the disk by writing and syncing a scratch file in `dir`.
pub(crate) fn probe(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let path = dir.join("probe");
    let file = match disk.create(&path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => disk.open(&path)?,
        file => file?,
    };
    let written = write_all_at(&*file, &mut [IoSlice::new(&[1; 4096])], 0).and_then(|()| file.sync_data());
    written.and(disk.remove_file(&path))
}
