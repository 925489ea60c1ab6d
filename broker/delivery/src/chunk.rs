//! What a read of the log returns.

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

/// A point between two messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The id before this point.
    pub id: MessageId,
    /// The running number of the message after it, if known.
    pub number: Option<u64>,
}

/// Consecutive output of the scanner.
#[derive(Clone, Debug)]
pub struct Chunk {
    pub slices: Vec<StoredSlice>,
    /// Every matching message up to here is in this chunk or an earlier one.
    pub end: Position,
    /// Messages may have been skipped, so running numbers cannot be derived from `end`.
    pub is_filtered: bool,
    pub missing: Missing,
    /// The partition had no further messages.
    pub at_end: bool,
}

/// The messages that a read has passed because the log does not have them.
#[derive(Clone, Debug, Default)]
pub struct Missing {
    /// Where they were: from the first id of each pair on, and before the second.
    pub holes: Vec<(MessageId, MessageId)>,
    pub expired: u64,
    pub damaged: u64,
    pub truncated: u64,
    /// The running number after those that have expired.
    pub expired_to: Option<u64>,
    /// The log is a dead-letter queue, whose removed letters leave no hole.
    pub may_be_hidden: bool,
}

impl Chunk {
    pub fn messages(&self) -> u32 {
        self.slices.iter().map(|slice| slice.count).sum()
    }

    pub fn bytes(&self) -> usize {
        self.slices.iter().map(|slice| slice.bytes.len()).sum()
    }
}
