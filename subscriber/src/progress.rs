//! How far the listeners have come in a push. Its stream reads this to take back the messages that have not started.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicUsize};

use tokio::sync::Notify;

use crate::partial::PartialResults;

/// Added to the count when no further message may start. It is above every count, so `fetch_max` then changes nothing.
const CLOSED: usize = 1 << (usize::BITS - 1);

#[derive(Debug, Default)]
pub(crate) struct Progress {
    started: AtomicUsize,
    skipped: AtomicUsize,
    reported: AtomicUsize,
    is_given_back: AtomicBool,
    /// The broker has cancelled a worker's job.
    pub(crate) cancelled: Notify,
    /// The trace of the failure that ended the push.
    pub(crate) trace: OnceLock<String>,
    /// Set if the broker wants results before the push ends.
    pub(crate) partial: OnceLock<PartialResults>,
}

impl Progress {
    /// The first `count` messages need no listener, and the indexes of [`begin`](Self::begin) leave them out.
    pub(crate) fn skip(&self, count: usize) {
        self.skipped.store(count, Relaxed);
    }

    /// Returns whether the message at `index` may start. Those before it must have been consumed.
    pub(crate) fn begin(&self, index: usize) -> bool {
        let count = self.skipped.load(Relaxed) + index + 1;
        self.started.fetch_max(count, SeqCst).checked_sub(CLOSED).is_none_or(|started| count <= started)
    }

    /// Whether the message at `index` has reached a listener.
    pub(crate) fn has_started(&self, index: usize) -> bool {
        self.skipped.load(Relaxed) + index < self.started()
    }

    /// The messages that have not started go back to the broker, and have not failed.
    pub(crate) fn give_back(&self) {
        self.is_given_back.store(true, Relaxed);
    }

    pub(crate) fn is_given_back(&self) -> bool {
        self.is_given_back.load(Relaxed)
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.started() > 0
    }

    /// How many messages have started or were skipped. All but the last of them have been consumed.
    pub(crate) fn started(&self) -> usize {
        self.started.load(SeqCst) & !CLOSED
    }

    /// Lets no further message start, and returns how many have.
    pub(crate) fn close(&self) -> usize {
        self.started.fetch_or(CLOSED, SeqCst) & !CLOSED
    }

    /// How many of the consumed messages an earlier result has acknowledged.
    pub(crate) fn reported(&self) -> usize {
        self.reported.load(Relaxed)
    }

    pub(crate) fn set_reported(&self, count: usize) {
        self.reported.store(count, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_running_message_reaches_further_listeners_after_a_close() {
        let progress = Progress::default();
        progress.skip(2);
        assert!(progress.begin(0) && progress.begin(1));
        assert_eq!(progress.close(), 4);
        assert!(progress.begin(1) && !progress.begin(2));
        assert_eq!(progress.close(), 4);
    }

    #[test]
    fn a_push_that_was_closed_while_it_waited_never_begins() {
        let progress = Progress::default();
        assert_eq!(progress.close(), 0);
        assert!(!progress.begin(0) && !progress.has_begun());
    }
}
