//! The keys of the history. Numbers are big-endian, and each key ends with 8 bytes that make it unique.
//!
//! ```text
//! 'C'   8 cell         8 subscriber       What happened to the messages of a cell
//! 'R'   8 subscriber   8 last id          Ranges that were skipped or committed
//! 'T'   8 subscriber                      Filters that were replaced
//! 'D'   8 subscriber   8 inverted period  The calls that delivered messages, newest first
//! 'F'   8 subscriber   8 inverted period  The other calls
//! 'U'   8 subscriber   8 inverted number  How long its tasks usually take, newest first
//! ```
//!
//! `delayed/history.rs` has the rows that begin with 'P' and 'X'.
//!
//! A *cell* is a set of at most 512 possible ids. A lookup reads one cell, so its cost depends neither on the size of the history nor
//! on the order in which the messages were finished. Most milliseconds have few messages and some have thousands, so a cell of low
//! sequence numbers is long, and one of high numbers is tall:
//!
//! ```text
//! sequence  512..1024 |.|.|.|.|.|.|.|.|     1 ms each, and likewise above
//!             32..512 |.|.|.|.|.|.|.|.|     1 ms each
//!               4..32 |...|...|...|...|    16 ms each
//!                0..4 |...............|   128 ms each
//! ```

use std::ops::Range;

use bytes::{BufMut, Bytes};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::key_hash;

const CELL_IDS: i16 = 512;
/// A sequence number is a non-negative `i16`.
const SEQUENCE_BITS: u32 = 15;
/// A page of calls reads whole periods. This keeps them to a few thousand calls on a busy partition.
const PERIOD_MS: i64 = 256;
const UNIQUE_BYTES: usize = 8;
const MAX_KEY_BYTES: usize = 17 + UNIQUE_BYTES;

/// Tells a subscriber from the others of its queue, and from deleted ones that had its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriberId(u64);

impl SubscriberId {
    pub fn new(name: &str, created: i64) -> Self {
        // The odd factor spreads the time over all bits, so that it cannot cancel a small difference between two names.
        Self(key_hash(name.as_bytes()) ^ created.cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    /// The subscriber of a row of a cell or of filters.
    pub(super) fn of_key(key: &[u8]) -> Option<Self> {
        number_before_end(key).map(Self)
    }
}

/// The rows of one subscriber that differ only in their last bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// The cell that begins with this id.
    Cell(MessageId),
    /// Ranges that end with this id.
    Ranges(MessageId),
    Filters,
    Calls {
        are_delivered: bool,
        period: u64,
    },
    /// Each such row replaces those with lower numbers.
    RunTimes(u64),
}

impl Place {
    pub(super) fn calls(are_delivered: bool, ended_ms: i64) -> Self {
        Self::Calls { are_delivered, period: (ended_ms / PERIOD_MS).max(0).cast_unsigned() }
    }

    pub(super) fn key(self, subscriber: SubscriberId, unique: u64) -> Bytes {
        let (kind, first, second) = match self {
            Self::Cell(first) => (b'C', ordinal(first).cast_unsigned(), Some(subscriber.0)),
            Self::Ranges(last) => (b'R', subscriber.0, Some(ordinal(last).cast_unsigned())),
            Self::Filters => (b'T', subscriber.0, None),
            Self::Calls { are_delivered: true, period } => (b'D', subscriber.0, Some(!period)),
            Self::Calls { are_delivered: false, period } => (b'F', subscriber.0, Some(!period)),
            Self::RunTimes(number) => (b'U', subscriber.0, Some(!number)),
        };
        let mut key = Vec::with_capacity(MAX_KEY_BYTES);
        key.put_u8(kind);
        key.put_u64(first);
        if let Some(second) = second {
            key.put_u64(second);
        }
        key.put_u64(unique);
        key.into()
    }

    /// The keys of a subscriber from this place up to and including `last`.
    pub(super) fn through(self, last: Self, subscriber: SubscriberId) -> Range<Bytes> {
        self.key(subscriber, 0)..after(&last.key(subscriber, u64::MAX))
    }

    /// The keys of a cell or of the filters, for one subscriber or for all.
    pub(super) fn keys(self, subscriber: Option<SubscriberId>) -> Range<Bytes> {
        let first = self.key(subscriber.unwrap_or(SubscriberId(0)), 0);
        let last = self.key(subscriber.unwrap_or(SubscriberId(u64::MAX)), u64::MAX);
        first..after(&last)
    }
}

/// The cell of an id, and its last id in the same millisecond.
pub(super) const fn cell_of(id: MessageId) -> (Place, MessageId) {
    let (first, last, length_ms) = match id.sequence {
        ..4 => (0, 3, 128),
        4..32 => (4, 31, 16),
        32..CELL_IDS => (32, CELL_IDS - 1, 1),
        high => (high & !(CELL_IDS - 1), high | (CELL_IDS - 1), 1),
    };
    let start = MessageId::new(id.timestamp - id.timestamp % length_ms, first);
    (Place::Cell(start), MessageId::new(id.timestamp, last))
}

/// When the period of a row of calls begins.
pub(super) fn period_start_ms(key: &[u8]) -> Option<i64> {
    i64::try_from(!number_before_end(key)?).ok()?.checked_mul(PERIOD_MS)
}

/// The number of a row of run times.
pub(super) fn run_times_number(key: &[u8]) -> Option<u64> {
    Some(!number_before_end(key)?)
}

fn number_before_end(key: &[u8]) -> Option<u64> {
    let (rest, _) = key.split_last_chunk::<UNIQUE_BYTES>()?;
    rest.last_chunk().copied().map(u64::from_be_bytes)
}

/// The lowest key that sorts after this one.
pub(super) fn after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// An id as a non-negative number, in the same order.
pub(super) fn ordinal(id: MessageId) -> i64 {
    id.timestamp.saturating_mul(1 << SEQUENCE_BITS).saturating_add(id.sequence.into()).max(0)
}

pub(super) fn id_of(ordinal: i64) -> MessageId {
    let sequence = ordinal.rem_euclid(1 << SEQUENCE_BITS);
    MessageId::new(ordinal >> SEQUENCE_BITS, sequence.try_into().unwrap_or(0))
}
