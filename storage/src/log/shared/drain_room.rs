//! The disk space that the delayed puts of all queues need in order to leave.
//!
//! A release or a cancellation first takes space, and only a later merge frees any. So puts that filled the disk would stay forever.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A pending byte may be in the log and in the output of a merge before its old run is deleted.
const COPIES: u64 = 2;
/// A full journal, the run that it becomes, and as much again for the log's preallocation and the index.
const SPARE_JOURNALS: u64 = 3;

#[derive(Debug, Default)]
pub(crate) struct DrainRoom {
    pending_bytes: Arc<AtomicU64>,
}

impl DrainRoom {
    pub(crate) fn share(&self) -> DrainShare {
        DrainShare { total: Arc::clone(&self.pending_bytes), bytes: 0 }
    }

    /// How many more bytes may become pending.
    pub(crate) fn left(&self, free_bytes: u64, journal_bytes: u64) -> u64 {
        let needed = COPIES * self.pending_bytes.load(Relaxed) + SPARE_JOURNALS * journal_bytes;
        free_bytes.saturating_sub(needed) / (1 + COPIES)
    }
}

/// The pending bytes of one table, which count until this is dropped.
#[derive(Debug)]
pub(crate) struct DrainShare {
    total: Arc<AtomicU64>,
    bytes: u64,
}

impl DrainShare {
    pub(crate) fn set(&mut self, bytes: u64) {
        self.total.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
        self.bytes = bytes;
    }
}

impl Drop for DrainShare {
    fn drop(&mut self) {
        self.set(0);
    }
}
