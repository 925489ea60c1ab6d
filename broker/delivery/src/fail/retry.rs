//! Retry pacing and the search for a failing message.
//!
//! When a call fails, its first message is retried alone. The others become suspects, which are resent in
//! calls of 1, 2, 4, ... messages, starting again from 1 after each failure. A healthy neighbour of one poison message is therefore
//! handled fewer than three times on average. If such a call crashes the consumer, its messages are resent one by one.
//!
//! Without partition ordering, an outage would make every suspect fail and retry on its own. So after a streak of failures of
//! different messages, resends are throttled until a call succeeds. Only a new message can show that the consumer works, so those are
//! merely spaced out.

use std::time::Duration;

use hqueue_metadata::SubscriptionOptions;
use hqueue_protocol::backoff::Backoff;
use tokio::time::Instant;

use crate::call::{CallId, Failure, MAX_LOSSES, REPEATED_LOSSES};
use crate::ids::Ordinal;
use crate::lanes::{Cause, Class, Classes, History, Lane, Trouble, Wait, Wake};
use crate::tasks::TaskPolicy;

/// The longest wait for an endpoint to recover. `--retry-max` can be longer, which applies only to a message's own attempts.
pub const MAX_OUTAGE_DELAY: Duration = Duration::from_secs(3600);
/// The length of the streak at which throttling starts.
const OUTAGE_STREAK: u32 = 32;
/// After this many unsuccessful calls in a row, messages are not tried oldest first, because the oldest ones may all be poison.
const SEARCH_AFTER: u32 = 2;
/// New messages are spaced by a millisecond for each this many unsuccessful calls in a row. So 5,000 bad messages are passed in
/// seconds, while a consumer that is down for an hour gets about ten calls a second.
const MISSES_PER_MILLISECOND: u32 = 1000;
/// A message that is kept apart asks again after one to two times this long, which costs a read of the metadata store.
const APART_DELAY: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub struct RetryState {
    min: Duration,
    max: Duration,
    random: fastrand::Rng,
    suspect_batch: u32,
    /// This many suspects are sent one by one before `suspect_batch` grows again.
    singles: u64,
    /// The largest call while the consumer defers or rejects single messages, each of which makes it give back the rest of its call.
    declined_batch: u32,
    /// The end of the messages that a worker gave back, and their number. They may be slow, so they are spread over all connections.
    given_back: Option<(Ordinal, u32)>,
    /// Unsuccessful calls since the last success.
    misses: u32,
    /// Those of them that suggest an outage, not counting any during a throttle.
    streak: u32,
    throttle: Option<Throttle>,
    /// When the next new message may be sent.
    spaced_until: Option<Instant>,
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
    pub fn new(min: Duration, max: Duration, random: fastrand::Rng) -> Self {
        Self {
            min,
            max,
            random,
            suspect_batch: 1,
            singles: 0,
            declined_batch: u32::MAX,
            given_back: None,
            misses: 0,
            streak: 0,
            throttle: None,
            spaced_until: None,
            choice: 0,
        }
    }

    /// A state with the same options, which has seen no reply.
    pub fn fork(&mut self) -> Self {
        Self::new(self.min, self.max, self.random.fork())
    }

    pub const fn reconfigure(&mut self, options: &SubscriptionOptions) {
        self.min = options.retry_min;
        self.max = options.retry_max;
        self.throttle = None;
    }

    /// The backoff of a message with this many failed attempts.
    pub fn delay(&mut self, attempts: u32) -> Duration {
        Backoff::new(self.min, self.max).jittered(attempts, self.random.f64())
    }

    /// The backoff after this many failures that are the endpoint's.
    fn outage_delay(&mut self, failures: u32) -> Duration {
        Backoff::new(self.min, self.max.min(MAX_OUTAGE_DELAY)).jittered(failures, self.random.f64())
    }

    /// The classes that may be sent now. Throttled lanes are sent one call at a time.
    pub fn open_classes(&self, now: Instant) -> Classes {
        let mut open = Classes::of(Class::RETRY);
        if self.spaced_until.is_none_or(|until| until <= now) {
            open = open.or(Classes::CLEAN);
        }
        if self.throttle.is_none_or(|throttle| throttle.until <= now && throttle.call.is_none()) {
            open = open.or(Classes::THROTTLED);
        }
        open
    }

    /// Until when the throttle holds back the lanes of this class.
    pub fn throttled_until(&self, class: Class) -> Option<Instant> {
        Classes::THROTTLED.has(class).then_some(self.throttle?.until)
    }

    /// When one of these classes opens.
    pub fn deadline(&self, classes: Classes, now: Instant) -> Option<Instant> {
        let throttle = if classes.and(Classes::THROTTLED).is_empty() { None } else { self.throttle };
        throttle.map(|throttle| throttle.until).into_iter().chain(self.spaced_until).filter(|at| *at > now).min()
    }

    /// Which of a class's `count` lanes to send next. After several failures in a row, that is a random one.
    pub fn choose(&self, class: Class, count: impl FnOnce() -> usize) -> usize {
        let is_searching = Classes::THROTTLED.has(class) && (self.throttle.is_some() || self.misses >= SEARCH_AFTER);
        if is_searching { self.choice.checked_rem(count()).unwrap_or(0) } else { 0 }
    }

    /// The most messages in a call that this lane leads.
    pub fn batch_limit(&self, head: &Lane, connections: u32) -> u32 {
        if head.is_isolated() {
            return 1;
        }
        let limit = if head.history() == History::Suspect { self.suspect_batch } else { self.declined_batch };
        match self.given_back {
            Some((end, count)) if head.first() < end => limit.min(count.div_ceil(connections)),
            _ => limit,
        }
    }

    /// A worker has given back `count` messages, the last of which is just before `end`.
    pub fn on_given_back(&mut self, end: Ordinal, count: u32) {
        self.given_back = (count > 0).then_some((end, count));
    }

    pub fn on_call(&mut self, class: Class, call: CallId, now: Instant) {
        if Classes::THROTTLED.has(class)
            && let Some(throttle) = &mut self.throttle
        {
            throttle.call = Some(call);
        } else if class.is_clean() && self.misses >= MISSES_PER_MILLISECOND {
            self.spaced_until = Some(now + Duration::from_millis((self.misses / MISSES_PER_MILLISECOND).into()).min(self.max));
        }
    }

    pub fn end_call(&mut self, call: CallId) {
        if let Some(throttle) = &mut self.throttle {
            throttle.call.take_if(|own| *own == call);
        }
    }

    pub const fn reset(&mut self) {
        self.misses = 0;
        self.streak = 0;
        self.throttle = None;
        self.spaced_until = None;
    }

    pub fn on_success(&mut self, history: History) {
        self.reset();
        self.declined_batch = self.declined_batch.saturating_mul(2);
        if history != History::Suspect {
            return;
        }
        match self.singles.checked_sub(1) {
            Some(left) => self.singles = left,
            None => self.suspect_batch = self.suspect_batch.saturating_mul(2),
        }
    }

    /// Sends the next suspects one by one, because another failed batch would cost more than that.
    pub const fn send_singly(&mut self, messages: u64) {
        self.suspect_batch = 1;
        self.singles = messages;
    }

    /// The consumer has deferred or rejected the first of this many messages.
    pub fn on_declined(&mut self, messages: u64) {
        let messages = u32::try_from(messages).unwrap_or(u32::MAX);
        // A single decline is no reason for smaller calls.
        let is_repeated = self.declined_batch < messages.saturating_mul(2);
        self.declined_batch = if is_repeated { (messages / 2).max(1) } else { messages };
    }

    /// Records a busy reply, and returns the backoff.
    pub fn on_busy(&mut self, trouble: &mut Trouble, has_evidence: bool, now: Instant) -> Wait {
        self.miss();
        trouble.deferrals = trouble.deferrals.saturating_add(1);
        note_evidence(trouble, has_evidence, now);
        self.extend_streak(now);
        // If only this message is deferred, waking it after every success would ignore the consumer's request.
        let wake = Wake::default().with(Cause::NewEndpoint, true).with(Cause::Recovery, !has_evidence && trouble.deferrals > 1);
        Wait::new(now + self.outage_delay(trouble.deferrals), wake)
    }

    /// Records the loss of a worker. That is no sign of an outage, so it causes neither a backoff nor a throttle.
    pub fn on_loss(&mut self, trouble: &mut Trouble, now: Instant) {
        trouble.suspicion.losses = (trouble.suspicion.losses + 1).min(REPEATED_LOSSES);
        note_evidence(trouble, false, now);
        self.isolate(trouble);
    }

    /// The wait of a message that is kept apart. It is random, so that two of them do not keep asking at the same moment.
    pub fn apart_wait(&mut self, now: Instant) -> Wait {
        Wait::new(now + APART_DELAY.mul_f64(1.0 + self.random.f64()), Wake::default())
    }

    /// Records a failure, and returns the backoff.
    pub fn on_failure(&mut self, trouble: &mut Trouble, failure: Failure, task: &TaskPolicy, now: Instant) -> Wait {
        trouble.suspicion.failures = trouble.suspicion.failures.saturating_add(1);
        trouble.attempts = trouble.attempts.saturating_add(failure.is_attempt.into());
        trouble.uncounted = if failure.is_attempt { 0 } else { trouble.uncounted.saturating_add(1) };
        trouble.deferrals = 0;
        trouble.suspicion.losses = match failure {
            Failure { is_crash: true, is_attempt: false, .. } if trouble.suspicion.is_kept_apart() => MAX_LOSSES,
            Failure { is_crash: true, .. } => REPEATED_LOSSES,
            Failure { is_crash: false, .. } => trouble.suspicion.losses.min(REPEATED_LOSSES),
        };
        // A task with its own attempts is not spared in an outage, so its failures slow nothing down.
        let may_be_outage = task.attempts.is_none() || !failure.is_attempt;
        if may_be_outage {
            self.miss();
        }
        note_evidence(trouble, failure.has_evidence, now);
        let is_first = trouble.suspicion.failures == 1;
        self.isolate(trouble);
        if failure.is_outage {
            // The consumer fails at everything, so one message is resent per maximum backoff.
            let until = now + self.outage_delay(u32::MAX);
            self.suspect_batch = 1;
            self.throttle = Some(Throttle { until, call: None });
        } else if may_be_outage && (is_first || !(failure.is_attempt || failure.has_evidence)) {
            self.extend_streak(now);
        }
        // A task may set only one of the two limits, which then moves the other.
        let min = task.retry_min.unwrap_or(self.min.min(task.retry_max.unwrap_or(Duration::MAX)));
        let max = task.retry_max.unwrap_or(self.max.max(task.retry_min.unwrap_or_default()));
        trouble.has_own_backoff = task.retry_min.is_some() || task.retry_max.is_some();
        // Every failure lengthens the backoff, so that it does not depend on which of them have evidence.
        let delay = if trouble.attempts == trouble.suspicion.failures {
            Duration::ZERO
        } else {
            Backoff::new(min, max.min(MAX_OUTAGE_DELAY)).jittered(trouble.suspicion.failures, self.random.f64())
        };
        if failure.is_attempt {
            let backoff = Backoff::new(min, max).jittered(trouble.attempts, self.random.f64());
            return Wait::new(now + backoff.max(delay), Wake::default());
        }
        let wake = Wake::default().with(Cause::NewEndpoint, true).with(Cause::Reroute, true);
        Wait::new(now + delay, wake.with(Cause::Recovery, !is_first && !failure.has_evidence))
    }

    /// Restarts the search at one message per call.
    pub const fn search_again(&mut self) {
        self.suspect_batch = 1;
    }

    /// Sends a message alone from now on, and restarts the search among the others at one message per call.
    pub const fn isolate(&mut self, trouble: &mut Trouble) {
        if !trouble.is_isolated {
            trouble.is_isolated = true;
            self.suspect_batch = 1;
        }
    }

    fn miss(&mut self) {
        self.misses = self.misses.saturating_add(1);
        self.choice = self.random.usize(..);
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
}

/// Each piece of evidence is used once.
fn note_evidence(trouble: &mut Trouble, has_evidence: bool, now: Instant) {
    trouble.is_postponed = false;
    trouble.has_own_backoff = false;
    if has_evidence || trouble.suspicion.since.is_none() {
        trouble.suspicion.since = Some(now);
    }
}
