//! Retry pacing and the search for a failing message.
//!
//! When a call fails, its first message is charged an attempt and is retried alone. The others become suspects, which are resent in
//! calls of 1, 2, 4, ... messages, starting again from 1 after each failure. A healthy neighbour of one poison message is therefore
//! handled fewer than three times on average.
//!
//! Without partition ordering, an outage would make every suspect fail and retry on its own. So after a streak of failures of
//! different messages, resends are throttled until a call succeeds. New messages are never throttled.

use std::time::Duration;

use hqueue_metadata::SubscriptionOptions;
use tokio::time::Instant;

use super::pending::{History, MessageState, Run};
use crate::backoff;

/// The length of the streak at which throttling starts.
const OUTAGE_STREAK: u32 = 32;

#[derive(Debug)]
pub struct RetryState {
    min: Duration,
    max: Duration,
    random: fastrand::Rng,
    suspect_batch: u32,
    busy_replies: u32,
    streak: u32,
    throttle: Option<Throttle>,
}

#[derive(Clone, Copy, Debug)]
struct Throttle {
    until: Instant,
    /// Also applies to messages that have their own backoff.
    includes_retries: bool,
    /// Chooses the next message to try, so that a healthy one is eventually found.
    choice: usize,
}

impl RetryState {
    pub fn new(options: &SubscriptionOptions, seed: u64) -> Self {
        let (min, max, random) = (options.retry_min, options.retry_max, fastrand::Rng::with_seed(seed));
        Self { min, max, random, suspect_batch: 1, busy_replies: 0, streak: 0, throttle: None }
    }

    pub fn reconfigure(&mut self, options: &SubscriptionOptions) {
        (self.min, self.max, self.throttle) = (options.retry_min, options.retry_max, None);
    }

    /// The backoff of a message with this many failed attempts.
    pub fn delay(&mut self, attempts: u32) -> Duration {
        backoff::delay(self.min, self.max, attempts.max(self.busy_replies), self.random.f64())
    }

    /// The earliest time at which a run may be sent, if it has to wait at all.
    pub fn not_before(&self, run: &Run) -> Option<Instant> {
        let own = if let MessageState::Backoff { until, .. } = run.state { Some(until) } else { None };
        own.max(self.throttle_of(run).map(|throttle| throttle.until))
    }

    /// Whether a run may be sent now. Throttled runs are only sent while no other call is in flight.
    pub fn is_due(&self, run: &Run, calls: u32, now: Instant) -> bool {
        matches!(run.state, MessageState::Ready | MessageState::Backoff { .. })
            && self.not_before(run).is_none_or(|at| at <= now)
            && (calls == 0 || self.throttle_of(run).is_none())
    }

    /// Chooses the next of the runs that are due: the oldest, or a random one while throttled.
    pub fn choose<T: Copy>(&self, mut due: impl Iterator<Item = T>) -> Option<T> {
        let Some(throttle) = self.throttle else { return due.next() };
        let due: Vec<T> = due.collect();
        due.get(throttle.choice.checked_rem(due.len())?).copied()
    }

    /// The most messages in a call that starts with `head`.
    pub fn batch_limit(&self, head: &Run) -> u32 {
        match head.history {
            History::Suspect if head.attempts > 0 => 1,
            History::Suspect => self.suspect_batch,
            History::Clean | History::Deferred => u32::MAX,
        }
    }

    pub fn reset(&mut self) {
        (self.busy_replies, self.streak, self.throttle) = (0, 0, None);
    }

    pub fn on_success(&mut self, history: History) {
        self.reset();
        if history == History::Suspect {
            self.suspect_batch = self.suspect_batch.saturating_mul(2);
        }
    }

    /// Returns when to retry.
    pub fn on_busy(&mut self, now: Instant) -> Instant {
        self.busy_replies = self.busy_replies.saturating_add(1);
        self.extend_streak(now);
        now + self.delay(0)
    }

    /// Returns when to retry a message that has now failed `attempts` times.
    pub fn on_failure(&mut self, attempts: u32, now: Instant) -> Instant {
        self.busy_replies = 0;
        if attempts == 1 {
            self.suspect_batch = 1;
            self.extend_streak(now);
        }
        now + self.delay(attempts)
    }

    /// The consumer fails at everything, so one message is resent per maximum backoff. Returns when.
    pub fn on_outage(&mut self, now: Instant) -> Instant {
        let until = now + self.delay(u32::MAX);
        self.suspect_batch = 1;
        self.throttle = Some(Throttle { until, includes_retries: true, choice: self.random.usize(..) });
        until
    }

    fn extend_streak(&mut self, now: Instant) {
        self.streak = self.streak.saturating_add(1);
        if let Some(excess) = self.streak.checked_sub(OUTAGE_STREAK) {
            let until = now + backoff::delay(self.min, self.max, excess, self.random.f64());
            self.throttle = Some(Throttle { until, includes_retries: false, choice: self.random.usize(..) });
        }
    }

    fn throttle_of(&self, run: &Run) -> Option<Throttle> {
        self.throttle.filter(|throttle| run.history != History::Clean && (run.attempts == 0 || throttle.includes_retries))
    }
}
