//! The record of waiting messages, on head rows of its own.
//!
//! Its calls check more than those for delayed messages, because a row that is silently missing would count as a finished message.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::{Change, DelayTable, Row};
use hqueue_storage::engine::Partitions;
use hqueue_storage::store::{IdRuns, StoreError};
use parking_lot::Mutex;

use super::head::Head;
use super::rows::DelayedRows;
use crate::gateway::GatewayError;
use crate::store::owner::Owner;
use crate::store::queue_table::QueueTable;
use crate::store::shared::{Shared, failed};
use crate::table::{self, TableName};

#[derive(Debug)]
pub(in crate::store) struct HBaseWaitingTable {
    queue: Arc<QueueTable>,
    owned: Arc<Partitions<Owner>>,
    rows: DelayedRows,
    /// The last head that this broker wrote, for each acquired partition.
    heads: Mutex<HashMap<i16, Head>>,
}

fn remote(error: GatewayError) -> StoreError {
    failed("accessing waiting messages in HBase")(error)
}

impl HBaseWaitingTable {
    pub(in crate::store) fn new(queue: Arc<QueueTable>, owned: Arc<Partitions<Owner>>) -> Self {
        Self { rows: DelayedRows::waiting(&queue.shared, queue.identity.incarnation), queue, owned, heads: Mutex::default() }
    }

    fn check_open(&self) -> Result<(), StoreError> {
        if self.owned.is_closed() { Err(StoreError::Closed) } else { Ok(()) }
    }

    /// If this succeeds, a head that was read before is not that of a later owner.
    fn check_owner(&self, partition: i16) -> Result<(), StoreError> {
        self.check_open()?;
        let session = self.owned.with(partition, |held| held.session)?;
        if self.owned.is_current(session) { Ok(()) } else { Err(taken_over(partition)) }
    }

    fn head(&self, partition: i16) -> Result<Head, StoreError> {
        self.check_owner(partition)?;
        self.heads.lock().get(&partition).copied().ok_or(taken_over(partition))
    }

    fn damaged(&self, partition: i16) -> StoreError {
        let reason = format!("the waiting messages of partition {partition} are missing or damaged");
        StoreError::Damaged { path: format!("HBase table {}", self.rows.table).into(), reason }
    }

    async fn commit(&self, partition: i16, old: Option<Head>, changes: &[Change]) -> Result<Head, StoreError> {
        let new = Head::after(old, self.queue.shared.clock.now_ms());
        let durability = self.queue.policy.durability();
        let old = old.map(Head::encode);
        self.rows.swap_head(partition, (old.as_deref(), new), changes, durability).await.map_err(remote)?;
        self.rows.apply(partition, new.version, changes, durability).await.map_err(remote)?;
        self.heads.lock().insert(partition, new);
        Ok(new)
    }
}

const fn taken_over(partition: i16) -> StoreError {
    StoreError::NotHeld { partition, reason: "another broker may have taken it over" }
}

impl DelayTable for HBaseWaitingTable {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        Box::pin(async {
            self.check_open()?;
            Ok(self.rows.partitions().await.map_err(remote)?.into_iter().collect())
        })
    }

    /// Creates the head if there is none, which fences a former owner's first write.
    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.heads.lock().remove(&partition);
            self.check_owner(partition)?;
            let is_marked = self.rows.is_marked(partition).await.map_err(remote)?;
            let (old, last_write) = match self.rows.stored_head(partition).await.map_err(remote)? {
                Some(stored) => {
                    let decoded = stored.decode().and_then(|(head, changes)| Some((Some(head), Change::decode_all(changes)?)));
                    decoded.ok_or_else(|| self.damaged(partition))?
                }
                None if is_marked => return Err(self.damaged(partition)),
                None => {
                    self.rows.create_table().await.map_err(remote)?;
                    (None, Vec::new())
                }
            };
            self.check_owner(partition)?;
            let new = self.commit(partition, old, &last_write).await?;
            if is_marked { Ok(()) } else { self.rows.mark(partition, new.version).await.map_err(remote) }
        })
    }

    /// No rows may also mean that the table was truncated or replaced, which the head shows.
    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(async move {
            let head = self.head(partition)?;
            let rows = self.rows.scan(partition, keys, head.floor, limit).await.map_err(remote)?;
            let rows = rows.ok_or_else(|| self.damaged(partition))?;
            if !rows.is_empty() {
                return Ok(rows);
            }
            match self.rows.current_head(partition).await.map_err(remote)? {
                Some(current) if current == head => Ok(rows),
                Some(_) => Err(taken_over(partition)),
                None => Err(self.damaged(partition)),
            }
        })
    }

    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move { self.commit(partition, Some(self.head(partition)?), &changes).await.map(drop) })
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async {
            self.check_open()?;
            self.heads.lock().clear();
            let is_ours = |partition| self.check_owner(partition).is_ok();
            self.rows.truncate(is_ours, self.queue.policy.durability()).await.map_err(remote)
        })
    }

    /// No append depends on this table.
    fn retract<'a>(&'a self, _: i16, _: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// Deletes the record of the queue with this table and uid, which nobody has open.
pub(in crate::store) async fn forget_waiting(shared: &Arc<Shared>, name: &TableName, uid: uuid::Uuid) -> Result<(), StoreError> {
    let found = table::describe(&shared.gateways, name, shared.read_deadline()).await.map_err(remote)?;
    let Some(identity) = found.and_then(|found| found.identity).filter(|identity| identity.uid == uid) else { return Ok(()) };
    DelayedRows::waiting(shared, identity.incarnation).truncate(|_| true, None).await.map_err(remote)
}
