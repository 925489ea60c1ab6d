//! The arguments and results of reads.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredSlice, TopicTable};

/// What readers of a partition may see.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Committed {
    /// The highest id that is visible or was; `None` when there never was a message.
    pub last: Option<MessageId>,
    /// The running number of the next message.
    pub next_number: u64,
}

/// What one partition contributed to one commit: some messages in their stored form.
#[derive(Debug)]
pub struct Block {
    pub partition: i16,
    /// The running number of the first message.
    pub number: u64,
    /// When the broker took it, by the guarded clock; expiry goes by it. Milliseconds.
    pub arrival_ms: i64,
    pub first: MessageId,
    pub last: MessageId,
    /// Messages in all of `parts`.
    pub count: u32,
    /// The topics and how many messages have each, if they are few enough to have been noted.
    pub topics: TopicTable,
    /// The messages; parts follow one another.
    pub parts: Vec<StoredSlice>,
}

impl Block {
    /// Bytes of the messages.
    #[must_use]
    pub fn byte_len(&self) -> usize {
        self.parts.iter().map(|part| part.bytes.len()).sum()
    }
}

/// What `read_tail` found.
#[derive(Debug)]
pub enum TailRead {
    Blocks(Vec<Arc<Block>>),
    /// Nothing is committed at or above the position.
    End,
    /// The position lies below what memory holds: use `read`.
    Cold,
}

/// Where a reader continues. `hint` saves a search, and the store must verify it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The next message is the first at or above this id.
    pub from: MessageId,
    /// A place in the store, private to it.
    pub hint: Option<PlaceHint>,
}

impl Cursor {
    #[must_use]
    pub const fn at(from: MessageId) -> Self {
        Self { from, hint: None }
    }
}

/// A place in a store: which file (by its epoch) and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlaceHint {
    pub epoch: u64,
    pub offset: u64,
}

/// What `read` found.
#[derive(Debug)]
pub struct ReadBatch {
    pub blocks: Vec<Arc<Block>>,
    pub next: Cursor,
    /// Nothing is committed at or above `next`.
    pub at_end: bool,
    /// Messages that were there once and are not any more, found on the way.
    pub missing: Vec<Missing>,
}

/// Messages that a reader passed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missing {
    pub why: MissingReason,
    pub messages: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingReason {
    /// Older than the TTL.
    Expired,
    /// Removed by a truncation.
    Truncated,
    /// Removed to make room for newer ones, [`WhenFull::DropOldest`](super::spec::WhenFull::DropOldest).
    Dropped,
    /// Their bytes on the disk are damaged.
    Damaged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Count {
    pub messages: u64,
    pub exact: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionStatistics {
    pub first: Option<MessageId>,
    pub last: Option<MessageId>,
    pub messages: u64,
    /// Of the messages in stored form.
    pub bytes: u64,
}
