//! Connects a queue's tables to the engine.

use std::ops::Range;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::HistoryTable;
use hqueue_storage::delayed::DelayTable;
use hqueue_storage::engine::{Acquired, Backend, Chunk, Claim, View};
use hqueue_storage::store::{Count, PartitionStatistics, ReadBatch, StoreError};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::delayed::{self, DelayedRows};
use super::history::{self, HistorySweep, PostgresHistory};
use super::owner::{Owned, Owner};
use super::page::Pages;
use super::queue::Queue;
use super::shared::{failed, fenced};
use super::sweep::Sweep;
use super::waiting::WaitingRows;
use super::{count, read, save, size_limit, takeover, write};

#[derive(Debug)]
pub(super) struct PostgresBackend {
    pub(super) queue: Arc<Queue>,
    pub(super) sweep: Mutex<Sweep>,
    pub(super) history_sweep: Mutex<HistorySweep>,
}

impl PostgresBackend {
    pub(super) fn new(queue: Queue) -> Self {
        Self { queue: Arc::new(queue), sweep: Mutex::default(), history_sweep: Mutex::default() }
    }

    fn pages<'a>(&'a self, view: &'a View) -> Pages<'a> {
        Pages { queue: &self.queue, view }
    }
}

impl Backend for PostgresBackend {
    type State = Owner;

    async fn acquire(&self, owned: &Owned, range: Range<i16>, claim: Claim) -> Result<Vec<Acquired<Owner>>, StoreError> {
        takeover::acquire(&self.queue, owned, range, claim.session).await
    }

    fn has_chains(&self) -> bool {
        true
    }

    fn admit(&self, owned: &Owned, bytes: usize) -> Result<(), StoreError> {
        self.queue.lock.admit(&self.queue.shared, owned, bytes)
    }

    async fn write(&self, owned: &Owned, chunks: &[Chunk], deadline: Instant) -> Result<(), StoreError> {
        write::write(&self.queue, owned, chunks, deadline).await
    }

    async fn save(&self, owned: &Owned, which: &[i16], is_final: bool) -> Result<(), StoreError> {
        let lost = save::save_all(&self.queue, owned, which, is_final).await;
        lost.map_err(failed("saving partition state in PostgreSQL"))?.map_or(Ok(()), |partition| Err(fenced(partition)))?;
        if is_final { delayed::hand_over(&self.queue, owned, which).await } else { Ok(()) }
    }

    /// The messages are already hidden. If the table is in use, as by a backup, their owners delete them row by row.
    async fn purge(&self, _: &(dyn Fn() -> bool + Send + Sync)) -> Result<(), StoreError> {
        let (queue, pool) = (&self.queue, &self.queue.shared.pool);
        if let Err(error) = queue.shared.reserve.spend_on(pool, || queue.table.truncate(pool)).await {
            tracing::debug!(%error, "cannot truncate a table; its rows are deleted in the background");
        }
        if let Err(error) = queue.shared.reserve.spend_on(pool, || history::truncate(queue)).await {
            tracing::debug!(%error, "cannot truncate a history; its rows are deleted in the background");
        }
        Ok(())
    }

    async fn read(&self, view: &View, from: MessageId, max_bytes: usize) -> Result<ReadBatch, StoreError> {
        read::read(self.pages(view), from, max_bytes).await
    }

    async fn count(&self, view: &View, from: MessageId, topics: &[Vec<u8>], look_at_most: u64) -> Result<Count, StoreError> {
        count::count(self.pages(view), from, topics, look_at_most).await
    }

    async fn first(&self, view: &View, from: MessageId, topics: &[Vec<u8>]) -> Result<Option<MessageId>, StoreError> {
        count::first(self.pages(view), from, topics).await
    }

    async fn statistics(&self, view: &View) -> Result<PartitionStatistics, StoreError> {
        count::statistics(self.pages(view)).await
    }

    fn used_bytes(&self, owned: &Owned) -> Option<u64> {
        Some(size_limit::used_bytes(owned))
    }

    fn delay_table(&self, owned: &Arc<Owned>) -> Option<Arc<dyn DelayTable>> {
        Some(Arc::new(DelayedRows::new(Arc::clone(&self.queue), Arc::clone(owned))))
    }

    fn history_table(&self, owned: &Arc<Owned>) -> Option<Arc<dyn HistoryTable>> {
        Some(Arc::new(PostgresHistory::new(Arc::clone(&self.queue), Arc::clone(owned))))
    }

    fn waiting_table(&self, owned: &Arc<Owned>) -> Option<Arc<dyn DelayTable>> {
        Some(Arc::new(WaitingRows { queue: Arc::clone(&self.queue), owned: Arc::clone(owned) }))
    }
}
