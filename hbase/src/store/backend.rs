//! Connects a queue's table to the engine. HBase cannot fence a write, so the store relies on id reservations.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::HistoryTable;
use hqueue_storage::delayed::DelayTable;
use hqueue_storage::engine::{Acquired, Backend, Chunk, Claim, Partitions, View};
use hqueue_storage::store::{Count, PartitionStatistics, QueueSpec, ReadBatch, StoreError};
use tokio::time::{Instant, timeout_at};

use super::count::Counter;
use super::delayed::{HBaseDelayTable, HBaseWaitingTable};
use super::history::{self, HBaseHistory};
use super::intent_log::{IntentLog, lost};
use super::owner::{self, Owner};
use super::queue_table::QueueTable;
use super::records::RecordWriter;
use super::rows::put_call;
use super::shared::failed;
use super::takeover::take_over_all;
use crate::gateway::PutCall;
use crate::table::{self, MayGoOn};

#[derive(Debug)]
pub(super) struct HBaseBackend {
    pub(super) table: Arc<QueueTable>,
    records: RecordWriter,
}

impl HBaseBackend {
    pub(super) fn new(table: QueueTable) -> Self {
        Self { records: RecordWriter::new(table.identity.incarnation), table: Arc::new(table) }
    }

    fn intents<'a>(&'a self, partitions: &'a Partitions<Owner>) -> IntentLog<'a> {
        IntentLog { table: &self.table, records: &self.records, partitions }
    }

    /// Stores the records and intents that must precede rows of these partitions.
    async fn prepare(&self, partitions: &Partitions<Owner>, which: &BTreeSet<i16>) -> Result<(), StoreError> {
        let is_unmarked = |partition: &i16| partitions.with(*partition, |held| !held.state.is_marked()).unwrap_or(false);
        let unmarked: Vec<i16> = which.iter().copied().filter(is_unmarked).collect();
        self.records.write(&self.table.shared, partitions, &unmarked, false).await?;
        self.intents(partitions).prepare(which).await
    }
}

impl Backend for HBaseBackend {
    type State = Owner;

    async fn acquire(
        &self,
        partitions: &Partitions<Owner>,
        range: Range<i16>,
        claim: Claim,
    ) -> Result<Vec<Acquired<Owner>>, StoreError> {
        take_over_all(self.intents(partitions), range, claim).await
    }

    fn has_chains(&self) -> bool {
        true
    }

    async fn write(&self, partitions: &Partitions<Owner>, chunks: &[Chunk], deadline: Instant) -> Result<(), StoreError> {
        let which = chunks.iter().map(|chunk| chunk.of.partition).collect();
        timeout_at(deadline, self.prepare(partitions, &which)).await.unwrap_or_else(|_| {
            let reason = "no answer in time".to_owned();
            Err(StoreError::Remote { what: "writing partition state to HBase", reason, retryable: true })
        })?;
        let mut rows = Vec::with_capacity(chunks.len());
        for chunk in chunks {
            let anchor = partitions.with(chunk.of.partition, |held| {
                let may_send = !chunk.of.has_failed() && held.state.is_marked() && held.state.intents.covers(&chunk.of);
                may_send.then(|| owner::anchor(held, chunk))
            });
            match anchor {
                Ok(Some(anchor)) => rows.push((chunk, anchor)),
                _ => chunk.of.fail(lost(chunk.of.partition)),
            }
        }
        if rows.is_empty() {
            return Ok(());
        }
        let (what, table) = ("writing to HBase", &self.table);
        let call = put_call(&table.rows_name, table.policy.durability(), &rows).map_err(|error| StoreError::Remote {
            what,
            reason: format!("a message cannot be read: {error}"),
            retryable: false,
        })?;
        table.shared.gateways.repeat(PutCall::METHOD, call, deadline).await.map(drop).map_err(failed(what))
    }

    async fn save(&self, partitions: &Partitions<Owner>, which: &[i16], is_final: bool) -> Result<(), StoreError> {
        let has_news = |partition: &i16| partitions.with(*partition, |held| owner::has_news(held)).unwrap_or(false);
        let news: Vec<i16> = which.iter().copied().filter(has_news).collect();
        self.records.write(&self.table.shared, partitions, &news, is_final).await
    }

    async fn purge(&self, has_lock: MayGoOn<'_>) -> Result<(), StoreError> {
        let shared = &self.table.shared;
        let truncated = table::truncate(&shared.gateways, &self.table.name, shared.table_deadline(), has_lock).await;
        truncated.map_err(failed("truncating an HBase table"))?;
        history::truncate(&self.table, has_lock).await;
        Ok(())
    }

    async fn read(&self, view: &View, from: MessageId, max_bytes: usize) -> Result<ReadBatch, StoreError> {
        super::read::read(&self.table, view, from, max_bytes).await
    }

    async fn count(&self, view: &View, from: MessageId, topics: &[Vec<u8>], look_at_most: u64) -> Result<Count, StoreError> {
        Counter::new(&self.table, view).count(from, topics, look_at_most).await
    }

    async fn first(&self, view: &View, from: MessageId, topics: &[Vec<u8>]) -> Result<Option<MessageId>, StoreError> {
        Counter::new(&self.table, view).first_id(from, topics).await
    }

    async fn statistics(&self, view: &View) -> Result<PartitionStatistics, StoreError> {
        Counter::new(&self.table, view).statistics().await
    }

    fn delay_table(&self, partitions: &Arc<Partitions<Owner>>) -> Option<Arc<dyn DelayTable>> {
        Some(Arc::new(HBaseDelayTable::new(Arc::clone(&self.table), Arc::clone(partitions))))
    }

    fn waiting_table(&self, partitions: &Arc<Partitions<Owner>>) -> Option<Arc<dyn DelayTable>> {
        Some(Arc::new(HBaseWaitingTable::new(Arc::clone(&self.table), Arc::clone(partitions))))
    }

    fn history_table(&self, partitions: &Arc<Partitions<Owner>>) -> Option<Arc<dyn HistoryTable>> {
        Some(Arc::new(HBaseHistory::new(Arc::clone(&self.table), Arc::clone(partitions))))
    }

    fn reconfigured(&self, spec: &QueueSpec) {
        self.table.policy.set_ttl(spec.hold_ms.unwrap_or(spec.ttl_ms));
    }
}
