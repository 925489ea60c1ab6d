//! Keeps the messages of unfinished work past their TTL.
//!
//! A hold is a position and not a time, because ids can be ahead of arrivals. It is not stored. A queue that is opened with
//! [`hold_ms`](crate::store::QueueSpec::hold_ms) holds everything until the broker has read its subscribers' checkpoints.

use std::collections::BTreeMap;

use hqueue_protocol::id::MessageId;
use parking_lot::RwLock;

/// The first held message of each partition of a queue.
///
/// Lowering a hold can show expired messages that are not deleted yet. To keep them gone, read the partition's statistics first.
#[derive(Debug)]
pub struct Holds(RwLock<State>);

#[derive(Debug)]
struct State {
    is_enabled: bool,
    /// A partition without an entry is held entirely.
    positions: BTreeMap<i16, MessageId>,
}

impl Holds {
    pub(crate) const fn new(is_enabled: bool) -> Self {
        Self(RwLock::new(State { is_enabled, positions: BTreeMap::new() }))
    }

    /// While holds are disabled, the positions are remembered and have no effect.
    pub fn set_enabled(&self, is_enabled: bool) {
        self.0.write().is_enabled = is_enabled;
    }

    /// Holds the messages at or after `from`, in place of the earlier hold. `MessageId::MAX` holds none.
    pub fn set(&self, partition: i16, from: MessageId) {
        self.0.write().positions.insert(partition, from);
    }

    #[must_use]
    pub fn get(&self, partition: i16) -> MessageId {
        let state = self.0.read();
        if state.is_enabled { state.positions.get(&partition).copied().unwrap_or(MessageId::MIN) } else { MessageId::MAX }
    }
}

/// Which blocks of one partition have expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cutoff {
    /// Blocks that arrived before this time are past the TTL.
    pub before_ms: i64,
    pub held_from: MessageId,
}

impl Cutoff {
    /// Nothing has expired.
    pub const NONE: Self = Self { before_ms: i64::MIN, held_from: MessageId::MAX };

    /// Whether the block that ends with `last` has expired.
    #[must_use]
    pub fn covers(self, last: MessageId, arrival_ms: i64) -> bool {
        arrival_ms < self.before_ms && last < self.held_from
    }

    /// Whether it covers every block that `other` covers.
    pub(crate) fn includes(self, other: Self) -> bool {
        self.before_ms >= other.before_ms && self.held_from >= other.held_from
    }
}
