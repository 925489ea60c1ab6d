//! A row as a [`Change`]. Its key starts with the partition (2), and its value with the timestamp of its message (8).

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};

use crate::HistoryRow;
use crate::delayed::{Change, Value};

/// Tells whether all messages of a partition up to and including a timestamp have gone for good.
pub(crate) type HaveGone<'a> = &'a dyn Fn(i16, i64) -> bool;

pub(super) fn encode(rows: Vec<HistoryRow>) -> Bytes {
    const OVERHEAD: usize = Change::OVERHEAD + size_of::<i16>() + size_of::<i64>();
    let mut out = Vec::with_capacity(rows.iter().map(|row| OVERHEAD + row.key.len() + row.value.len()).sum());
    for row in rows {
        let key = [&row.partition.to_be_bytes(), &row.key[..]].concat();
        let value = [&row.message_ms.to_be_bytes(), &row.value[..]].concat();
        Change::put(key.into(), value).encode(&mut out);
    }
    out.into()
}

/// The result is a copy, so that it does not keep a whole block in memory.
pub(super) fn decode(change: &Change) -> Option<HistoryRow> {
    let (partition, message_ms) = message_of(change)?;
    let key = Bytes::copy_from_slice(change.key.get(size_of::<i16>()..)?);
    let value = Bytes::copy_from_slice(value_of(change).get(size_of::<i64>()..)?);
    Some(HistoryRow::new(partition, key, value, message_ms))
}

pub(super) fn value_of(change: &Change) -> &[u8] {
    match &change.value {
        Value::Present(value) => value,
        Value::Deleted { .. } => &[],
    }
}

/// The partition and the timestamp.
pub(super) fn message_of(change: &Change) -> Option<(i16, i64)> {
    Some((i16::from_be_bytes(*change.key.first_chunk()?), value_of(change).try_get_i64().ok()?))
}

/// The timestamp of the newest message in each partition that some rows are about. An entry is stored as partition (2), timestamp (8).
#[derive(Clone, Debug, Default)]
pub(super) struct NewestMessages(BTreeMap<i16, i64>);

impl NewestMessages {
    pub(super) fn add(&mut self, change: &Change) {
        if let Some((partition, message_ms)) = message_of(change) {
            let newest_ms = self.0.entry(partition).or_insert(message_ms);
            *newest_ms = message_ms.max(*newest_ms);
        }
    }

    pub(super) fn newest(&self) -> Option<(i16, i64)> {
        self.iter().max_by_key(|(_, message_ms)| *message_ms)
    }

    pub(super) fn have_all_gone(&self, have_gone: HaveGone<'_>) -> bool {
        self.iter().all(|(partition, message_ms)| have_gone(partition, message_ms))
    }

    pub(super) fn have_gone_until(&self, until_ms: i64, have_gone: HaveGone<'_>) -> bool {
        self.iter().all(|(partition, message_ms)| have_gone(partition, message_ms.min(until_ms)))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (partition, message_ms) in self.iter() {
            out.put_i16(partition);
            out.put_i64(message_ms);
        }
        out
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Self {
        Self(std::iter::from_fn(|| Some((bytes.try_get_i16().ok()?, bytes.try_get_i64().ok()?))).collect())
    }

    fn iter(&self) -> impl Iterator<Item = (i16, i64)> {
        self.0.iter().map(|(partition, message_ms)| (*partition, *message_ms))
    }
}
