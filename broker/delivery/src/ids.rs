//! Message ids as numbers, so that consecutive messages can be counted and split without their bodies.

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use smallvec::SmallVec;

/// An id as one number. The messages of a put have consecutive ordinals.
pub type Ordinal = u64;

/// A sequence number is a non-negative `i16`.
const SEQUENCE_BITS: u32 = 15;

pub fn ordinal(id: MessageId) -> Ordinal {
    let timestamp = u64::try_from(id.timestamp).unwrap_or(0);
    timestamp.saturating_mul(1 << SEQUENCE_BITS).saturating_add(u64::try_from(id.sequence).unwrap_or(0))
}

pub fn id_of(ordinal: Ordinal) -> MessageId {
    let timestamp = i64::try_from(ordinal >> SEQUENCE_BITS).unwrap_or(i64::MAX);
    MessageId::new(timestamp, i16::try_from(ordinal % (1 << SEQUENCE_BITS)).unwrap_or(0))
}

/// A point between two messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark {
    /// The id before this point.
    pub after: Ordinal,
    /// How many messages the subscriber had read at this point.
    pub offset: u64,
}

impl Mark {
    /// The lowest id after this point.
    pub const fn next(self) -> Ordinal {
        self.after.saturating_add(1)
    }
}

/// Messages with consecutive ids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Run {
    /// The checkpoint once every earlier message is finished.
    pub start: Mark,
    pub first: Ordinal,
    pub count: u32,
}

impl Run {
    /// The parts before and after one of its messages, unless they are empty.
    pub fn without(self, id: Ordinal) -> impl DoubleEndedIterator<Item = Self> {
        [self.below(id), self.from(id + 1)].into_iter().filter(|run| run.count > 0)
    }

    pub const fn end(self) -> Ordinal {
        self.first + self.count as u64
    }

    /// How many of its messages have a lower id than `limit`.
    pub fn count_below(self, limit: Ordinal) -> u32 {
        u32::try_from(limit.saturating_sub(self.first)).unwrap_or(u32::MAX).min(self.count)
    }

    /// The part with lower ids than `limit`.
    pub fn below(self, limit: Ordinal) -> Self {
        Self { count: self.count_below(limit), ..self }
    }

    /// The part from `limit` on. If that is empty, it still marks the point after the run.
    pub fn from(self, limit: Ordinal) -> Self {
        let skipped = self.count_below(limit);
        if skipped == 0 {
            return self;
        }
        let first = self.first + u64::from(skipped);
        let start = Mark { after: first - 1, offset: self.start.offset + u64::from(skipped) };
        Self { start, first, count: self.count - skipped }
    }
}

/// A [`Run`] in half the memory, for long lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    pub first: Ordinal,
    pub count: u32,
    /// The lower half of its offset, which is enough to recognise its neighbours.
    offset: u32,
}

impl Span {
    pub const fn of(run: Run) -> Self {
        let [a, b, c, d, ..] = run.start.offset.to_le_bytes();
        Self { first: run.first, count: run.count, offset: u32::from_le_bytes([a, b, c, d]) }
    }

    pub const fn end(self) -> Ordinal {
        self.first + self.count as u64
    }

    /// Whether it was read directly after the other one.
    pub const fn follows(self, other: Self) -> bool {
        self.offset == other.offset.wrapping_add(other.count)
    }

    /// The part with ids in `from..to`, which may be empty.
    pub fn within(self, from: Ordinal, to: Ordinal) -> Self {
        let start = Mark { after: 0, offset: self.offset.into() };
        Self::of(Run { start, first: self.first, count: self.count }.below(to).from(from))
    }
}

/// Whether the messages of a slice have consecutive ids.
pub fn is_dense(slice: &StoredSlice) -> bool {
    ordinal(slice.last).checked_sub(ordinal(slice.first)).map(|distance| distance + 1) == Some(slice.count.into())
}

/// Splits a slice into dense parts whose messages have the same label. The parts share its memory.
pub fn split<L: PartialEq>(
    slice: &StoredSlice,
    label: impl Fn(&StoredMessage<'_>) -> L,
    parts: &mut SmallVec<[(L, StoredSlice); 1]>,
) {
    let mut messages = slice.messages().flatten().map(|message| (label(&message), message.id, message.raw.len())).peekable();
    let mut start = 0;
    while let Some((label, first, mut bytes)) = messages.next() {
        let mut last = first;
        let mut count = 1;
        while let Some((_, id, more)) = messages.next_if(|(other, id, _)| *other == label && *id == last.successor()) {
            last = id;
            bytes += more;
            count += 1;
        }
        parts.push((label, StoredSlice { bytes: slice.bytes.slice(start..start + bytes), count, first, last }));
        start += bytes;
    }
}
