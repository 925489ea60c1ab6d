//! The health of one endpoint.
//!
//! ```text
//!              two failures in a row             backoff ends
//!   Healthy ---------------------------> Suspect <----------> Probing --- consumed ---> Healthy
//!      |                                            fails        ^
//!      +--- unreachable, or Retry-After --> Down --- ping -------+
//! ```
//!
//! A failure is held against either its message or the endpoint. There is evidence against the message if the endpoint has accepted
//! another one, from any broker, since that message's previous failure.
//!
//! A suspect worker still gets the messages for which no healthier one has a free slot.

use std::time::Duration;

use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::backoff::Backoff;
use tokio::time::Instant;

use super::policy::HealthPolicy;
use super::streak::Place;
use crate::subscription::outcome::{MAX_OUTAGE_DELAY, UnclearFailure};

/// After this many consecutive failures, other endpoints are preferred. One may be the message's fault, unless it is a timeout.
const UNHEALTHY_AFTER: u32 = 2;
/// The longest wait between probes of an endpoint whose partitions could go elsewhere, so that it is used again soon after a repair.
const MAX_PROBE_DELAY: Duration = Duration::from_secs(30);

/// Best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Healthy,
    /// It gets its own partitions back, and the next call decides.
    Probing,
    /// It gets messages only if no endpoint is better.
    Suspect,
    /// It gets no messages.
    Down,
}

/// A call in flight.
#[derive(Clone, Copy, Debug)]
pub struct Trial {
    pub started: Instant,
    pub is_probe: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Health {
    retry: (Duration, Duration),
    policy: HealthPolicy,
    /// Consecutive failures that no message is blamed for.
    failures: u32,
    /// The start of the latest call that consumed something.
    accepted: Option<Instant>,
    /// Its handler has answered a ping or consumed a message since the last doubtful failure.
    was_alive: bool,
    has_answered: bool,
    needs_ping: bool,
    not_before: Option<Instant>,
    /// When an unhealthy endpoint is tried again. `None` means now.
    probe_at: Option<Instant>,
    is_probe_in_flight: bool,
    /// Failed pings and probes.
    rounds: u32,
    calls: u32,
    /// Calls have overlapped since the last time that none was in flight.
    overlapped: bool,
    serial_calls_left: u32,
    /// The message of the latest failure without evidence.
    last_failed: Option<Place>,
}

impl Health {
    pub fn new(options: &SubscriptionConfig, policy: HealthPolicy) -> Self {
        Self { retry: (options.retry_min, options.retry_max), policy, ..Self::default() }
    }

    pub const fn reconfigure(&mut self, options: &SubscriptionConfig) {
        self.retry = (options.retry_min, options.retry_max);
    }

    pub(super) const fn fails_over(&self) -> bool {
        self.policy.fails_over
    }

    pub const fn lists_pings(&self) -> bool {
        self.policy.lists_pings
    }

    pub const fn expecting_ping(self, needs_ping: bool) -> Self {
        Self { needs_ping, ..self }
    }

    /// How many calls are still made one at a time, to find a message that crashes the consumer.
    pub const fn serial_calls(&self) -> u32 {
        self.serial_calls_left
    }

    /// Continues that search for a consumer that has registered anew after its crash.
    pub fn continue_serial(&mut self, calls: u32) {
        if self.policy.has_serial_mode {
            self.serial_calls_left = self.serial_calls_left.max(calls);
        }
    }

    pub fn state(&self, now: Instant) -> State {
        if self.deferred_until(now).is_some() {
            State::Down
        } else if self.failures < UNHEALTHY_AFTER {
            State::Healthy
        } else if self.needs_ping {
            State::Down
        } else if self.is_probe_in_flight || self.probe_at.is_some_and(|at| at > now) {
            State::Suspect
        } else {
            State::Probing
        }
    }

    /// It has to answer a ping before it gets more messages.
    pub const fn needs_ping(&self) -> bool {
        self.needs_ping
    }

    /// The end of the wait that the endpoint has asked for.
    pub fn deferred_until(&self, now: Instant) -> Option<Instant> {
        self.not_before.filter(|until| *until > now)
    }

    pub fn takes_calls(&self, now: Instant) -> bool {
        !self.needs_ping && self.deferred_until(now).is_none()
    }

    /// Only one connection may be used.
    pub fn is_serial(&self, now: Instant) -> bool {
        self.serial_calls_left > 0 || !self.takes_calls(now)
    }

    /// Its last call failed, and no message was blamed.
    pub const fn is_failing(&self) -> bool {
        self.failures > 0
    }

    pub const fn has_answered(&self) -> bool {
        self.has_answered
    }

    /// Calls in flight.
    pub const fn calls(&self) -> u32 {
        self.calls
    }

    /// Ends the backoff, because the other endpoints have failed.
    pub const fn probe_now(&mut self) {
        self.probe_at = None;
        self.rounds = 0;
    }

    /// Also ends a wait that the endpoint has asked for.
    pub const fn resume(&mut self) {
        self.probe_now();
        self.not_before = None;
    }

    /// `is_proof`: the handler itself answered, and not only a proxy or the operating system.
    pub fn on_ping_answered(&mut self, is_proof: bool) {
        self.has_answered = true;
        self.needs_ping = false;
        self.was_alive |= is_proof;
    }

    /// Returns how long to wait before the next ping. `jitter` is uniform in 0..1.
    pub fn on_ping_failed(&mut self, is_sole: bool, jitter: f64) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.rounds = self.rounds.saturating_add(1);
        self.probe_at = None;
        self.delay(if is_sole { MAX_OUTAGE_DELAY } else { MAX_PROBE_DELAY }, jitter)
    }

    pub fn begin(&mut self, now: Instant) -> Trial {
        let is_probe = self.state(now) == State::Probing;
        self.is_probe_in_flight |= is_probe;
        self.calls += 1;
        self.overlapped |= self.calls > 1;
        Trial { started: now, is_probe }
    }

    pub const fn accepted(&self) -> Option<Instant> {
        self.accepted
    }

    /// The endpoint accepted a message at this time, possibly from another broker.
    pub fn on_accepted(&mut self, at: Instant) {
        self.accepted = self.accepted.max(Some(at));
    }

    /// The call has consumed a message. It may still fail on a later one.
    pub fn on_consumed(&mut self, trial: Trial) {
        self.on_accepted(trial.started);
        self.was_alive = true;
        self.has_answered = true;
        self.failures = 0;
        self.rounds = 0;
        self.probe_at = None;
    }

    /// Ends a call, and returns whether it has overlapped others.
    pub(super) const fn end(&mut self, trial: Trial) -> bool {
        let overlapped = self.overlapped;
        self.calls -= 1;
        self.overlapped &= self.calls > 0;
        self.is_probe_in_flight &= !trial.is_probe;
        overlapped
    }

    /// The request did not reach the handler.
    pub(super) fn on_unsent(&mut self, trial: Trial, now: Instant) {
        self.needs_ping = true;
        self.fail(trial, 1, now);
    }

    /// The endpoint has put the messages off, which is neither a success nor a failure.
    pub(super) const fn on_put_off(&mut self) {
        self.has_answered = true;
    }

    /// No call may start before this time.
    pub(super) fn defer(&mut self, until: Instant) {
        self.not_before = self.not_before.max(Some(until));
    }

    /// The endpoint has given an answer that shows that it works.
    pub(super) const fn on_working(&mut self) {
        self.on_answer();
        self.failures = 0;
    }

    /// The endpoint has answered with an error. Without evidence against the message, that is held against the endpoint.
    pub(super) fn on_error(&mut self, trial: Trial, first: Place, has_evidence: bool, now: Instant) {
        self.on_answer();
        if has_evidence {
            return;
        }
        let is_repeated = self.last_failed.replace(first) == Some(first);
        if self.policy.counts_repeats || !is_repeated {
            self.fail(trial, 1, now);
        }
    }

    const fn on_answer(&mut self) {
        self.has_answered = true;
        self.serial_calls_left = self.serial_calls_left.saturating_sub(1);
    }

    /// Returns whether the handler has answered since the previous doubtful failure.
    pub(super) const fn take_was_alive(&mut self) -> bool {
        std::mem::replace(&mut self.was_alive, false)
    }

    /// A call has failed without an answer from the handler.
    pub(super) fn on_doubt(&mut self, trial: Trial, doubt: UnclearFailure, has_evidence: bool, now: Instant) {
        self.needs_ping |= doubt.can_ping;
        if doubt.can_ping || !has_evidence {
            self.fail(trial, if doubt.has_timed_out { UNHEALTHY_AFTER } else { 1 }, now);
            if doubt.has_timed_out {
                // Calls that hang time out one after another. The messages of the last must not return at once as a probe.
                self.probe_at = Some(now + self.delay(MAX_PROBE_DELAY, 0.5));
            }
        }
    }

    /// Makes one call at a time, until each call in flight and each of the `waiting` sources has had its turn.
    pub(super) fn begin_serial(&mut self, waiting: usize) {
        let candidates = u32::try_from(waiting).unwrap_or(u32::MAX).saturating_add(self.calls + 1);
        self.continue_serial(candidates);
    }

    pub(super) const fn end_serial(&mut self) {
        self.serial_calls_left = 0;
    }

    /// Whether there is evidence against a message that last failed at this time.
    pub fn has_worked(&self, since: Option<Instant>) -> bool {
        since.is_some() && self.accepted > since
    }

    fn fail(&mut self, trial: Trial, weight: u32, now: Instant) {
        let was_healthy = self.failures < UNHEALTHY_AFTER;
        self.failures = self.failures.saturating_add(weight);
        if self.failures >= UNHEALTHY_AFTER && (was_healthy || trial.is_probe) {
            self.rounds = self.rounds.saturating_add(1);
            self.probe_at = Some(now + self.delay(MAX_PROBE_DELAY, 0.5));
        }
    }

    fn delay(&self, at_most: Duration, jitter: f64) -> Duration {
        Backoff::new(self.retry.0, self.retry.1.min(at_most)).jittered(self.rounds, jitter)
    }
}
