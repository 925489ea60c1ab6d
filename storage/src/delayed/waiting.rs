//! What the tables of waiting messages have in common, whatever the store.
//!
//! A row that a scan misses would count as a finished message. So a scan never overlaps with a write of its partition, and fails
//! whenever the rows are uncertain: before `acquire`, and after `clear` or a write that failed or was cancelled.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::RwLock;

use super::fronts::Fronts;
use super::table::{Change, DelayTable, Row};
use crate::model::append::IdRuns;
use crate::model::error::StoreError;

/// `Some` while the partition is acquired. Scans share the lock.
type Access = RwLock<Option<Mutex<Fronts>>>;

#[derive(Debug)]
pub(crate) struct WaitingTable {
    rows: Arc<dyn DelayTable>,
    /// Exclusive during `clear`. Locked before a partition.
    in_use: RwLock<()>,
    partitions: Mutex<HashMap<i16, Arc<Access>>>,
}

impl WaitingTable {
    pub(crate) fn around(rows: Arc<dyn DelayTable>) -> Arc<dyn DelayTable> {
        Arc::new(Self { rows, in_use: RwLock::default(), partitions: Mutex::default() })
    }

    fn access(&self, partition: i16) -> Arc<Access> {
        Arc::clone(self.partitions.lock().entry(partition).or_default())
    }
}

const fn not_acquired(partition: i16) -> StoreError {
    StoreError::NotHeld { partition, reason: "its record of waiting messages is not acquired" }
}

impl DelayTable for WaitingTable {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        Box::pin(async {
            let _in_use = self.in_use.read().await;
            self.rows.partitions().await
        })
    }

    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let _in_use = self.in_use.read().await;
            let mut access = self.access(partition).write_owned().await;
            *access = None;
            self.rows.acquire(partition).await?;
            *access = Some(Mutex::default());
            Ok(())
        })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(async move {
            let _in_use = self.in_use.read().await;
            let access = self.access(partition).read_owned().await;
            let fronts = access.as_ref().ok_or_else(|| not_acquired(partition))?;
            let rest = fronts.lock().skip(&keys.start)..keys.end.clone();
            if rest.is_empty() || limit == 0 {
                return Ok(Vec::new());
            }
            let started = Instant::now();
            let rows = self.rows.scan(partition, rest, limit).await?;
            fronts.lock().learn(&keys, rows.first().map(|(key, _)| key), started.elapsed());
            Ok(rows)
        })
    }

    fn get_many(&self, partition: i16, keys: Vec<Bytes>) -> BoxFuture<'_, Result<Vec<Option<Bytes>>, StoreError>> {
        Box::pin(async move {
            let _in_use = self.in_use.read().await;
            let access = self.access(partition).read_owned().await;
            access.as_ref().ok_or_else(|| not_acquired(partition))?;
            self.rows.get_many(partition, keys).await
        })
    }

    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let _in_use = self.in_use.read().await;
            let mut access = self.access(partition).write_owned().await;
            let mut fronts = access.take().ok_or_else(|| not_acquired(partition))?;
            fronts.get_mut().apply(&changes);
            self.rows.write(partition, changes).await?;
            *access = Some(fronts);
            Ok(())
        })
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async {
            let _alone = self.in_use.write().await;
            self.partitions.lock().clear();
            self.rows.clear().await
        })
    }

    /// No append depends on this table.
    fn retract<'a>(&'a self, _: i16, _: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}
