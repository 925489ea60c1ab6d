//! The rows that are in no run yet.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::row::{NewestMessages, message_of};
use crate::delayed::{Change, Value};

/// The memory of an entry in a map whose nodes are half full.
const ROW_BYTES: usize = 160;

#[derive(Debug, Default)]
pub(super) struct Recent {
    rows: BTreeMap<Bytes, Value>,
    pub(super) bytes: u64,
    /// The partition and the timestamp of the row about the oldest message.
    pub(super) oldest: Option<(i16, i64)>,
    pub(super) newest: NewestMessages,
}

impl Recent {
    pub(super) fn add(&mut self, changes: Vec<Change>) {
        for change in changes {
            self.bytes += change.encoded_len() as u64;
            self.oldest = self.oldest.into_iter().chain(message_of(&change)).min_by_key(|(_, message_ms)| *message_ms);
            self.newest.add(&change);
            self.rows.insert(change.key, change.value);
        }
    }

    pub(super) fn scan(&self, keys: &Range<Bytes>, limit: usize) -> Vec<Change> {
        let rows = self.rows.range(keys.clone()).take(limit);
        rows.map(|(key, value)| Change::of(key.clone(), value.clone())).collect()
    }

    pub(super) fn memory(&self) -> usize {
        self.bytes as usize + self.rows.len() * ROW_BYTES
    }
}
