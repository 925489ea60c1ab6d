//! Describes a table whose queue is no longer known, so that `create --adopt` can bring it back.

use std::sync::Arc;

use hqueue_storage::engine::View;
use hqueue_storage::holds::Cutoff;
use hqueue_storage::store::{Leftover, StoreError, StoredQueue};

use super::count::Counter;
use super::delayed::DelayedRows;
use super::page::PartitionRows;
use super::policy::TablePolicy;
use super::queue_table::QueueTable;
use super::records;
use super::shared::{Shared, failed};
use super::takeover::summarize;
use crate::schema::parse_row_key;
use crate::table::{self, TableName};

/// Writes nothing, and leaves intents unresolved because their owner may still be writing.
///
/// A table created by other tools is not a leftover: a plain `create` adopts it.
pub(super) async fn find(shared: &Arc<Shared>, table: TableName) -> Result<Option<Leftover>, StoreError> {
    let what = "looking for an existing table in HBase";
    let found = table::describe(&shared.gateways, &table, shared.read_deadline()).await.map_err(failed(what))?;
    let Some(identity) = found.and_then(|found| found.identity) else { return Ok(None) };
    let last = table::edge_key(&shared.gateways, &table, true, shared.read_deadline()).await.map_err(failed(what))?;
    let delayed = DelayedRows::new(shared, identity.incarnation).partitions().await.map_err(failed(what))?;
    let last = last.and_then(|key| parse_row_key(&key)).map(|(partition, _)| partition).max(delayed.last().copied());
    let partitions = last.map_or(1, |partition| partition.saturating_add(1));
    let policy = TablePolicy::read(shared, &table, i64::MAX).await.map_err(failed(what))?;
    let queue = &QueueTable::new(shared, table.clone(), identity, policy);
    let mut records = records::read(shared, identity.incarnation, 0..partitions).await?;
    let (mut messages, mut bytes, mut oldest_ms) = (0, 0, shared.clock.now_ms());
    for partition in 0..partitions {
        let (record, _) = records.remove(&partition).unwrap_or_default();
        let summary = summarize(PartitionRows { table: queue, partition }, record).await?;
        let view = View { partition, summary, cutoff: Cutoff::NONE, known: Arc::default() };
        let statistics = Counter::new(queue, &view).statistics().await?;
        messages += statistics.messages;
        bytes += statistics.bytes;
        oldest_ms = statistics.first.map_or(oldest_ms, |first| oldest_ms.min(first.timestamp));
    }
    let stored = StoredQueue::new(table.name.clone(), identity.uid, format!("HBase table {table}").into(), bytes);
    Ok(Some(Leftover::new(stored, messages, partitions, oldest_ms)))
}
