//! What unsuccessful calls have left on a lane.

use std::time::Duration;

use hqueue_protocol::text::start_and_end;
use tokio::time::Instant;

use crate::call::Suspicion;
use crate::ids::Ordinal;

/// Enough for a status line and the start of a response, and small enough to store for every failing message.
const ERROR_START_BYTES: usize = 1024;

#[derive(Clone, Debug, Default)]
pub struct Setback {
    /// Set if the first message has led an unsuccessful call.
    pub trouble: Option<FailureCounts>,
    pub wait: Option<Wait>,
    /// The first message is poison, and waits for an operator.
    pub is_blocked: bool,
    /// Lower ids were in a call that the consumer was too busy for.
    pub deferred_to: Ordinal,
    /// Lower ids were in a call that failed, possibly because of them.
    pub suspect_to: Ordinal,
    /// Lower ids become dead letters, unless a call in flight consumes them.
    pub dead_to: Ordinal,
    /// Why the first message is blocked, or becomes a dead letter.
    pub error: Box<str>,
}

/// The record of a message that has led an unsuccessful call.
#[derive(Clone, Copy, Debug, Default)]
pub struct FailureCounts {
    /// Failures that count toward `--max-attempts`.
    pub attempts: u32,
    pub suspicion: Suspicion,
    /// Failures since the last attempt.
    pub uncounted: u32,
    /// Consecutive busy replies.
    pub deferrals: u32,
    /// The handler chose the latest wait.
    pub is_postponed: bool,
    /// Its task or its endpoint chose the latest backoff, so new options do not shorten that.
    pub has_own_backoff: bool,
    /// It is sent alone.
    pub is_isolated: bool,
    /// What has already ended one of its waits, and does not do so again.
    pub woken: Wake,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait {
    pub until: Instant,
    pub wake: Wake,
    /// The message was going to expire before then, when the wait began.
    pub outlasts_message: bool,
    /// The endpoint has asked for a shortest wait, which ends `slack_ms` before `until`. Both fields fit in the padding.
    ///
    /// They are not stored. A lane that is loaded from the record keeps `until`, but its `wake` can then end the wait at any time.
    has_floor: bool,
    slack_ms: u32,
}

/// The causes that end a wait early. There are none if the handler has deferred the message, and usually none after an attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wake(u8);

/// An event that concerns every waiting lane, including those that are only in the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// An endpoint was added or removed.
    NewEndpoint,
    /// The partition has moved to a healthier endpoint.
    Reroute,
    /// Another message was consumed.
    Recovery,
    NewOptions,
    Resume,
}

/// The worst result of the calls that have carried a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum History {
    Clean,
    Deferred,
    Suspect,
}

impl Cause {
    pub const ALL: [Self; 5] = [Self::NewEndpoint, Self::Reroute, Self::Recovery, Self::NewOptions, Self::Resume];
}

impl Wake {
    /// The number of different values. Only the first three causes can be part of one.
    pub const COUNT: u8 = 8;

    pub const fn from_bits(bits: u8) -> Self {
        Self(bits % Self::COUNT)
    }

    pub const fn bits(self) -> u8 {
        self.0
    }

    pub const fn with(self, cause: Cause, is_included: bool) -> Self {
        Self::from_bits(self.0 | (is_included as u8) << cause as u8)
    }

    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub const fn has(self, cause: Cause) -> bool {
        self.0 >> cause as u8 & 1 != 0
    }
}

impl Wait {
    pub const fn new(until: Instant, wake: Wake) -> Self {
        Self { until, wake, outlasts_message: false, has_floor: false, slack_ms: 0 }
    }

    #[must_use]
    pub const fn outlasting(self, outlasts_message: bool) -> Self {
        Self { outlasts_message, ..self }
    }

    #[must_use]
    pub const fn unless_woken(self, woken: Wake) -> Self {
        Self { wake: self.wake.without(woken), ..self }
    }

    /// The same wait, except that only a new endpoint or a `resume` can end it before `floor`.
    #[must_use]
    pub fn at_least(self, floor: Instant) -> Self {
        let wake = if floor < self.until { self.wake } else { Wake::default() };
        let slack_ms = self.until.saturating_duration_since(floor).as_millis().try_into().unwrap_or(u32::MAX);
        Self { until: self.until.max(floor), wake: wake.with(Cause::NewEndpoint, true), has_floor: true, slack_ms, ..self }
    }

    /// What is left of it if it should end at this time.
    fn shortened_to(self, until: Instant) -> Self {
        let shortened = Self { until: self.until.min(until), ..self };
        self.floor().map_or(shortened, |floor| shortened.at_least(floor))
    }

    fn floor(self) -> Option<Instant> {
        self.until.checked_sub(Duration::from_millis(self.slack_ms.into())).filter(|_| self.has_floor)
    }
}

impl Setback {
    /// Whether it says nothing about a lane that begins with this message.
    pub fn is_over(&self, first: Ordinal) -> bool {
        self.trouble.is_none() && self.wait.is_none() && self.deferred_to.max(self.suspect_to).max(self.dead_to) <= first
    }

    /// Forgets what concerned the first message, which is finished.
    pub const fn pass(&mut self) {
        self.trouble = None;
        self.wait = None;
        self.is_blocked = false;
    }

    pub fn is_postponed(&self) -> bool {
        self.trouble.is_some_and(|trouble| trouble.is_postponed)
    }

    pub fn set_error(&mut self, error: &str) {
        self.error = start_and_end(error, ERROR_START_BYTES).as_ref().into();
    }

    /// Ends the wait if it depends on this cause, or shortens it to what the endpoint has asked for.
    pub fn wake(&mut self, cause: Cause) {
        let Some(wait) = self.wait.take_if(|wait| wait.wake.has(cause)) else { return };
        self.wait = wait.floor().filter(|_| cause != Cause::NewEndpoint).map(|floor| wait.shortened_to(floor));
        if let Some(trouble) = &mut self.trouble {
            trouble.woken = trouble.woken.with(cause, cause != Cause::NewEndpoint);
        }
    }

    /// Starts again from the first attempt. Dead letters stay dead.
    pub const fn resume(&mut self, first: Ordinal) {
        if first >= self.dead_to {
            self.pass();
            self.deferred_to = 0;
            self.suspect_to = 0;
        }
    }

    /// New options may shorten a backoff or unblock a message, but cause no extra attempt otherwise.
    pub fn reconfigure(&mut self, backoff: impl FnOnce(u32) -> Duration, blocks: bool, now: Instant) {
        self.is_blocked &= blocks;
        let FailureCounts { suspicion, deferrals, is_postponed, has_own_backoff, .. } = self.trouble.unwrap_or_default();
        if !is_postponed
            && !has_own_backoff
            && let Some(wait) = &mut self.wait
        {
            *wait = wait.shortened_to(now + backoff(suspicion.failures.max(deferrals)));
        }
    }
}
