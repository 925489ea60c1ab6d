//! What a store provides for the history of deliveries.

use std::fmt::Debug;
use std::ops::Range;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::delayed::Row;
use crate::model::error::StoreError;

/// The directory of a queue's history in the local log, within that of the queue.
pub(crate) const DIR: &str = "history";

/// A row that is about to be added to a [`HistoryTable`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryRow {
    pub partition: i16,
    /// 1 to 64 bytes.
    pub key: Bytes,
    /// Up to 1 MiB.
    pub value: Bytes,
    /// The timestamp of the newest message that the row is about. For a delayed message, that can be in the future.
    pub message_ms: i64,
}

impl HistoryRow {
    #[must_use]
    pub const fn new(partition: i16, key: Bytes, value: Bytes, message_ms: i64) -> Self {
        Self { partition, key, value, message_ms }
    }
}

/// One ordered map per partition of a queue, whose rows never change.
///
/// Each row records something that has happened, and nothing depends on its absence. So the table needs no ownership, all calls may
/// overlap, and a failure affects nothing else. The store deletes a row some time after the messages up to its `message_ms` have gone.
/// It may also give rows up because they are damaged, or to make room for messages.
pub trait HistoryTable: Debug + Send + Sync + 'static {
    /// Adds up to 4 MiB of rows, as durably as the queue's messages. After an error, any of them may exist. Adding a row again is harmless.
    fn append(&self, rows: Vec<HistoryRow>) -> BoxFuture<'_, Result<(), StoreError>>;

    /// The first `limit` rows in `keys`. This creates nothing.
    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>>;

    /// When and why rows were last given up before their time, in milliseconds since 1970.
    fn last_loss(&self) -> Option<(i64, String)> {
        None
    }
}
