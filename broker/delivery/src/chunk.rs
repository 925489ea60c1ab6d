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
