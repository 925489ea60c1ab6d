//! A call to a consumer: what it may carry, what it does carry, and its reply.

use std::ops::RangeInclusive;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use crate::epoch::Epoch;
use crate::tasks::Share;
use crate::topic_runs::TopicRuns;

pub type CallId = u64;

/// What the end of a call means for its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    All,
    /// Only the first N were consumed.
    First(u32),
    /// `has_evidence`: see [`Failure`].
    Busy {
        has_evidence: bool,
    },
    /// The handler wants the first message again after this long. With no time, it may mean any message of the call.
    Deferred(Duration),
    /// The first message was permanently rejected.
    Rejected,
    Failed(Failure),
    /// The worker was lost, which does not count against the messages yet.
    Lost,
    /// The first message was not sent, because another one that may crash the consumer is running there.
    KeptApart,
    /// The call says nothing about its messages, which can be sent again at once.
    Inconclusive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failure {
    /// It counts toward `--max-attempts`.
    pub is_attempt: bool,
    /// The endpoint has accepted another message since [`Suspicion::since`], so the cause is probably the message.
    pub has_evidence: bool,
    /// Dead-lettering is suspended, because the consumer fails on every message, or on every job of this task.
    pub is_outage: bool,
    /// It would have been an attempt, but too many other jobs of its task are failing.
    pub is_spared: bool,
    /// The consumer has crashed during the call, so the message is kept apart from now on.
    pub is_crash: bool,
    pub retry_after: Option<RetryAfter>,
}

/// The shortest wait that an endpoint has asked for together with an error. A new endpoint or a `resume` ends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryAfter {
    pub wait: Duration,
    /// The failed request has carried the call's other messages too, so they wait with the first.
    pub is_for_batch: bool,
}

/// The earlier failures of a call's first message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Suspicion {
    /// Failed calls that it has led, whether or not they were attempts.
    pub failures: u32,
    /// When it first failed, or last failed with evidence.
    pub since: Option<Instant>,
    /// How often its consumer has crashed with it, up to [`MAX_LOSSES`].
    pub losses: u8,
}

/// Every job of a worker that is killed has one loss, so only the second one suggests that the job is the cause.
pub const REPEATED_LOSSES: u8 = 2;
/// One more says that its latest failure was a crash while it was kept apart, and that this did not count.
pub const MAX_LOSSES: u8 = REPEATED_LOSSES + 1;

impl Suspicion {
    /// Whether it may be what crashes its consumer, and must not run beside another such message.
    pub const fn is_kept_apart(self) -> bool {
        self.losses >= REPEATED_LOSSES
    }

    pub const fn has_crashed_apart(self) -> bool {
        self.losses >= MAX_LOSSES
    }
}

/// What the next call can carry.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub messages: u32,
    /// The size of the shortest call that still uses the connection well.
    pub brief_messages: u32,
    pub bytes: usize,
    /// The number of connections that this partition could use.
    pub connections: u32,
    /// Other calls are late, so the oldest messages may be ones that hang.
    pub prefers_newest: bool,
    /// A call takes this fraction of the keys or unordered messages that it could, so that few share one that hangs.
    pub parts: u32,
}

impl Capacity {
    /// One message on one connection.
    pub const SMALLEST: Self = Self { messages: 1, brief_messages: 1, bytes: 1, connections: 1, prefers_newest: false, parts: 1 };
}

#[derive(Debug, Default)]
pub struct Request {
    pub call: CallId,
    pub slices: Vec<StoredSlice>,
    /// Empty unless the messages were chosen by the tasks of a worker.
    pub topics: TopicRuns,
    /// What the call counts toward.
    pub share: Share,
    /// Earlier attempts of the first message.
    pub attempts: u32,
    pub suspicion: Suspicion,
    /// Ids between the slices that belong to other calls.
    pub gaps: Vec<RangeInclusive<MessageId>>,
    /// Its messages are finished already, and are sent again by command.
    pub is_redelivery: bool,
    /// It is such a call, and one of several attempts of a retry.
    pub is_retry: bool,
    /// Its job is ahead of unfinished messages, which the call holds back. The job's result does not count.
    pub is_ahead: bool,
    /// One of its messages may have been started before. This errs towards true.
    pub may_have_run: bool,
    /// It may have a unique job, so its caller should report an [`Event::Succeeded`](crate::Event::Succeeded).
    pub has_unique: bool,
    /// Set if a worker should remember its results.
    pub epoch: Option<Epoch>,
    /// For an adopted job: the epoch in which it began.
    pub adopted_epoch: Option<Epoch>,
}
