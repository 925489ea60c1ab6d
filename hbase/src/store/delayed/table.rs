//! Implements [`DelayTable`] on the head rows.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::{Change, DelayTable, Row, Value};
use hqueue_storage::engine::Partitions;
use hqueue_storage::store::{IdRuns, StoreError};
use parking_lot::Mutex;

use super::head::Head;
use super::rows::{DelayedRows, FOREVER, unreadable};
use crate::gateway::GatewayError;
use crate::schema::{KEY_LEN, row_key};
use crate::store::owner::Owner;
use crate::store::queue_table::QueueTable;
use crate::store::shared::failed;

/// The key of a change that deletes rows of the queue's table. Its value is their row keys.
const RETRACTION: &[u8] = b"";

#[derive(Debug)]
pub(in crate::store) struct HBaseDelayTable {
    queue: Arc<QueueTable>,
    owned: Arc<Partitions<Owner>>,
    rows: DelayedRows,
    /// The last head that this broker wrote, for each acquired partition that has one.
    heads: Mutex<HashMap<i16, Head>>,
}

impl HBaseDelayTable {
    pub(in crate::store) fn new(queue: Arc<QueueTable>, owned: Arc<Partitions<Owner>>) -> Self {
        Self { rows: DelayedRows::new(&queue.shared, queue.identity.incarnation), queue, owned, heads: Mutex::default() }
    }

    fn head(&self, partition: i16) -> Option<Head> {
        self.heads.lock().get(&partition).copied()
    }

    async fn commit(&self, partition: i16, old: Option<Head>, changes: &[Change]) -> Result<Head, GatewayError> {
        let (new, durability) = (Head::after(old, self.queue.shared.clock.now_ms()), self.queue.policy.durability());
        let old = old.map(Head::encode);
        self.rows.swap_head(partition, (old.as_deref(), new), changes, durability).await?;
        match changes {
            [Change { key, value: Value::Present(rows), .. }] if *key == RETRACTION => {
                let keys: Vec<_> = rows.chunks(KEY_LEN).map(<[u8]>::to_vec).collect();
                self.rows.delete(&self.queue.rows_name, &keys, FOREVER, durability).await?;
            }
            _ => self.rows.apply(partition, new.version, changes, durability).await?,
        }
        self.heads.lock().insert(partition, new);
        Ok(new)
    }

    fn run<'a, T>(
        &'a self,
        job: impl Future<Output = Result<T, GatewayError>> + Send + 'a,
    ) -> BoxFuture<'a, Result<T, StoreError>> {
        Box::pin(async move {
            if self.owned.is_closed() {
                return Err(StoreError::Closed);
            }
            job.await.map_err(failed("accessing delayed messages in HBase"))
        })
    }
}

impl DelayTable for HBaseDelayTable {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        self.run(async { Ok(self.rows.partitions().await?.into_iter().collect()) })
    }

    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        self.run(async move {
            self.heads.lock().remove(&partition);
            let is_marked = self.rows.is_marked(partition).await?;
            let Some(stored) = self.rows.stored_head(partition).await? else {
                let message = format!(
                    "the rows of partition {partition} are missing from table {}. Restore it from a snapshot, \
                     or truncate the queue to give up all of its messages",
                    self.rows.table
                );
                return if is_marked { Err(GatewayError::Failed { message, can_retry: false }) } else { Ok(()) };
            };
            let (old, last_write) = stored.decode().ok_or_else(unreadable)?;
            let new = self.commit(partition, Some(old), &Change::decode_all(last_write).ok_or_else(unreadable)?).await?;
            if is_marked { Ok(()) } else { self.rows.mark(partition, new.version).await }
        })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        self.run(async move {
            let Some(head) = self.head(partition) else { return Ok(Vec::new()) };
            self.rows.scan(partition, keys, head.floor, limit).await?.ok_or_else(unreadable)
        })
    }

    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        self.run(async move {
            if let Some(old) = self.head(partition) {
                return self.commit(partition, Some(old), &changes).await.map(drop);
            }
            self.rows.create_table().await?;
            let new = self.commit(partition, None, &changes).await?;
            self.rows.mark(partition, new.version).await
        })
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        self.run(self.rows.truncate(|_| true, self.queue.policy.durability()))
    }

    fn retract<'a>(&'a self, partition: i16, ids: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        // An owner that has stored no record has sent no rows, and the next owner may use the same ids.
        match self.owned.with(partition, |held| held.state.is_marked()) {
            Ok(true) => {}
            unmarked => return Box::pin(std::future::ready(unmarked.map(drop))),
        }
        let rows: Vec<u8> = ids.iter().flat_map(|id| row_key(partition, id)).collect();
        self.write(partition, vec![Change::put(Bytes::from_static(RETRACTION), rows)])
    }
}
