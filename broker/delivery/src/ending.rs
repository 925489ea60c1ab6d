//! How messages end, and what the caller reports about those that the log no longer has.

use std::ops::RangeInclusive;

use hqueue_protocol::id::MessageId;
use smallvec::SmallVec;

use crate::chunk::Position;
use crate::tasks::{Stale, TopicId};

/// Ranges of ids, in ascending order.
pub type IdRanges = SmallVec<[RangeInclusive<MessageId>; 1]>;

/// Messages that have ended in the same way, or the result of a call that has ended none.
///
/// A message ends once, unless a seek, a replay or a crash makes it unfinished again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    pub how: How,
    /// For a call or a cancellation, these are exactly its messages. Other ranges never cover a stored message that has ended before,
    /// but may cover ids that do not exist or that the filter excludes. Messages whose ids are unknown are left out.
    pub ids: IdRanges,
    pub messages: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum How {
    Consumed,
    /// Their dead letters are stored.
    Dead,
    Gone(Loss),
    /// A seek has moved the checkpoint past them.
    Passed,
    /// A new filter does not select them.
    Excluded,
    Stale(Stale, TopicId),
    Cancelled(TopicId),
    /// They were consumed by a call that finishes nothing: a redelivery, or one that began before a seek.
    Repeated,
    /// Their call has ended without consuming any of them, so they have not ended.
    Declined,
}

/// Why the log does not have a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// The TTL or the size limit has removed it.
    Expired,
    Truncated,
    Damaged,
    /// It was a dead letter, and has been redriven or dropped.
    Hidden,
}

/// Where the stored messages now begin. Reporting the same again has no effect.
#[derive(Clone, Copy, Debug)]
pub struct LogStart {
    /// A truncation has removed the earlier messages. Otherwise they have expired.
    pub is_truncated: bool,
    /// The unfinished messages below this id are gone.
    pub below: MessageId,
    pub unread: Option<UnreadLoss>,
}

/// Messages that were removed before they were read, and are therefore known only by their running numbers.
#[derive(Clone, Copy, Debug)]
pub struct UnreadLoss {
    /// The read position that they follow. If that has changed since, a read or another report has counted them.
    pub after: Position,
    /// How many of them the filter selects.
    pub messages: u64,
    /// The running number of the first stored message after them.
    pub next_number: Option<u64>,
}

impl LogStart {
    pub const fn expired_below(below: MessageId) -> Self {
        Self { is_truncated: false, below, unread: None }
    }

    pub const fn expired_unread(unread: UnreadLoss) -> Self {
        Self { is_truncated: false, below: MessageId::MIN, unread: Some(unread) }
    }
}
