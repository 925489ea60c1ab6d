//! The times that a worker waits for. Only the earliest one has a timer.

use tokio::time::Instant;

/// When a worker next looks for messages that are older than `--give-up-after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GiveUpCheck {
    /// It has to be calculated from the options.
    Unknown,
    /// Not before the watchdog's next visit.
    Distant,
    At(Instant),
    Running,
}

#[derive(Debug)]
pub(super) struct Timers {
    pub(super) linger_until: Option<Instant>,
    /// Set by a store error.
    pub(super) suspended_until: Option<Instant>,
    pub(super) rate_limited_until: Option<Instant>,
    pub(super) expiry_checked: Instant,
    pub(super) expiry_stored: Option<Instant>,
    pub(super) give_up: GiveUpCheck,
    pub(super) created: Instant,
    /// When a running job was last released.
    pub(super) released: Option<Instant>,
    /// The deadline of the earliest running timer.
    pub(super) armed: Option<Instant>,
}

impl Timers {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            linger_until: None,
            suspended_until: None,
            rate_limited_until: None,
            expiry_checked: now,
            expiry_stored: None,
            give_up: GiveUpCheck::Unknown,
            created: now,
            released: None,
            armed: None,
        }
    }

    /// Follows a change of the options, the TTL, the position or the clock.
    pub(super) fn review_give_up(&mut self) {
        if self.give_up != GiveUpCheck::Running {
            self.give_up = GiveUpCheck::Unknown;
        }
    }

    /// Returns the earliest of its own deadlines and `others`, if the caller has to start a timer for it.
    pub(super) fn arm(&mut self, others: &[Option<Instant>], now: Instant) -> Option<Instant> {
        let own = [self.linger_until, self.suspended_until];
        let next = own.iter().chain(others).flatten().copied().filter(|at| *at > now).min()?;
        self.armed.is_none_or(|armed| next < armed).then(|| *self.armed.insert(next))
    }
}
