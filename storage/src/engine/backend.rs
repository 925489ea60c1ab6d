//! What the engine needs from a database.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::{Acquired, Chunk, Claim, PartitionState, Partitions, View};
use crate::HistoryTable;
use crate::delayed::DelayTable;
use crate::store::{Count, PartitionStatistics, QueueSpec, ReadBatch, StoreError};

/// One queue's data in a database.
///
/// Any call may be cancelled. A write that timed out may be applied at any later time, and must then not harm what a later owner has
/// stored. A backend ensures that in one of two ways:
///
/// * It **fences**: `acquire` stores a token, and each write checks the token atomically.
/// * It relies on [id reservations](crate::marks): owners never use the same id, so a late write only adds unacknowledged messages.
pub trait Backend: Debug + Send + Sync + 'static {
    /// What the backend keeps in memory for each owned partition, such as its token.
    type State: PartitionState;

    /// Takes over partitions, and returns one entry for each, in order. An entry covers every append that was ever acknowledged, and
    /// has the receipt of a tagged append exactly if all its messages are stored.
    fn acquire(
        &self,
        partitions: &Partitions<Self::State>,
        range: Range<i16>,
        claim: Claim,
    ) -> impl Future<Output = Result<Vec<Acquired<Self::State>>, StoreError>> + Send;

    /// See [`QueueStore::has_chains`](crate::store::QueueStore::has_chains).
    fn has_chains(&self) -> bool {
        false
    }

    /// May refuse an append of this size before it gets ids.
    fn admit(&self, _partitions: &Partitions<Self::State>, _bytes: usize) -> Result<(), StoreError> {
        Ok(())
    }

    /// Stores chunks durably, or fails by `deadline`. The chunks of a partition are in id order.
    ///
    /// Skip those whose append [has failed](super::Pending::has_failed). To reject only some, such as those of a fenced partition,
    /// [fail](super::Pending::fail) their appends and return `Ok`. After an error the engine may pass the same chunks again, together or
    /// one by one, so writing must be idempotent. The messages of a failed append may appear later, or be deleted. Later
    /// appends take its [running numbers](super::Partition::position).
    fn write(
        &self,
        partitions: &Partitions<Self::State>,
        chunks: &[Chunk],
        deadline: Instant,
    ) -> impl Future<Output = Result<(), StoreError>> + Send;

    /// Stores the parts of these partitions' [`Summary`](super::Summary) that `acquire` cannot derive from their messages. It is called after a
    /// truncation, and with `is_final` when this owner will accept no more appends.
    fn save(
        &self,
        partitions: &Partitions<Self::State>,
        which: &[i16],
        is_final: bool,
    ) -> impl Future<Output = Result<(), StoreError>> + Send;

    /// Frees the space of a queue whose truncation is saved. Nobody writes to the queue while `has_lock` returns true.
    fn purge(&self, has_lock: &(dyn Fn() -> bool + Send + Sync)) -> impl Future<Output = Result<(), StoreError>> + Send;

    /// Like [`QueueStore::read`](crate::store::QueueStore::read), for messages that are not cached. This and the following reads
    /// consider only what `view` shows.
    fn read(&self, view: &View, from: MessageId, max_bytes: usize) -> impl Future<Output = Result<ReadBatch, StoreError>> + Send;

    /// Like [`QueueStore::count_from`](crate::store::QueueStore::count_from).
    fn count(
        &self,
        view: &View,
        from: MessageId,
        topics: &[Vec<u8>],
        look_at_most: u64,
    ) -> impl Future<Output = Result<Count, StoreError>> + Send;

    /// The first id at or after `from` that has one of `topics` (empty: any), or a lower bound within the same block.
    fn first(
        &self,
        view: &View,
        from: MessageId,
        topics: &[Vec<u8>],
    ) -> impl Future<Output = Result<Option<MessageId>, StoreError>> + Send;

    /// Like [`QueueStore::statistics`](crate::store::QueueStore::statistics).
    fn statistics(&self, view: &View) -> impl Future<Output = Result<PartitionStatistics, StoreError>> + Send;

    /// The queue's delayed messages. The table must refuse calls once [`Partitions::is_closed`].
    fn delay_table(&self, _partitions: &Arc<Partitions<Self::State>>) -> Option<Arc<dyn DelayTable>> {
        None
    }

    /// Where subscribers record their waiting messages. It must be independent of the delayed messages, and only a partition's owner
    /// may acquire or clear it. The engine keeps the calls for a partition apart, and refuses those that need `acquire` first.
    fn waiting_table(&self, _partitions: &Arc<Partitions<Self::State>>) -> Option<Arc<dyn DelayTable>> {
        None
    }

    /// The queue's history. It needs no ownership, and must refuse calls once [`Partitions::is_closed`].
    fn history_table(&self, _partitions: &Arc<Partitions<Self::State>>) -> Option<Arc<dyn HistoryTable>> {
        None
    }

    /// See [`QueueStore::used_bytes`](crate::store::QueueStore::used_bytes).
    fn used_bytes(&self, _partitions: &Partitions<Self::State>) -> Option<u64> {
        None
    }

    /// Reports a change of the queue's settings.
    fn reconfigured(&self, _spec: &QueueSpec) {}
}
