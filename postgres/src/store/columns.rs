//! How ids, counters and topics are stored in columns.
//!
//! ```text
//! id       timestamp (8), sequence (2); big-endian, so that bytes sort like ids
//! topics   for each: length (4), name, messages (4); NULL if the block has too many to list
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::TopicTable;
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, accepts, to_sql_checked};

type Failure = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone, Copy, Debug)]
pub(super) struct Id(pub(super) MessageId);

pub(super) fn put_id(out: &mut impl BufMut, id: MessageId) {
    // A reader may ask for a position with negative parts.
    let id = id.max(MessageId::MIN);
    out.put_i64(id.timestamp);
    out.put_i16(id.sequence.max(0));
}

pub(super) fn take_id(bytes: &mut &[u8]) -> Option<MessageId> {
    Some(MessageId::new(bytes.try_get_i64().ok()?, bytes.try_get_i16().ok()?))
}

impl ToSql for Id {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Failure> {
        put_id(out, self.0);
        Ok(IsNull::No)
    }

    accepts!(BYTEA);
    to_sql_checked!();
}

impl FromSql<'_> for Id {
    fn from_sql(_: &Type, mut raw: &[u8]) -> Result<Self, Failure> {
        Ok(Self(take_id(&mut raw).ok_or("an id has 10 bytes")?))
    }

    accepts!(BYTEA);
}

/// A value whose clones share its memory.
#[derive(Clone, Debug)]
pub(super) struct Bytea(pub(super) Bytes);

impl ToSql for Bytea {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Failure> {
        // The rest of the message follows, and should not cause a large value to be copied again.
        out.reserve(self.0.len() + 512);
        out.extend_from_slice(&self.0);
        Ok(IsNull::No)
    }

    accepts!(BYTEA);
    to_sql_checked!();
}

/// Pieces that are sent as one value, without joining them first.
#[derive(Clone, Debug)]
pub(super) struct Joined(pub(super) Vec<Bytes>);

impl ToSql for Joined {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Failure> {
        // The rest of the message follows, and must not cause a reallocation.
        out.reserve(self.0.iter().map(|piece| piece.len()).sum::<usize>() + 64);
        self.0.iter().for_each(|piece| out.extend_from_slice(piece));
        Ok(IsNull::No)
    }

    accepts!(BYTEA);
    to_sql_checked!();
}

/// One field of each row, as an array parameter.
pub(super) fn column<'a, R, T>(rows: &'a [R], field: impl Fn(&'a R) -> T) -> Vec<T> {
    rows.iter().map(field).collect()
}

pub(super) fn id(row: &Row, column: &str) -> MessageId {
    row.get::<_, Id>(column).0
}

pub(super) fn unsigned(row: &Row, column: &str) -> u64 {
    row.get::<_, i64>(column).unsigned_abs()
}

pub(super) fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// How many of a block's ids precede `from`. They follow each other without a gap.
pub(super) fn ids_before(first: MessageId, from: MessageId) -> u64 {
    let ordinal = |id: MessageId| i128::from(id.timestamp) * 32_768 + i128::from(id.sequence.max(0));
    u64::try_from(ordinal(from) - ordinal(first)).unwrap_or(0)
}

pub(super) fn encode_topics(topics: &TopicTable) -> Option<Vec<u8>> {
    let TopicTable::Few(known) = topics else { return None };
    let mut out = Vec::new();
    for (topic, count) in known {
        out.put_u32(u32::try_from(topic.len()).ok()?);
        out.put_slice(topic);
        out.put_u32(*count);
    }
    Some(out)
}

/// A list that cannot be read counts as absent, which is always safe.
pub(super) fn decode_topics(bytes: Option<&[u8]>) -> TopicTable {
    let decode = |mut bytes: &[u8]| {
        let mut known = Vec::new();
        while !bytes.is_empty() {
            let length = bytes.try_get_u32().ok()? as usize;
            known.push((bytes.split_off(..length)?.into(), bytes.try_get_u32().ok()?));
        }
        Some(known)
    };
    bytes.and_then(decode).map_or(TopicTable::Many, TopicTable::Few)
}
