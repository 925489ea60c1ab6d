//! Retry pacing and the search for a failing message.
//!
//! When a call fails, its first message is retried alone. The others become suspects, which are resent in
//! calls of 1, 2, 4, ... messages, starting again from 1 after each failure. A healthy neighbour of one poison message is therefore
//! handled fewer than three times on average. If such a call crashes the consumer, its messages are resent one by one.

use std::time::Duration;

use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::backoff::Backoff;
use tokio::time::Instant;

use super::outage::{Outages, Sign};
use crate::call::{CallId, Failure, MAX_LOSSES, REPEATED_LOSSES};
use crate::ids::Ordinal;
use crate::lanes::{Cause, Class, Classes, FailureCounts, History, Lane, LaneId, Lanes, OpenCall, Wait, Wake};
use crate::tasks::{TaskPolicy, TopicId, has_task_outages};

/// The longest wait for an endpoint to recover. `--retry-max` can be longer, which applies only to a message's own attempts.
pub const MAX_OUTAGE_DELAY: Duration = Duration::from_secs(3600);
/// A message that is kept apart asks again after one to two times this long, which costs a read of the metadata store.
const APART_DELAY: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub struct RetryState {
    min: Duration,
    max: Duration,
    has_task_outages: bool,
    random: fastrand::Rng,
    suspect_batch: u32,
    /// This many suspects are sent one by one before `suspect_batch` grows again.
    singles: u64,
    /// The largest call while the consumer defers or rejects single messages, each of which makes it give back the rest of its call.
    declined_batch: u32,
    /// The end of the messages that a worker gave back, and their number. They may be slow, so they are spread over all connections.
    given_back: Option<(Ordinal, u32)>,
    outages: Outages,
    /// Picks the next message during a streak. It changes with every failure.
    choice: usize,
}

/// The task of a message that has failed.
#[derive(Clone, Copy, Debug)]
pub struct Task<'a> {
    /// See [`RetryState::task_of`].
    pub topic: Option<TopicId>,
    pub policy: &'a TaskPolicy,
}

impl RetryState {
    pub fn new(options: &SubscriptionConfig, random: fastrand::Rng) -> Self {
        Self::with(options.retry_min, options.retry_max, has_task_outages(options), random)
    }

    fn with(min: Duration, max: Duration, has_task_outages: bool, random: fastrand::Rng) -> Self {
        Self {
            min,
            max,
            has_task_outages,
            random,
            suspect_batch: 1,
            singles: 0,
            declined_batch: u32::MAX,
            given_back: None,
            outages: Outages::default(),
            choice: 0,
        }
    }

    /// A state with the same options, which has seen no reply.
    pub fn fork(&mut self) -> Self {
        Self::with(self.min, self.max, self.has_task_outages, self.random.fork())
    }

    pub fn reconfigure(&mut self, options: &SubscriptionConfig) {
        self.min = options.retry_min;
        self.max = options.retry_max;
        self.has_task_outages = has_task_outages(options);
        self.outages.lift_throttles();
    }

    /// The backoff of a message with this many failed attempts.
    pub fn delay(&mut self, attempts: u32) -> Duration {
        Backoff::new(self.min, self.max).jittered(attempts, self.random.f64())
    }

    /// The same under a task's policy.
    pub fn delay_of(&mut self, task: &TaskPolicy, attempts: u32) -> Duration {
        let (min, max) = self.limits(task);
        Backoff::new(min, max).jittered(attempts, self.random.f64())
    }

    /// A task may set only one of the two limits, which then moves the other.
    fn limits(&self, task: &TaskPolicy) -> (Duration, Duration) {
        let min = task.retry_min.unwrap_or(self.min.min(task.retry_max.unwrap_or(Duration::MAX)));
        let max = task.retry_max.unwrap_or(self.max.max(task.retry_min.unwrap_or_default()));
        (min, max)
    }

    /// The backoff after failures that are the endpoint's.
    fn outage_backoff(&self) -> Backoff {
        Backoff::new(self.min, self.max.min(MAX_OUTAGE_DELAY))
    }

    pub const fn has_task_outages(&self) -> bool {
        self.has_task_outages
    }

    pub const fn outages(&self) -> &Outages {
        &self.outages
    }

    pub const fn outages_mut(&mut self) -> &mut Outages {
        &mut self.outages
    }

    /// The classes of a pool that may be sent now.
    #[inline]
    pub fn open_classes(&self, pool: Option<TopicId>, now: Instant) -> Classes {
        self.outages.open_classes(pool, now)
    }

    /// Which of a class's `count` lanes to send next, given the first. After several failures in a row, that is a random one.
    pub fn choose(&self, lanes: &Lanes, first: LaneId, class: Class, count: impl FnOnce() -> usize) -> usize {
        let is_searching = Classes::THROTTLED.has(class) && self.outages.is_searching(lanes.get(first).and_then(Lane::topic_id));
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

    pub fn on_call(&mut self, leader: &Lane, call: CallId, now: Instant) {
        self.outages.on_call(leader.topic_id(), leader.class, call, self.max, now);
    }

    /// Ends every streak of failures.
    pub fn reset(&mut self) {
        self.outages.end_all();
    }

    /// Ends the streaks that the first `count` messages of this call have disproved.
    pub fn on_consumed(&mut self, call: &OpenCall, count: u32, lanes: &Lanes) {
        if !self.outages.has_failing_tasks() {
            return self.reset();
        }
        let Some(first) = self.task_of(call, lanes) else { return self.reset() };
        self.outages.end(Some(first));
        for (task, _) in call.topics.within(0..count) {
            self.outages.end(Some(task));
        }
    }

    /// The task of a call's first message, if that has outages of its own.
    pub fn task_of(&self, call: &OpenCall, lanes: &Lanes) -> Option<TopicId> {
        // An adopted call has no list of topics.
        let of_lane = || lanes.get(call.head(lanes)?)?.topic_id().filter(|topic| lanes.roster().knows(*topic));
        call.topics.first().or_else(of_lane).filter(|_| self.has_task_outages)
    }

    /// A whole call was consumed, whose first message had this history.
    pub fn on_success(&mut self, history: History) {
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
    pub fn on_busy(&mut self, trouble: &mut FailureCounts, has_evidence: bool, topic: Option<TopicId>, now: Instant) -> Wait {
        self.miss(Sign::Spreading, topic.map(|topic| (topic, Sign::Spreading)), Duration::MAX, now);
        trouble.deferrals = trouble.deferrals.saturating_add(1);
        note_evidence(trouble, has_evidence, now);
        // If only this message is deferred, waking it after every success would ignore the consumer's request.
        let wake = Wake::default().with(Cause::NewEndpoint, true).with(Cause::Recovery, !has_evidence && trouble.deferrals > 1);
        Wait::new(now + self.outage_backoff().jittered(trouble.deferrals, self.random.f64()), wake)
    }

    /// Records the loss of a worker. That is no sign of an outage, so it causes neither a backoff nor a throttle.
    pub fn on_loss(&mut self, trouble: &mut FailureCounts, now: Instant) {
        trouble.suspicion.losses = (trouble.suspicion.losses + 1).min(REPEATED_LOSSES);
        note_evidence(trouble, false, now);
        self.isolate(trouble);
    }

    /// The wait of a message that is kept apart. It is random, so that two of them do not keep asking at the same moment.
    pub fn apart_wait(&mut self, now: Instant) -> Wait {
        Wait::new(now + APART_DELAY.mul_f64(1.0 + self.random.f64()), Wake::default())
    }

    /// Records a failure, and returns the backoff.
    pub fn on_failure(&mut self, trouble: &mut FailureCounts, failure: Failure, task: Task<'_>, now: Instant) -> Wait {
        let Task { topic, policy: task } = task;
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
        note_evidence(trouble, failure.has_evidence, now);
        let is_first = trouble.suspicion.failures == 1;
        self.isolate(trouble);
        if failure.is_outage {
            self.suspect_batch = 1;
        }
        if may_be_outage {
            let has_no_cause = is_first || !(failure.is_attempt || failure.has_evidence);
            let own = Sign::of(failure.is_outage, has_no_cause || failure.is_spared);
            let common = if topic.is_some() { Sign::of(false, has_no_cause) } else { own };
            let longest = topic.and(task.retry_max).unwrap_or(Duration::MAX);
            self.miss(common, topic.map(|topic| (topic, own)), longest, now);
        }
        let (min, max) = self.limits(task);
        trouble.has_own_backoff = task.retry_min.is_some() || task.retry_max.is_some();
        // Every failure lengthens the backoff, so that it does not depend on which of them have evidence.
        let delay = if trouble.attempts == trouble.suspicion.failures {
            Duration::ZERO
        } else {
            let longest = MAX_OUTAGE_DELAY.max(task.retry_min.unwrap_or_default());
            Backoff::new(min, max.min(longest)).jittered(trouble.suspicion.failures, self.random.f64())
        };
        if failure.is_attempt {
            let backoff = Backoff::new(min, max).jittered(trouble.attempts, self.random.f64());
            return Wait::new(now + backoff.max(delay), Wake::default());
        }
        // A task may need its wait, as for a provider's rate limit.
        if task.retry_min.is_some() {
            return Wait::new(now + delay, Wake::default());
        }
        let awaits_recovery = !is_first && (failure.is_spared || !failure.has_evidence);
        let wake = Wake::default().with(Cause::NewEndpoint, true).with(Cause::Reroute, !failure.is_spared);
        Wait::new(now + delay, wake.with(Cause::Recovery, awaits_recovery))
    }

    /// Restarts the search at one message per call.
    pub const fn search_again(&mut self) {
        self.suspect_batch = 1;
    }

    /// Sends a message alone from now on, and restarts the search among the others at one message per call.
    pub const fn isolate(&mut self, trouble: &mut FailureCounts) {
        if !trouble.is_isolated {
            trouble.is_isolated = true;
            self.suspect_batch = 1;
        }
    }

    /// `longest` limits the throttle that this may start.
    fn miss(&mut self, sign: Sign, task: Option<(TopicId, Sign)>, longest: Duration, now: Instant) {
        let backoff = self.outage_backoff();
        self.choice = self.random.usize(..);
        self.outages.on_miss(sign, task, |failures| backoff.jittered(failures, self.random.f64()).min(longest), now);
    }
}

/// Each piece of evidence is used once.
fn note_evidence(trouble: &mut FailureCounts, has_evidence: bool, now: Instant) {
    trouble.is_postponed = false;
    trouble.has_own_backoff = false;
    if has_evidence || trouble.suspicion.since.is_none() {
        trouble.suspicion.since = Some(now);
    }
}
