//! The keys of a record's rows. Numbers are big-endian.
//!
//! ```text
//! 8 token   'a'                                    the head, as JSON
//! 8 token   'b'   1 class   8 order   16 lane      a lane, by what it waits for
//! 8 token   'c'             8 place   16 lane      the same, by its oldest message
//! 8 token   'd'                       16 lane      the same, by its key; loose lanes have no such row
//! 8 token   'e'   16 lane   8 end                  a piece of a backlog
//! 8 token   'f'                       16 lane      a side lane of a parallel key, for commands about that key
//! ```

use std::ops::Range;

use bytes::Bytes;

use crate::ids::Ordinal;
use crate::lanes::{Class, Lane, LaneId, Stored};

pub type Token = u64;

/// A position in an index. Those by name have no order.
pub type Cursor = (u64, LaneId);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Index {
    Class(Class),
    Age,
    Key,
    /// Only 0.1.6 reads this index. It may still take a partition over.
    Side,
}

fn join(token: Token, parts: &[&[u8]]) -> Bytes {
    let mut key = Vec::with_capacity(size_of::<Token>() + parts.iter().map(|part| part.len()).sum::<usize>());
    key.extend(token.to_be_bytes());
    for part in parts {
        key.extend_from_slice(part);
    }
    key.into()
}

/// The first key that sorts after this one.
fn successor(key: &Bytes) -> Bytes {
    [key, &[0][..]].concat().into()
}

pub fn only(key: Bytes) -> Range<Bytes> {
    let end = successor(&key);
    key..end
}

pub fn head_key(token: Token) -> Bytes {
    join(token, &[b"a"])
}

/// The keys of all rows of a record, of which the head is the first.
pub fn rows_of(token: Token) -> Range<Bytes> {
    head_key(token)..join(token, &[&[u8::MAX]])
}

pub fn token_of(key: &[u8]) -> Option<Token> {
    key.first_chunk().copied().map(Token::from_be_bytes)
}

pub fn piece_key(token: Token, lane: LaneId, end: Ordinal) -> Bytes {
    join(token, &[b"e", &lane.to_be_bytes(), &end.to_be_bytes()])
}

/// The indexes that have a row of this lane, each with its order there.
pub fn rows_of_lane(lane: &Lane, stored: Option<Stored>) -> [Option<(Index, u64)>; 4] {
    let Some(stored) = stored else { return [None; 4] };
    [
        Some((Index::Class(stored.class), stored.order)),
        Some((Index::Age, stored.place)),
        (!lane.kind.is_loose()).then_some((Index::Key, 0)),
        (lane.is_side() && lane.key.is_some()).then_some((Index::Side, 0)),
    ]
}

impl Index {
    pub fn key(self, token: Token, (order, lane): Cursor) -> Bytes {
        let order = order.to_be_bytes();
        let lane = lane.to_be_bytes();
        match self {
            Self::Class(class) => join(token, &[b"b", &[class.number()], &order, &lane]),
            Self::Age => join(token, &[b"c", &order, &lane]),
            Self::Key => join(token, &[b"d", &lane]),
            Self::Side => join(token, &[b"f", &lane]),
        }
    }

    pub fn keys_from(self, token: Token, from: Cursor) -> Range<Bytes> {
        self.keys_between(token, from, (u64::MAX, LaneId::MAX))
    }

    pub fn keys_between(self, token: Token, from: Cursor, last: Cursor) -> Range<Bytes> {
        self.key(token, from)..successor(&self.key(token, last))
    }

    pub fn cursor_of(self, key: &[u8]) -> Option<Cursor> {
        let (rest, lane) = key.split_last_chunk()?;
        let order = if matches!(self, Self::Key | Self::Side) { 0 } else { u64::from_be_bytes(*rest.last_chunk()?) };
        Some((order, LaneId::from_be_bytes(*lane)))
    }
}
