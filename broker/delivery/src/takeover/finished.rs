//! Results that did not arrive as the reply to a call.

use std::ops::Range;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;

use crate::call::Reply;
use crate::epoch::Epoch;
use crate::ids::{Ordinal, ordinal};
use crate::tasks::{TaskList, TopicId};

/// Consecutive ids with the same timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdRun(pub(super) Range<Ordinal>);

/// What shows that a result is still valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// A worker reports it.
    Epoch(Epoch),
    /// A former owner has stored it under this token.
    Token(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    Reply(Reply),
    /// The handler of a worker with these tasks has failed, and nobody has judged whether that counts as an attempt.
    Failed(Option<Arc<TaskList>>),
}

/// Messages that were consumed, or one call that has ended in another way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finished {
    pub proof: Proof,
    pub end: End,
    /// Unless this is 0, the result counts only if it is the next attempt of its first message.
    pub attempt: u32,
    pub error: Box<str>,
    /// The address of the worker that has reported it.
    pub worker: Option<Arc<str>>,
    /// The hash of that worker's id, under which the checkpoint lists its jobs.
    pub worker_id: Option<u64>,
    /// The worker has confirmed that the consumed jobs have succeeded. This matters only to the history.
    pub has_succeeded: bool,
    /// In ascending order, and without overlaps.
    pub(super) runs: Box<[IdRun]>,
}

/// A result that a claim has applied, as if it were the reply to a call.
#[derive(Debug)]
pub struct Applied {
    pub first: MessageId,
    /// The earlier attempts of that message.
    pub attempts: u32,
    pub reply: Reply,
    pub source: Arc<Finished>,
    pub letter: Option<ReportedLetter>,
}

/// A dead letter that a reported failure has made. It counts toward the limits of an outage, like that of a call.
#[derive(Clone, Copy, Debug)]
pub struct ReportedLetter {
    /// Nothing shows that its subscriber was working.
    pub counts_for_subscriber: bool,
    /// Its task, if that has outages of its own.
    pub task: Option<TopicId>,
}

impl IdRun {
    /// Returns `None` if the run is empty, or has an id that cannot exist.
    pub fn new(timestamp: i64, sequence: i16, count: u16) -> Option<Self> {
        sequence.checked_add_unsigned(count.checked_sub(1)?)?;
        if timestamp < 0 || sequence < 0 {
            return None;
        }
        let first = ordinal(MessageId::new(timestamp, sequence));
        Some(Self(first..first.checked_add(count.into())?))
    }
}

impl Finished {
    pub fn new(proof: Proof, mut runs: Vec<IdRun>, end: End, attempt: u32, error: &str) -> Self {
        runs.sort_unstable_by_key(|run| run.0.start);
        runs.dedup_by(|IdRun(later), IdRun(earlier)| {
            let is_joined = later.start <= earlier.end;
            if is_joined {
                earlier.end = earlier.end.max(later.end);
            }
            is_joined
        });
        Self { proof, end, attempt, error: error.into(), worker: None, worker_id: None, has_succeeded: false, runs: runs.into() }
    }

    pub const fn is_consumed(&self) -> bool {
        matches!(self.end, End::Reply(Reply::All))
    }

    pub fn contains(&self, id: MessageId) -> bool {
        let id = ordinal(id);
        self.runs.get(self.runs.partition_point(|run| run.0.end <= id)).is_some_and(|run| run.0.start <= id)
    }

    pub fn messages(&self) -> u64 {
        self.runs.iter().map(|run| run.0.end - run.0.start).sum()
    }

    /// Its memory, including the sorted copy of its runs that a claim makes.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.error.len() + self.runs.len() * (2 * size_of::<IdRun>() + size_of::<Arc<Self>>())
    }
}
