//! Names what a waiting job is waiting for.
//!
//! A [`Wait`] describes delivery, in terms of calls and batches. If it finds nothing wrong, the job waits for its key, a slot or its turn.

use super::facts::Facts;
use super::verdict::{Reason, Wait};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delay {
    /// The wait says it all.
    Obstacle(Reason),
    EarlierJob,
    Deferred,
    Backoff,
    KeyBusy,
    EndpointBusy,
    SlotsFull,
    Backlog,
}

impl Delay {
    pub(super) fn of(facts: &Facts, wait: &Wait) -> Self {
        match wait.reason {
            Reason::Retrying | Reason::Postponed if wait.behind.is_some() => Self::EarlierJob,
            Reason::Blocked | Reason::DeadLetterQueue => Self::EarlierJob,
            Reason::Postponed => Self::Deferred,
            Reason::Retrying if wait.wait.is_some() => Self::Backoff,
            Reason::Retrying | Reason::Next | Reason::Messages | Reason::Call => Self::of_due_job(facts),
            other => Self::Obstacle(other),
        }
    }

    /// The key comes first, because a free slot would not help the job then.
    fn of_due_job(facts: &Facts) -> Self {
        if facts.standing.as_ref().is_some_and(|standing| standing.is_key_busy) {
            Self::KeyBusy
        } else if facts.endpoint_is_busy {
            Self::EndpointBusy
        } else if facts.slots_are_full {
            Self::SlotsFull
        } else {
            Self::Backlog
        }
    }

    /// The `reason` of a job's status.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Obstacle(reason) => reason.name(),
            Self::EarlierJob => "earlier_job",
            Self::Deferred => "deferred",
            Self::Backoff => "backoff",
            Self::KeyBusy => "key_busy",
            Self::EndpointBusy => Reason::Busy.name(),
            Self::SlotsFull => "slots_full",
            Self::Backlog => "backlog",
        }
    }
}
