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
    no_room: Mutex<Option<Rejection>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LackOfRoom {
    pub reason: String,
    /// The put had a delay. Those have a limit of their own, so others may still be accepted.
    pub is_delayed: bool,
}

#[derive(Debug)]
struct Rejection {
    lack: LackOfRoom,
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
    pub(super) fn found_no_room(&self, lack: LackOfRoom, progress: Progress) {
        *self.no_room.lock() = Some(Rejection { lack, at: Instant::now(), progress });
    }

    pub(super) fn lack_of_room(&self, progress: Progress) -> Option<LackOfRoom> {
        let is_current = |last: &&Rejection| last.progress == progress && last.at.elapsed() < REJECTION_LASTS;
        self.no_room.lock().as_ref().filter(is_current).map(|last| last.lack.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lack_of_room_ends_with_progress_or_after_a_minute() {
        let puts = PutCounters::default();
        let progress = Progress { stored: 1, record_version: 1 };
        let lack = LackOfRoom { reason: "full".to_owned(), is_delayed: false };
        puts.found_no_room(lack.clone(), progress);
        assert_eq!(puts.lack_of_room(progress), Some(lack));
        assert_eq!(puts.lack_of_room(Progress { stored: 2, ..progress }), None);
        tokio::time::advance(REJECTION_LASTS).await;
        assert_eq!(puts.lack_of_room(progress), None);
    }
}
