//! A [`HistoryTable`] in memory.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use crate::delayed::Row;
use crate::store::StoreError;
use crate::{HistoryRow, HistoryTable};

/// The history of one queue, which outlives its handles.
#[derive(Debug, Default)]
pub struct HistoryRows(Mutex<BTreeMap<i16, Partition>>);

#[derive(Debug, Default)]
struct Partition {
    rows: BTreeMap<Bytes, HistoryRow>,
    /// No row is about an earlier message.
    oldest_ms: i64,
}

/// Returns the timestamp below which a partition's messages have gone, or fails if the handle is closed.
type Cutoff = dyn Fn(i16) -> Result<i64, StoreError> + Send + Sync;

/// One broker's handle. Each call first deletes the rows whose messages have gone.
pub struct MemoryHistory {
    stored: Arc<HistoryRows>,
    cutoff: Box<Cutoff>,
}

impl MemoryHistory {
    pub fn new(stored: Arc<HistoryRows>, cutoff: impl Fn(i16) -> Result<i64, StoreError> + Send + Sync + 'static) -> Self {
        Self { stored, cutoff: Box::new(cutoff) }
    }

    fn with<T>(&self, partition: i16, work: impl FnOnce(&mut Partition) -> T) -> Result<T, StoreError> {
        let mut all = self.stored.0.lock();
        let cutoff_ms = (self.cutoff)(partition)?;
        let stored = all.entry(partition).or_default();
        if stored.oldest_ms < cutoff_ms {
            stored.rows.retain(|_, row| row.message_ms >= cutoff_ms);
            stored.oldest_ms = stored.rows.values().map(|row| row.message_ms).min().unwrap_or(i64::MAX);
        }
        Ok(work(stored))
    }
}

impl fmt::Debug for MemoryHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryHistory").finish_non_exhaustive()
    }
}

impl HistoryTable for MemoryHistory {
    fn append(&self, rows: Vec<HistoryRow>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            for row in rows {
                self.with(row.partition, |stored| {
                    stored.oldest_ms = stored.oldest_ms.min(row.message_ms);
                    stored.rows.insert(row.key.clone(), row);
                })?;
            }
            Ok(())
        })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(async move {
            self.with(partition, |stored| {
                let rows = stored.rows.range(keys.start..).take_while(|(key, _)| **key < keys.end);
                rows.take(limit).map(|(key, row)| (key.clone(), row.value.clone())).collect()
            })
        })
    }
}
