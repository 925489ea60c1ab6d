//! Delivery of one partition to one subscription, as a pure state machine.
//!
//! [`Delivery::handle`] takes an [`Event`] and may return an [`Effect`]. [`Delivery::poll`] returns the next [`Action`] for a free
//! connection. There is no I/O, lock or clock in here: the `SubscriptionWorker` supplies those.

mod key_set;
mod machine;
mod ordering;
mod pending;
mod retry;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;
use std::time::Duration;

use hqueue_metadata::{Checkpoint, SubscriptionOptions};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
pub use machine::Delivery;
pub use pending::{Chunk, MessageState, Position};

pub type CallId = u64;

#[derive(Debug)]
pub enum Event<'a> {
    /// The result of [`Action::Read`].
    Read(Chunk),
    /// The result of [`Action::Reload`].
    Reloaded {
        from: MessageId,
        chunk: Chunk,
    },
    /// The result of [`Action::Send`]. `ids` lists the call's messages, except with [`Reply::All`].
    Completed {
        call: CallId,
        reply: Reply,
        ids: &'a [MessageId],
    },
    /// The first `count` of a call's `ids` were consumed. The call completes with the rest, of which there is at least one.
    Acknowledged {
        call: CallId,
        count: u32,
        ids: &'a [MessageId],
    },
    /// The dead letter of this message is stored, or the message no longer exists.
    DeadLettered(MessageId),
    /// The subscription has produced too many dead letters in a row.
    DeadLetterDenied(MessageId),
    /// The checkpoint was moved. Calls in flight no longer affect it.
    Seek(Checkpoint),
    /// What was read is outdated. Reading restarts at the checkpoint once the calls in flight have completed.
    Rescan,
    /// The running number of the message after the checkpoint has changed.
    Renumbered(Option<u64>),
    /// An operator asked to retry everything from the first attempt.
    Resume,
    EndpointsChanged,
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
    Busy,
    /// The first message was permanently rejected.
    Rejected,
    /// A failed attempt. `is_outage`: the whole subscription is failing.
    Failed {
        unanswered: bool,
        is_outage: bool,
    },
    /// The call was not made, or its failure cannot be blamed on its messages.
    Inconclusive,
}

/// A consequence of an event that the worker has to carry out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    DeadLetter {
        id: MessageId,
        attempts: u32,
        was_rejected: bool,
    },
    Blocked(MessageId),
    /// This many pending messages have disappeared from the store.
    Lost(u64),
}

/// What the next call can carry.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub messages: u32,
    pub bytes: usize,
    /// The number of connections that this partition could use.
    pub connections: u32,
}

#[derive(Debug)]
pub enum Action {
    /// Read up to this many new messages.
    Read(u32),
    /// Read evicted messages again.
    Reload(RangeInclusive<MessageId>),
    Send(Request),
}

#[derive(Debug)]
pub struct Request {
    pub call: CallId,
    pub slices: Vec<StoredSlice>,
    /// Earlier attempts of the first message.
    pub attempts: u32,
    /// Ids between the slices that belong to other calls.
    pub gaps: Vec<RangeInclusive<MessageId>>,
}

/// A message that has failed or was deferred, and delays those that are ordered after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    pub id: MessageId,
    pub state: MessageState,
    pub attempts: u32,
    /// It has not failed; the consumer was busy.
    pub is_deferred: bool,
    /// The remaining backoff.
    pub wait: Option<Duration>,
    /// Its key, under key ordering.
    pub key: Option<Box<[u8]>>,
}
