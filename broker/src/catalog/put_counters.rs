//! What became of the puts to a queue.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Only a put shows whether there is room, and producers retry more often than this.
const REJECTION_LASTS: Duration = Duration::from_secs(60);

/// Totals since the broker started.
#[derive(Debug, Default)]
pub struct PutCounters {
    pub messages: AtomicU64,
    pub bytes: AtomicU64,
    pub refused: AtomicU64,
    pub duplicates: AtomicU64,
    /// Puts without a partition whose messages have different keys.
    pub mixed_keys: AtomicU64,
    no_room: Mutex<Option<Rejection>>,
}

#[derive(Debug)]
struct Rejection {
    reason: String,
    at: Instant,
    progress: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    /// The messages that were acknowledged, plus the delayed ones that were released.
    pub(super) stored: u64,
    /// It rises when the size limit is altered.
    pub(super) record_version: i32,
}

impl PutCounters {
    pub fn has_acknowledged(&self) -> bool {
        self.messages.load(Relaxed) > 0
    }

    /// Records that a put found the queue or the disk full.
    pub(super) fn found_no_room(&self, reason: String, progress: Progress) {
        *self.no_room.lock() = Some(Rejection { reason, at: Instant::now(), progress });
    }

    pub(super) fn lack_of_room(&self, progress: Progress) -> Option<String> {
        let is_current = |last: &&Rejection| last.progress == progress && last.at.elapsed() < REJECTION_LASTS;
        self.no_room.lock().as_ref().filter(is_current).map(|last| last.reason.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lack_of_room_ends_with_progress_or_after_a_minute() {
        let puts = PutCounters::default();
        let progress = Progress { stored: 1, record_version: 1 };
        puts.found_no_room("full".to_owned(), progress);
        assert_eq!(puts.lack_of_room(progress).as_deref(), Some("full"));
        assert_eq!(puts.lack_of_room(Progress { stored: 2, ..progress }), None);
        tokio::time::advance(REJECTION_LASTS).await;
        assert_eq!(puts.lack_of_room(progress), None);
    }
}
