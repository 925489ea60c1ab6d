//! Retry pacing and the search for a failing message.
//!
//! When a call fails, its first message is retried alone. The others become suspects, which are resent in
//! calls of 1, 2, 4, ... messages, starting again from 1 after each failure. A healthy neighbour of one poison message is therefore
//! handled fewer than three times on average.
//!
//! Without partition ordering, an outage would make every suspect fail and retry on its own. So after a streak of failures of
//! different messages, resends are throttled until a call succeeds. New messages are never throttled.

use std::time::Duration;

use hqueue_metadata::SubscriptionOptions;
use hqueue_protocol::backoff::Backoff;
use tokio::time::Instant;

use super::event::{CallId, Failure};
use super::run::{History, MessageState, Run, Trouble, Wake};
use crate::subscription::outcome::MAX_OUTAGE_DELAY;

/// The length of the streak at which throttling starts.
const OUTAGE_STREAK: u32 = 32;
/// After this many unsuccessful calls in a row, messages are not tried oldest first, because the oldest ones may all be poison.
const SEARCH_AFTER: u32 = 2;

#[derive(Debug)]
pub struct RetryState {
    min: Duration,
    max: Duration,
    random: fastrand::Rng,
    suspect_batch: u32,
    /// Unsuccessful calls since the last success.
    misses: u32,
    /// Those of them that suggest an outage, not counting any during a throttle.
    streak: u32,
    throttle: Option<Throttle>,
    /// Picks the next message during a streak. It changes with every failure.
    choice: usize,
}

#[derive(Clone, Copy, Debug)]
struct Throttle {
    until: Instant,
    /// The throttled call that is in flight.
    call: Option<CallId>,
}

impl RetryState {
    pub fn new(options: &SubscriptionOptions, seed: u64) -> Self {
        let (min, max, random) = (options.retry_min, options.retry_max, fastrand::Rng::with_seed(seed));
        Self { min, max, random, suspect_batch: 1, misses: 0, streak: 0, throttle: None, choice: 0 }
    }

    pub fn reconfigure(&mut self, options: &SubscriptionOptions) {
        (self.min, self.max, self.throttle) = (options.retry_min, options.retry_max, None);
    }

    /// The backoff of a message with this many failed attempts.
    pub fn delay(&mut self, attempts: u32) -> Duration {
        Backoff::new(self.min, self.max).jittered(attempts, self.random.f64())
    }

    /// The backoff after this many failures that are the endpoint's.
    pub fn outage_delay(&mut self, failures: u32) -> Duration {
        Backoff::new(self.min, self.max.min(MAX_OUTAGE_DELAY)).jittered(failures, self.random.f64())
    }

    /// The earliest time at which a run may be sent, if it has to wait at all.
    pub fn not_before(&self, run: &Run) -> Option<Instant> {
        let own = if let MessageState::Backoff { until, .. } = run.state { Some(until) } else { None };
        own.max(self.throttle_of(run).map(|throttle| throttle.until))
    }

    /// Whether a run may be sent now. Throttled runs are sent one call at a time.
    pub fn is_due(&self, run: &Run, now: Instant) -> bool {
        run.is_waiting()
            && self.not_before(run).is_none_or(|at| at <= now)
            && self.throttle_of(run).is_none_or(|throttle| throttle.call.is_none())
    }

    /// Whether so many calls have failed in a row that the next run is chosen at random.
    pub const fn is_searching(&self) -> bool {
        self.throttle.is_some() || self.misses >= SEARCH_AFTER
    }

    /// Chooses a random one of the runs that are due, if possible one that has not failed.
    pub fn choose<'a>(&self, due: impl Iterator<Item = (usize, &'a Run)>) -> Option<(usize, &'a Run)> {
        let (tried, untried): (Vec<_>, Vec<_>) = due.partition(|(_, run)| run.is_isolated());
        let due = if untried.is_empty() { tried } else { untried };
        due.get(self.choice.checked_rem(due.len())?).copied()
    }

    /// The most messages in a call that starts with `head`.
    pub fn batch_limit(&self, head: &Run) -> u32 {
        match head.history {
            _ if head.is_isolated() => 1,
            History::Suspect => self.suspect_batch,
            History::Clean | History::Deferred => u32::MAX,
        }
    }

    pub fn on_call(&mut self, head: &Run, call: CallId) {
        if let Some(throttle) = self.throttle_of(head) {
            self.throttle = Some(Throttle { call: Some(call), ..throttle });
        }
    }

    pub fn end_call(&mut self, call: CallId) {
        if let Some(throttle) = &mut self.throttle {
            throttle.call.take_if(|own| *own == call);
        }
    }

    pub fn reset(&mut self) {
        (self.misses, self.streak, self.throttle) = (0, 0, None);
    }

    pub fn on_success(&mut self, history: History) {
        self.reset();
        if history == History::Suspect {
            self.suspect_batch = self.suspect_batch.saturating_mul(2);
        }
    }

    /// Records a busy reply, and returns the backoff.
    pub fn on_busy(&mut self, trouble: &mut Trouble, has_evidence: bool, now: Instant) -> MessageState {
        self.miss();
        trouble.deferrals = trouble.deferrals.saturating_add(1);
        note_evidence(trouble, has_evidence, now);
        self.extend_streak(now);
        // If only this message is deferred, waking it after every success would ignore the consumer's request.
        let wake = Wake { on_reroute: false, on_recovery: !has_evidence && trouble.deferrals > 1 };
        MessageState::Backoff { until: now + self.outage_delay(trouble.deferrals), wake }
    }

    /// Records a failure, and returns the backoff.
    pub fn on_failure(&mut self, trouble: &mut Trouble, failure: Failure, now: Instant) -> MessageState {
        trouble.suspicion.failures = trouble.suspicion.failures.saturating_add(1);
        trouble.attempts = trouble.attempts.saturating_add(failure.is_attempt.into());
        trouble.uncounted = if failure.is_attempt { 0 } else { trouble.uncounted.saturating_add(1) };
        trouble.deferrals = 0;
        self.miss();
        note_evidence(trouble, failure.has_evidence, now);
        let is_first = trouble.suspicion.failures == 1;
        self.isolate(trouble);
        if failure.is_outage {
            // The consumer fails at everything, so one message is resent per maximum backoff.
            let until = now + self.outage_delay(u32::MAX);
            self.suspect_batch = 1;
            self.throttle = Some(Throttle { until, call: None });
        } else if is_first || !(failure.is_attempt || failure.has_evidence) {
            self.extend_streak(now);
        }
        // Every failure lengthens the backoff, so that it does not depend on which of them have evidence.
        let delay = if trouble.attempts == trouble.suspicion.failures {
            Duration::ZERO
        } else {
            self.outage_delay(trouble.suspicion.failures)
        };
        if failure.is_attempt {
            return MessageState::Backoff { until: now + self.delay(trouble.attempts).max(delay), wake: Wake::default() };
        }
        let wake = Wake { on_reroute: true, on_recovery: !is_first && !failure.has_evidence };
        MessageState::Backoff { until: now + delay, wake }
    }

    /// Restarts the search at one message per call.
    pub const fn search_again(&mut self) {
        self.suspect_batch = 1;
    }

    /// Sends a message alone from now on, and restarts the search among the others at one message per call.
    pub const fn isolate(&mut self, trouble: &mut Trouble) {
        if !std::mem::replace(&mut trouble.is_isolated, true) {
            self.suspect_batch = 1;
        }
    }

    fn miss(&mut self) {
        (self.misses, self.choice) = (self.misses.saturating_add(1), self.random.usize(..));
    }

    /// The throttle doubles once per period, so that its length follows the duration of an outage and not the traffic during it.
    fn extend_streak(&mut self, now: Instant) {
        if self.throttle.is_some_and(|throttle| throttle.until > now) {
            return;
        }
        self.streak = self.streak.saturating_add(1);
        if let Some(excess) = self.streak.checked_sub(OUTAGE_STREAK) {
            let until = now + self.outage_delay(excess);
            self.throttle = Some(Throttle { until, call: None });
        }
    }

    /// A message whose last failure was an attempt, or whose handler chose the time, follows only its own backoff.
    fn throttle_of(&self, run: &Run) -> Option<Throttle> {
        let is_exempt = |trouble: &Trouble| trouble.is_postponed || (trouble.attempts > 0 && trouble.uncounted == 0);
        self.throttle.filter(|_| run.history != History::Clean && !run.trouble.as_deref().is_some_and(is_exempt))
    }
}

/// Each piece of evidence is used once.
fn note_evidence(trouble: &mut Trouble, has_evidence: bool, now: Instant) {
    trouble.is_postponed = false;
    if has_evidence || trouble.suspicion.since.is_none() {
        trouble.suspicion.since = Some(now);
    }
}
