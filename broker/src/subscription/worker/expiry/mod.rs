//! Ends the unfinished messages that have become too old, or that the store no longer has.
//!
//! The store deletes messages by the size limit or `truncate_queue`, and by the TTL unless a subscriber holds them. A worker that is
//! reading notices the gap. One that is paused, has no consumer or waits for a distant retry does not, so this folder looks for it. Each lost message
//! must be counted exactly once, also across restarts.
//!
//! For example, a job waits a day for its retry, in a queue with a TTL of an hour. After that hour, a timer makes `log_start` ask the
//! store where the log begins. `Event::Removed` ends the job, which counts as expired, and the next job of its key can run. With
//! `--give-up-after`, the job is held instead, and `give_up` makes it a dead letter at the time that `age_limit` calculates.
//!
//! `losses` counts the messages that were never read, and `truncation` follows `truncate_queue`. A task's policy can skip a job
//! that is too old, or that a later occurrence of its schedule replaces. `stale` reports those that were skipped while they were failing.

pub mod age_limit;
pub mod give_up;
pub mod log_start;
pub mod losses;
pub mod stale;
pub mod truncation;

use tokio::time::Instant;

/// When a worker next looks for messages that are older than `--give-up-after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GiveUpCheck {
    /// It has to be calculated from the options.
    Unknown,
    /// Not before the watchdog's next visit.
    Distant,
    At(Instant),
    Running,
}

#[derive(Debug)]
pub struct Expiry {
    /// When the start of the log was last checked.
    checked: Instant,
    /// When unread messages were first found missing, and how many expired ones had been counted by then.
    waiting_loss: Option<(Instant, u64)>,
    give_up: GiveUpCheck,
    /// The running number at which the partition was last reported to be truncated, or 0.
    truncated_at: u64,
}

impl Expiry {
    pub const fn new(now: Instant) -> Self {
        Self { checked: now, waiting_loss: None, give_up: GiveUpCheck::Unknown, truncated_at: 0 }
    }

    pub fn can_rest(&self) -> bool {
        self.give_up != GiveUpCheck::Running
    }

    /// Follows a change of the options, the TTL, the position or the clock.
    pub fn review_give_up(&mut self) {
        if self.give_up != GiveUpCheck::Running {
            self.give_up = GiveUpCheck::Unknown;
        }
    }
}
