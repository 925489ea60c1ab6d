//! Implements [`HistoryTable`].

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::Row;
use hqueue_storage::engine::Partitions;
use hqueue_storage::store::StoreError;
use hqueue_storage::{HistoryRow, HistoryTable};
use parking_lot::Mutex;

use super::table::{name, prepare};
use crate::gateway::{GatewayError, PutCall};
use crate::store::delayed::{scan_values, value_cell};
use crate::store::owner::Owner;
use crate::store::queue_table::QueueTable;
use crate::store::shared::failed;
use crate::table::{self, TableName};

/// HBase warns about batches of more than 5,000 rows, and can be set to reject them.
const ROWS_PER_CALL: usize = 4000;

#[derive(Debug)]
pub(in crate::store) struct HBaseHistory {
    queue: Arc<QueueTable>,
    owned: Arc<Partitions<Owner>>,
    table: TableName,
    known: Mutex<Known>,
}

/// What has been checked since the last error.
#[derive(Clone, Copy, Debug, Default)]
struct Known {
    is_readable: bool,
    /// The queue's TTL when the table was prepared. The table is prepared again when that changes.
    ttl_ms: Option<i64>,
}

impl HBaseHistory {
    pub(in crate::store) fn new(queue: Arc<QueueTable>, owned: Arc<Partitions<Owner>>) -> Self {
        Self { table: name(&queue.shared, queue.identity.incarnation), queue, owned, known: Mutex::default() }
    }

    async fn put(&self, rows: &[HistoryRow]) -> Result<(), GatewayError> {
        let shared = &self.queue.shared;
        let ttl_ms = Some(self.owned.spec.ttl_ms());
        if self.known.lock().ttl_ms != ttl_ms {
            prepare(&self.queue).await?;
            *self.known.lock() = Known { is_readable: true, ttl_ms };
        }
        let now_ms = self.owned.now().latest_ms;
        let mut call = PutCall::new(&self.table.for_rows(), self.queue.policy.durability(), 0);
        for row in rows {
            // A message expires by its arrival, which can be later than its id says.
            let expires_from_ms = row.message_ms.max(now_ms);
            call.row(&[&row.partition.to_be_bytes(), &row.key[..]].concat(), expires_from_ms, value_cell(&row.value));
        }
        shared.gateways.repeat(PutCall::METHOD, call.finish(), shared.write_deadline()).await.map(drop)
    }

    async fn is_readable(&self) -> Result<bool, GatewayError> {
        let shared = &self.queue.shared;
        if self.known.lock().is_readable {
            return Ok(true);
        }
        if !table::exists(&shared.gateways, &self.table, shared.read_deadline()).await? {
            return Ok(false);
        }
        // An interrupted truncation leaves it disabled.
        table::set_enabled(&shared.gateways, &self.table, true, shared.read_deadline()).await?;
        self.known.lock().is_readable = true;
        Ok(true)
    }

    async fn run<T>(&self, job: impl Future<Output = Result<T, GatewayError>>) -> Result<T, StoreError> {
        if self.owned.is_closed() {
            return Err(StoreError::Closed);
        }
        job.await.inspect_err(|_| *self.known.lock() = Known::default()).map_err(failed("accessing history in HBase"))
    }
}

impl HistoryTable for HBaseHistory {
    fn append(&self, rows: Vec<HistoryRow>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.run(async move {
            for rows in rows.chunks(ROWS_PER_CALL) {
                self.put(rows).await?;
            }
            Ok(())
        }))
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(self.run(async move {
            if keys.is_empty() || !self.is_readable().await? {
                return Ok(Vec::new());
            }
            let rows = scan_values(&self.queue.shared, &self.table, &partition.to_be_bytes(), keys, None, limit).await?;
            Ok(rows.into_iter().flatten().collect())
        }))
    }
}
