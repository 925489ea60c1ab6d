//! The record of waiting messages. Its rows are in `delayed` under the queue's uid followed by `w`.
//!
//! A failover can lose the last commits, and a write on top of that would leave a record with a hole. So a partition is acquired on
//! one server, and scans and writes fail on any other.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::{Change, DelayTable, Row};
use hqueue_storage::store::{IdRuns, StoreError};
use uuid::Uuid;

use super::columns::signed;
use super::fence::{self, DELAYED_BITS, Fence, IS_OURS, WAITING_BITS};
use super::owner::{Owned, each_owned, with_owner};
use super::pool::{Parameters, Pool, Role};
use super::queue::Queue;
use super::rows;
use super::shared::{failed, fenced};
use super::tables::{LONG_STATEMENT, Table};
use crate::error::Error;

const READING: &str = "reading waiting messages from PostgreSQL";
const WRITING: &str = "writing waiting messages to PostgreSQL";

/// A write of more rows takes milliseconds, which puts in the same commit would wait for.
const MAX_GROUPED_CHANGES: usize = 100;

#[derive(Debug)]
pub(super) struct WaitingRows {
    pub(super) queue: Arc<Queue>,
    pub(super) owned: Arc<Owned>,
}

impl WaitingRows {
    fn check_open(&self) -> Result<(), StoreError> {
        if self.owned.is_closed() { Err(StoreError::Closed) } else { Ok(()) }
    }

    fn fence(&self, partition: i16) -> Result<Fence, StoreError> {
        self.check_open()?;
        self.owned.with(partition, |held| held.state.waiting)?.ok_or(fenced(partition))
    }

    async fn raise_token(&self, partition: i16) -> Result<Fence, StoreError> {
        self.check_open()?;
        let (owner, token) = self.owned.with(partition, |held| {
            held.state.waiting = None;
            held.state.waiting_token += DELAYED_BITS + 1;
            (held.state.id, held.state.waiting_token)
        })?;
        let parameters: Parameters<'_> = &[&self.queue.table.key, &partition, &owner, &WAITING_BITS, &token];
        let answer = self.queue.client().attempt(Role::Write, Fence::RAISE, parameters).await.map_err(failed(WRITING))?;
        let fence = Fence { partition, owner, bits: WAITING_BITS, token, server: Some(answer.server) };
        if answer.rows.is_empty() { Err(fenced(partition)) } else { Ok(fence) }
    }
}

impl DelayTable for WaitingRows {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        Box::pin(async move {
            self.check_open()?;
            rows::partitions(&self.queue, &self.queue.table.waiting_key()).await.map_err(failed(READING))
        })
    }

    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let fence = self.raise_token(partition).await?;
            with_owner(&self.owned, partition, fence.owner, |held| held.state.waiting = Some(fence)).ok_or(fenced(partition))
        })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(async move {
            let sql = format!(
                "SELECT key, value FROM owners LEFT JOIN LATERAL (
                     SELECT key, value FROM delayed WHERE queue = $7 AND partition = $2 AND key >= $8 AND key < $9
                     ORDER BY key LIMIT $10) d ON true
                 WHERE {IS_OURS} ORDER BY key"
            );
            let Fence { owner, bits, token, server, .. } = self.fence(partition)?;
            let table = &self.queue.table;
            let start = keys.start.to_vec();
            let end = keys.end.to_vec();
            let parameters: Parameters<'_> =
                &[&table.key, &partition, &owner, &bits, &token, &server, &table.waiting_key(), &start, &end, &signed(limit)];
            let found = self.queue.client().query(Role::Read, &sql, parameters).await.map_err(failed(READING))?;
            if found.is_empty() { Err(fenced(partition)) } else { Ok(found.iter().filter_map(rows::decode).collect()) }
        })
    }

    fn get_many(&self, partition: i16, keys: Vec<Bytes>) -> BoxFuture<'_, Result<Vec<Option<Bytes>>, StoreError>> {
        Box::pin(async move {
            // The `LIMIT` makes each key a probe of the index, whatever the planner believes about the size of the table.
            let sql = format!(
                "SELECT key, value FROM owners LEFT JOIN LATERAL (
                     SELECT key, value FROM unnest($8::bytea[]) wanted, LATERAL (
                         SELECT key, value FROM delayed WHERE queue = $7 AND partition = $2 AND key = wanted LIMIT 1) r) d ON true
                 WHERE {IS_OURS}"
            );
            let Fence { owner, bits, token, server, .. } = self.fence(partition)?;
            let table = &self.queue.table;
            let wanted: Vec<Vec<u8>> = keys.iter().map(|key| key.to_vec()).collect();
            let parameters: Parameters<'_> =
                &[&table.key, &partition, &owner, &bits, &token, &server, &table.waiting_key(), &wanted];
            let found = self.queue.client().query(Role::Read, &sql, parameters).await.map_err(failed(READING))?;
            if found.is_empty() {
                return Err(fenced(partition));
            }
            let values: HashMap<Bytes, Bytes> = found.iter().filter_map(rows::decode).collect();
            Ok(keys.iter().map(|key| values.get(key).cloned()).collect())
        })
    }

    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let client = self.queue.client().transferring(changes.iter().map(Change::encoded_len).sum());
            let client = if changes.len() > MAX_GROUPED_CHANGES { client.alone() } else { client };
            let table = &self.queue.table;
            let writes = vec![(self.fence(partition)?, changes)];
            let applied = fence::write(client, table, &table.waiting_key(), writes).await.map_err(failed(WRITING))?;
            if applied == [true] { Ok(()) } else { Err(fenced(partition)) }
        })
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.check_open()?;
            for partition in each_owned(&self.owned, |partition, _| Some(partition)) {
                let Fence { owner, bits, token, .. } = self.raise_token(partition).await?;
                let is_ours = format!("partition = {partition} AND owner = {owner} AND (delay_token & ({bits})) = {token}");
                delete_at_once(&self.queue.shared.pool, self.queue.table.uid, &is_ours).await.map_err(failed(WRITING))?;
            }
            Ok(())
        })
    }

    /// No append depends on this table.
    fn retract<'a>(&'a self, _: i16, _: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// Deletes the rows of the partitions whose row in `owners` matches `condition`. Batches could leave a part of a record behind.
async fn delete_at_once(pool: &Pool, uid: Uuid, condition: &str) -> Result<(), Error> {
    let key = format!("decode('{}', 'hex')", uid.simple());
    let sql = format!(
        "DELETE FROM delayed WHERE queue = {key} || 'w'::bytea AND partition = ANY(ARRAY(
             SELECT partition FROM owners WHERE queue = {key} AND {condition} ORDER BY partition FOR SHARE))"
    );
    pool.for_queue(uid).script(Role::Admin, &sql, LONG_STATEMENT).await
}

/// Deletes the record of a queue that nobody has open. It spares a partition that is taken over meanwhile.
pub(super) async fn forget(pool: &Pool, uid: Uuid) -> Result<(), StoreError> {
    const OWNERS: &str = "SELECT owner FROM owners WHERE queue = $1";
    let owners = pool.for_queue(uid).query(Role::Read, OWNERS, &[&Table::of(uid).key]).await.map_err(failed(READING))?;
    let owners: Vec<String> = owners.iter().map(|row| row.get::<_, i64>(0).to_string()).collect();
    delete_at_once(pool, uid, &format!("owner = ANY('{{{}}}'::int8[])", owners.join(","))).await.map_err(failed(WRITING))
}

/// Deletes the records that are left of dropped queues.
pub(super) async fn delete_orphans(pool: &Pool) -> Result<(), Error> {
    // Visits one row of each queue.
    const ORPHANS: &str = "
        WITH RECURSIVE keys (name) AS (
            SELECT ''::bytea
            UNION ALL
            SELECT (SELECT queue FROM delayed WHERE queue > name ORDER BY queue LIMIT 1) FROM keys WHERE name IS NOT NULL)
        SELECT substr(name, 1, 16) FROM keys
        WHERE substr(name, 17) = 'w' AND NOT EXISTS (SELECT FROM queues WHERE uid = substr(keys.name, 1, 16))";
    for row in pool.for_store().alone().query(Role::Upkeep, ORPHANS, &[]).await? {
        let Ok(uid) = Uuid::from_slice(row.get(0)) else { continue };
        Table::delete_rows(pool.for_queue(uid), &Table::of(uid).waiting_key(), "true", &[]).await?;
    }
    Ok(())
}
