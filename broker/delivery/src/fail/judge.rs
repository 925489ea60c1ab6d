//! Decides whether a failure counts as an attempt of its message.
//!
//! An outage must not turn a backlog into dead letters, and a message that always fails must become one. The two look alike, so a
//! failure counts only on one of these *grounds*:
//!
//! - There is *evidence*: another message has succeeded since this one's previous failure.
//! - The handler itself has failed, and the message has a *place* among the few that may be charged between two successes.
//!
//! The success of one task must not condemn the backlog of another. So a job needs grounds twice, in its subscriber and in its task.
//! For example, while the mail provider is down and other tasks succeed, ten mail jobs get the task's places and become dead letters.
//! The others are *spared*, and wait. A job is not spared if that would hold up the jobs of another task.
//!
//! [`judge`] is the only place with these rules. The broker's `subscription/health/` collects the facts about a call, and
//! `takeover/results.rs` those about a failure that a worker reports after a crash. A fact that cannot be known is false.

use crate::call::Failure;

/// How many attempts a message has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttemptLimit {
    attempts: u32,
    is_set_by_task: bool,
}

/// What has gone wrong in a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause {
    /// The handler has returned an error, or has exceeded its run time.
    HandlerError,
    /// The consumer was working, and has crashed or stalled with this message.
    Breakdown,
    /// An outage, a proxy or the message could have caused it.
    Unclear,
    /// Another message is as likely to have caused it.
    Shared,
}

/// The reasons to blame a message, within its subscriber or its task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Grounds {
    pub has_evidence: bool,
    pub has_place: bool,
}

/// Where a failure comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureOrigin {
    Call,
    /// A call whose push has said that a failure is not final, although no further attempt is left.
    CallWithPromisedRetry,
    Redrive,
    /// One of the new attempts that `retry` has given to a dead job.
    Retry,
    /// A worker has reported it to the partition's next owner. `has_letter`: the former owner has stored the message's dead letter.
    Report {
        has_letter: bool,
    },
}

#[derive(Clone, Copy, Debug)]
pub struct FailureFacts {
    pub origin: FailureOrigin,
    pub cause: FailureCause,
    /// The number that this attempt has if it counts, from 1.
    pub attempt: u32,
    pub limit: AttemptLimit,
    /// Its endpoint keeps failing while another one works.
    pub is_endpoint_failing: bool,
    pub subscriber: Grounds,
    /// `None` unless the message's task has outages of its own.
    pub task: Option<Grounds>,
    /// Jobs of another task, later occurrences of a schedule, or all other jobs of its own task wait for this one.
    pub holds_up_others: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is an attempt, and more are left.
    Counted,
    /// It is the last attempt.
    Final,
    /// It would count, but the job's task is in an outage. The job is retried.
    Spared,
    /// Nothing shows that the message is to blame. It is retried.
    EndpointsFault,
}

#[cfg(any(test, feature = "checks"))]
thread_local! {
    /// A planted fault: no failure is final.
    pub static FORGIVES_LAST_ATTEMPTS: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

pub fn judge(facts: FailureFacts) -> Verdict {
    let FailureFacts { origin, cause, subscriber, task, .. } = facts;
    let counted = if facts.is_last() { Verdict::Final } else { Verdict::Counted };
    #[cfg(any(test, feature = "checks"))]
    if facts.is_last() && FORGIVES_LAST_ATTEMPTS.get() {
        return Verdict::EndpointsFault;
    }
    if !facts.needs_grounds() {
        return counted;
    }
    let has_grounds = match cause {
        FailureCause::HandlerError | FailureCause::Breakdown => subscriber.has_evidence || subscriber.has_place,
        FailureCause::Unclear => subscriber.has_evidence,
        FailureCause::Shared => false,
    };
    if !has_grounds || facts.is_endpoint_failing {
        return Verdict::EndpointsFault;
    }
    let is_protected = task.is_some_and(|task| !task.has_evidence && !task.has_place) && !facts.holds_up_others;
    if is_protected || origin == FailureOrigin::CallWithPromisedRetry { Verdict::Spared } else { counted }
}

impl AttemptLimit {
    pub const fn of_subscriber(max_attempts: u32) -> Self {
        Self { attempts: max_attempts, is_set_by_task: false }
    }

    /// A task's own number of attempts replaces the subscriber's.
    #[must_use]
    pub const fn for_task(self, attempts: Option<u32>) -> Self {
        match attempts {
            Some(attempts) => Self { attempts, is_set_by_task: true },
            None => self,
        }
    }

    pub const fn is_last(self, attempt: u32) -> bool {
        attempt >= self.attempts
    }

    pub const fn is_set_by_task(self) -> bool {
        self.is_set_by_task
    }
}

impl Grounds {
    pub const fn new(has_evidence: bool, has_place: bool) -> Self {
        Self { has_evidence, has_place }
    }
}

impl FailureFacts {
    /// The facts about a failure of which nothing else is known.
    pub fn new(origin: FailureOrigin, cause: FailureCause, attempt: u32, limit: AttemptLimit) -> Self {
        let subscriber = Grounds::default();
        Self { origin, cause, attempt, limit, is_endpoint_failing: false, subscriber, task: None, holds_up_others: false }
    }

    /// False if the failure counts whatever else is known.
    pub fn needs_grounds(self) -> bool {
        match self.origin {
            // A redrive is one attempt, whoever is to blame for its failure.
            FailureOrigin::Redrive => false,
            // Its letter stays whatever happens, so an outage can lose nothing.
            FailureOrigin::Retry => false,
            // The former owner may have counted an earlier attempt, and the reports of later ones build on that.
            FailureOrigin::Report { has_letter } if has_letter || !self.is_last() => false,
            // A task that sets its own number of attempts has asked for its dead letters.
            _ => !(self.limit.is_set_by_task && self.cause == FailureCause::HandlerError),
        }
    }

    fn is_last(self) -> bool {
        self.origin == FailureOrigin::Redrive || self.limit.is_last(self.attempt)
    }
}

impl Verdict {
    pub const fn is_attempt(self) -> bool {
        matches!(self, Self::Counted | Self::Final)
    }

    /// The reply to a call that has neither crashed its consumer nor met a total outage.
    pub fn to_failure(self, has_evidence: bool) -> Failure {
        Failure {
            is_attempt: self.is_attempt(),
            has_evidence,
            is_outage: false,
            is_spared: self == Self::Spared,
            is_crash: false,
            retry_after: None,
        }
    }
}
