//! The inputs and outputs of the state machine.

use std::ops::RangeInclusive;
use std::time::Duration;

use hqueue_metadata::{Checkpoint, SubscriptionOptions};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

/// The longest wait for an endpoint to recover. `--retry-max` can be longer, which applies only to a message's own attempts.
pub const MAX_OUTAGE_DELAY: Duration = Duration::from_secs(3600);

pub type CallId = u64;

/// Why no redriven dead letter was consumed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unaccepted {
    /// The subscriber failed on them.
    Failed(String),
    /// Nothing can be delivered at the moment.
    Untried(String),
}

/// A point between two messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The id before this point.
    pub id: MessageId,
    /// The running number of the message after it, if known.
    pub number: Option<u64>,
}

/// Consecutive output of the scanner.
#[derive(Debug)]
pub struct Chunk {
    pub slices: Vec<StoredSlice>,
    /// Every matching message up to here is in this chunk or an earlier one.
    pub end: Position,
    /// Messages may have been skipped, so running numbers cannot be derived from `end`.
    pub is_filtered: bool,
    /// The running number after the messages that were found to be expired.
    pub expired_to: Option<u64>,
    /// The partition had no further messages.
    pub at_end: bool,
}

impl Chunk {
    pub fn messages(&self) -> u32 {
        self.slices.iter().map(|slice| slice.count).sum()
    }

    pub fn bytes(&self) -> usize {
        self.slices.iter().map(|slice| slice.bytes.len()).sum()
    }
}

#[derive(Debug)]
pub enum Event<'a> {
    /// The result of [`Action::Read`].
    Read(Chunk),
    /// The result of [`Action::Send`].
    Completed {
        call: CallId,
        reply: Reply,
        error: &'a str,
        /// What is left of the TTL of the call's first message.
        time_left: Duration,
    },
    /// The first `count` messages of a call were consumed. The call completes with the rest, of which there is at least one.
    Acknowledged {
        call: CallId,
        count: u32,
    },
    /// A call continues with its first `count` messages. A worker has given the others back.
    Kept {
        call: CallId,
        count: u32,
    },
    /// The dead letter of this message is stored, or the message no longer exists.
    DeadLettered(MessageId),
    /// Dead letters cannot be stored at the moment, so later messages stop waiting for them.
    DeadLettersDelayed,
    /// Every message below this id has expired.
    Expired(MessageId),
    /// The checkpoint was moved. Calls in flight no longer affect it.
    Seek(Checkpoint),
    /// The filter has changed, or the queue was truncated. It takes effect once the calls in flight have completed.
    Rescan {
        /// The fingerprint of the filter.
        filter: u64,
        /// Some messages that were read may no longer be stored or wanted.
        may_exclude: bool,
    },
    /// The running number of the message after the read position has changed.
    Renumbered(Option<u64>),
    /// An operator asked to retry everything from the first attempt.
    Resume,
    /// An endpoint was added or removed.
    EndpointsChanged,
    /// The partition has moved to a healthier endpoint.
    Rerouted,
    /// A message was consumed, on any broker, after a call of this partition had failed.
    Recovered,
    Reconfigured(&'a SubscriptionOptions),
    /// Message bodies have to be dropped to free memory.
    Evict,
}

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
    /// Dead-lettering is suspended, because the consumer fails on every message.
    pub is_outage: bool,
    /// The consumer has crashed during the call, so the message is kept apart from now on.
    pub is_crash: bool,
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

#[derive(Debug)]
pub enum Action {
    /// Read up to this many new messages.
    Read(u32),
    /// Read earlier messages again, up to this many bytes.
    Reload(RangeInclusive<MessageId>, usize),
    Send(Request),
}

#[derive(Debug, Default)]
pub struct Request {
    pub call: CallId,
    pub slices: Vec<StoredSlice>,
    /// Earlier attempts of the first message.
    pub attempts: u32,
    pub suspicion: Suspicion,
    /// Ids between the slices that belong to other calls.
    pub gaps: Vec<RangeInclusive<MessageId>>,
    /// Its messages are finished already, and are sent again by command.
    pub is_redelivery: bool,
}
