//! Implements [`QueueStore`] on an open queue.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::PutBatch;

use super::queue::Queue;
use super::reader::Reader;
use super::{Backend, ownership, truncate, writer};
use crate::HistoryTable;
use crate::dedup::{Tag, TaggedAppend};
use crate::delayed::{DelayTable, WaitingTable};
use crate::expiry::GuardedTime;
use crate::holds::Holds;
use crate::live_spec::FormerTtl;
use crate::store::{
    Append, Backlog, Committed, Count, Cursor, PartitionStatistics, QueueSpec, QueueStore, ReadBatch, StoreError, TailRead,
};

#[derive(Debug)]
pub(super) struct Handle<B: Backend>(pub(super) Arc<Queue<B>>);

impl<B: Backend> Handle<B> {
    fn reader(&self, partition: i16) -> Reader<'_, B> {
        Reader { backend: &self.0.backend, partitions: &self.0.partitions, partition }
    }
}

impl<B: Backend> QueueStore for Handle<B> {
    fn append(&self, partition: i16, batch: PutBatch) -> Result<Append, StoreError> {
        writer::append(&self.0, partition, batch, None).map(|(append, _)| append)
    }

    fn has_chains(&self) -> bool {
        self.0.backend.has_chains()
    }

    fn append_tagged(&self, partition: i16, batch: PutBatch, tag: Tag) -> Result<TaggedAppend, StoreError> {
        let (Append { ids, done }, skipped) = writer::append(&self.0, partition, batch, Some(tag))?;
        Ok(Box::pin(async move { done.await.unwrap_or(Err(StoreError::Closed)).map(|()| skipped.map_or(Ok(ids), Err)) }))
    }

    fn ready(&self, partition: i16, messages: usize) -> Option<BoxFuture<'_, Result<(), StoreError>>> {
        let (partitions, context) = (&self.0.partitions, &self.0.partitions.context);
        let now_ms = context.clock.now_ms();
        let needs =
            partitions.with(partition, |held| (held.read_only.is_some(), held.session, held.would_reach(messages, now_ms)));
        let (is_read_only, session, reach_ms) = needs.ok()?;
        if !is_read_only {
            return context.reservations.extend(session, reach_ms, now_ms);
        }
        Some(Box::pin(async move {
            ownership::retry(&self.0, partition).await?;
            match self.ready(partition, messages) {
                Some(reserving) => reserving.await,
                None => Ok(()),
            }
        }))
    }

    fn committed(&self, partition: i16) -> Result<Committed, StoreError> {
        self.0.partitions.check(partition)?;
        self.0.partitions.with(partition, |held| held.summary.committed())
    }

    fn read_tail(&self, partition: i16, from: MessageId, max_bytes: usize) -> Result<TailRead, StoreError> {
        self.0.partitions.reading(partition, |held, cutoff| held.tail.read(&held.summary, from, max_bytes, cutoff))
    }

    fn read(&self, partition: i16, from: Cursor, max_bytes: usize) -> BoxFuture<'_, Result<ReadBatch, StoreError>> {
        Box::pin(self.reader(partition).read(from.from, max_bytes))
    }

    fn count_from(
        &self,
        partition: i16,
        from: MessageId,
        topics: Arc<[Vec<u8>]>,
        look_at_most: u64,
    ) -> BoxFuture<'_, Result<Count, StoreError>> {
        Box::pin(async move { self.reader(partition).count(from, &topics, look_at_most).await })
    }

    fn backlog(
        &self,
        partition: i16,
        from: MessageId,
        topics: Arc<[Vec<u8>]>,
    ) -> BoxFuture<'_, Result<Option<Backlog>, StoreError>> {
        Box::pin(async move { self.reader(partition).backlog(from, &topics).await.map(Some) })
    }

    fn statistics(&self, partition: i16) -> BoxFuture<'_, Result<PartitionStatistics, StoreError>> {
        Box::pin(self.reader(partition).statistics())
    }

    fn truncated_below(&self, partition: i16) -> u64 {
        let truncated = self.0.partitions.with(partition, |held| held.summary.gone.truncated);
        truncated.ok().flatten().map_or(0, |truncated| truncated.number)
    }

    fn raise_ids(&self, partition: i16, floor: MessageId) -> Result<(), StoreError> {
        self.0.partitions.check(partition)?;
        self.0.partitions.with(partition, |held| held.raise_ids(floor))
    }

    fn keep_from(&self, partition: i16, from: MessageId) -> Result<(), StoreError> {
        self.0.partitions.check(partition).map(|()| self.0.partitions.limit.keep_from(partition, from))
    }

    fn holds(&self) -> Arc<Holds> {
        Arc::clone(&self.0.spec().holds)
    }

    fn set_share(&self, partitions: i16) {
        self.0.partitions.limit.set_share(partitions, self.0.spec().partitions());
    }

    fn used_bytes(&self) -> Option<u64> {
        self.0.backend.used_bytes(&self.0.partitions)
    }

    fn reconfigure(&self, spec: QueueSpec, former: Option<FormerTtl>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let partitions = &self.0.partitions;
            partitions.check(0)?;
            partitions.grow(spec.partitions);
            let added = partitions.spec.partitions()..spec.partitions;
            if partitions.context.options.owns_everything && !added.is_empty() {
                ownership::acquire(&self.0, added).await?;
            }
            self.0.backend.reconfigured(&spec);
            partitions.spec.update(&spec, former);
            Ok(())
        })
    }

    fn truncate(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.0.partitions.check(0)?;
            truncate::owned(&self.0).await
        })
    }

    fn delay_table(&self) -> Option<Arc<dyn DelayTable>> {
        self.0.backend.delay_table(&self.0.partitions)
    }

    fn waiting_table(&self) -> Option<Arc<dyn DelayTable>> {
        self.0.backend.waiting_table(&self.0.partitions).map(WaitingTable::around)
    }

    fn history_table(&self) -> Option<Arc<dyn HistoryTable>> {
        self.0.backend.history_table(&self.0.partitions)
    }

    fn now(&self) -> GuardedTime {
        self.0.partitions.now()
    }

    fn may_delete_expired(&self) -> bool {
        self.0.spec().may_delete(self.now())
    }

    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.0.partitions.check(partition)?;
            ownership::acquire(&self.0, partition..partition + 1).await
        })
    }

    fn release(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.0.partitions.check(partition)?;
            ownership::release(&self.0, partition).await
        })
    }
}
