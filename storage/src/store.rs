//! The interface between the broker and a message store. [`conformance`](crate::conformance) tests it.
//!
//! # The contract
//! * **Ids**: the store assigns them when it accepts an append, with `MessageId::next` from the last id and the clock. They rise
//!   strictly within a partition, also across restarts and owners.
//! * **Durability**: an append succeeds only once its messages are as durable as configured, and is then never lost. The messages of a
//!   failed append may still appear later.
//! * **Visibility**: readers see messages in id order, up to the committed position. Once an id is visible, no acknowledged message
//!   with a smaller id appears.
//! * **Numbers**: a partition's messages have consecutive running numbers. Readers take a gap for lost messages, so a failed append
//!   must not leave one. If its messages appear later, they may repeat numbers.
//! * **Removal is final**: a message that was dropped, truncated or has expired is never returned again, also after a restart. The
//!   exception is the [grace period](QueueStore::may_delete_expired) after a start, in case the clock was wrong.
//!   A message does not expire while it is [held](crate::holds).
//! * **Ownership**: in a shared store, a broker serves a partition only between [`acquire`](QueueStore::acquire) and
//!   [`release`](QueueStore::release). A former owner may not know that it was replaced, and must be unable to overwrite or delete a
//!   message that a later owner has acknowledged.

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::PutBatch;
use uuid::Uuid;

use crate::backup::PinnedFile;
use crate::budgets::StoreBudgets;
use crate::clock::{Clock, SystemClock};
use crate::dedup::{Tag, TaggedAppend};
use crate::delayed::DelayTable;
use crate::expiry::{GuardedClock, GuardedTime};
use crate::holds::Holds;
use crate::live_spec::FormerTtl;
pub use crate::model::append::{Append, IdRun, IdRuns};
pub use crate::model::error::StoreError;
pub use crate::model::read::{
    Block, Committed, Count, Cursor, Missing, MissingReason, PartitionStatistics, PlaceHint, ReadBatch, TailRead,
};
pub use crate::model::spec::{QueueSpec, SizeLimit, WhenFull};
pub use crate::round::{AppendRound, Appended, RoundPart};

/// All the queues of one broker.
pub trait MessageStore: Debug + Send + Sync + 'static {
    /// Opens the queue, creating it if it is new. Data of another queue of the same name is never served. Fails if data that the
    /// store knows it had is missing, or is in an unsupported format; the call can be retried.
    /// `listener` is told of every commit, from a thread of the store: it must not block.
    fn open_queue(
        &self,
        spec: QueueSpec,
        listener: Arc<dyn CommitListener>,
    ) -> BoxFuture<'_, Result<Arc<dyn QueueStore>, StoreError>>;

    /// Removes a queue and its data, if it exists with this uid. Its handles then fail with `Closed`.
    fn remove_queue(&self, name: &str, uid: Uuid) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Finishes pending appends and stops background work. Later calls fail with `Closed`.
    fn close(&self) -> BoxFuture<'_, ()>;

    /// Counters of the whole store, for the metrics.
    fn counters(&self) -> StoreCounters;

    /// The store's clock. The broker stores its corrections, and restores them before it opens a queue.
    fn clock(&self) -> Option<Arc<GuardedClock>> {
        None
    }

    /// Makes the store count its memory in a broker's budgets. Call it before opening a queue.
    fn use_budgets(&self, _budgets: StoreBudgets) {}

    /// Limits the caches of messages to `percent` of their configured sizes, until the next call. Must not wait for the disk.
    fn scale_caches(&self, _percent: u8) {}

    /// Why this broker cannot reach a remote store at all, if it has not for several seconds. Must not block, and has to notice both
    /// the outage and its end without any traffic. The broker is unready meanwhile, and others take over its partitions if they can.
    fn outage(&self) -> Option<String> {
        None
    }

    /// Lists the queue data on the local disk: open, not open and quarantined. An entry whose uid belongs to no queue is leftover data.
    fn stored_queues(&self) -> BoxFuture<'_, Result<Vec<StoredQueue>, StoreError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Looks for messages stored under `name`, before a queue of that name is created. Opening the queue with the uid that is returned
    /// adopts them. Fails if the data cannot be read, or if the disk cannot tell `name` from the name of another queue.
    fn leftover(&self, _name: &str) -> BoxFuture<'_, Result<Option<Leftover>, StoreError>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Deletes the [waiting table](QueueStore::waiting_table) of a leftover that is about to be adopted. Spares an open queue.
    fn forget_waiting<'a>(&'a self, _name: &'a str, _uid: Uuid) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// An open queue. Methods that return no future never wait for I/O.
pub trait QueueStore: Debug + Send + Sync + 'static {
    /// Assigns ids and queues the batch for writing. It becomes visible as a whole, possibly before this returns, and is written even
    /// if the result is dropped.
    fn append(&self, partition: i16, batch: PutBatch) -> Result<Append, StoreError>;

    /// Like [`append`](Self::append), unless the partition already has a put with this tag. The tag is remembered exactly if the
    /// messages are stored, across restarts and owners, until it expires or the queue is truncated.
    fn append_tagged(&self, _partition: i16, _batch: PutBatch, _tag: Tag) -> Result<TaggedAppend, StoreError> {
        Err(StoreError::Remote {
            what: "deduplicating a put",
            reason: "not supported by this store".to_owned(),
            retryable: false,
        })
    }

    /// Whether tags may form [chains](Tag::in_chain). A crash must then keep no put without the earlier ones of its chain.
    fn has_chains(&self) -> bool {
        false
    }

    /// Has the effect of [`append`](Self::append) or [`append_tagged`](Self::append_tagged) for each part in turn. The parts succeed or
    /// fail independently. A store that can commit them together overrides this.
    fn append_round(&self, parts: Vec<RoundPart>) -> AppendRound {
        let start = |(index, RoundPart { partition, batch, tag }): (usize, RoundPart)| {
            let started = match tag {
                Some(tag) => {
                    self.append_tagged(partition, batch, tag).map(|append| append.map(move |done| (index, done)).boxed())
                }
                None => self.append(partition, batch).map(|Append { ids, done }| {
                    done.map(move |done| (index, done.unwrap_or(Err(StoreError::Closed)).map(|()| Ok(ids)))).boxed()
                }),
            };
            started.unwrap_or_else(|error| std::future::ready((index, Err(error))).boxed())
        };
        AppendRound::apart(parts.into_iter().enumerate().map(start))
    }

    /// What is committed in a partition.
    fn committed(&self, partition: i16) -> Result<Committed, StoreError>;

    /// Returns cached blocks, starting with the one that has the first message at or after `from`. The first block may start before
    /// `from` and exceed `max_bytes`. Further blocks are added while the total is within `max_bytes`.
    fn read_tail(&self, partition: i16, from: MessageId, max_bytes: usize) -> Result<TailRead, StoreError>;

    /// Like [`read_tail`](Self::read_tail), but also reads what is not cached. The work per call is bounded, so the result may have no
    /// blocks although it is not `at_end`. Continue at `next`.
    fn read(&self, partition: i16, from: Cursor, max_bytes: usize) -> BoxFuture<'_, Result<ReadBatch, StoreError>>;

    /// Like [`read`](Self::read), for a reader that only wants `topics` (empty: all). The store may replace consecutive blocks that
    /// have none of them with one [`Block`] without `parts`, which still accounts for their ids and running numbers.
    fn read_topics(
        &self,
        partition: i16,
        from: Cursor,
        max_bytes: usize,
        _topics: Arc<[Vec<u8>]>,
    ) -> BoxFuture<'_, Result<ReadBatch, StoreError>> {
        self.read(partition, from, max_bytes)
    }

    /// The lag of a reader of `topics` (empty: all) at `from`, computed from metadata. `None` if the store has no such metadata: use
    /// [`count_from`](Self::count_from) and a read instead.
    fn backlog(
        &self,
        _partition: i16,
        _from: MessageId,
        _topics: Arc<[Vec<u8>]>,
    ) -> BoxFuture<'_, Result<Option<Backlog>, StoreError>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// The running number at which the partition was last truncated, or 0 if unknown. A gap below it is not expiry.
    fn truncated_below(&self, _partition: i16) -> u64 {
        0
    }

    /// Reads the store's guarded clock.
    fn now(&self) -> GuardedTime {
        GuardedTime::exact(SystemClock::default().now_ms())
    }

    /// False during the grace period after a start, in which expired messages are hidden but kept, and while expiry is held.
    fn may_delete_expired(&self) -> bool {
        true
    }

    /// The free space on the local disk that has the queue, if there is one.
    fn free_bytes(&self) -> Option<u64> {
        None
    }

    /// Why appends currently fail, if they do. The store recovers by itself, and this handle stays valid.
    fn write_failure(&self) -> Option<String> {
        None
    }

    /// Where stored messages were found to be damaged, for as long as the store has those files or a note of them.
    fn damage(&self) -> Option<String> {
        None
    }

    /// The size of the queue's files, or `None` if it has none on the local disk.
    fn disk_bytes(&self) -> Option<u64> {
        None
    }

    /// Where the queue keeps delayed messages, if the store supports them. Call it once per open queue.
    fn delay_table(&self) -> Option<Arc<dyn DelayTable>> {
        None
    }

    /// Where subscribers record what became of their messages. Call it once per open queue.
    fn history_table(&self) -> Option<Arc<dyn crate::HistoryTable>> {
        None
    }

    /// Where subscribers record their waiting messages. Call it once per open queue.
    ///
    /// It is independent of the [delayed messages](Self::delay_table), and its calls may overlap. Scans and writes fail with
    /// [`StoreError::NotHeld`] until the partition is acquired, which is required again after `clear` and after a write that failed or
    /// was cancelled, and after a scan that failed so. `acquire` may find an older state than the last write, but always a whole one.
    /// Lost rows are reported as [`StoreError::Damaged`]. `clear` affects only the partitions that this broker owns.
    fn waiting_table(&self) -> Option<Arc<dyn DelayTable>> {
        None
    }

    /// Makes acknowledged appends survive a power cut, whatever the [`Durability`]. Fails while a log waits to be reopened.
    fn sync(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Pins the files that hold the queue's committed and delayed messages at one moment, and its history. Appends and retention continue.
    fn pin_files(&self) -> BoxFuture<'_, Result<Vec<PinnedFile>, StoreError>> {
        let reason = "not supported by this store".to_owned();
        Box::pin(std::future::ready(Err(StoreError::Remote { what: "backing up a queue", reason, retryable: false })))
    }

    /// Pins the files of the [waiting table](Self::waiting_table), or a note of its omission if it is damaged.
    fn pin_waiting_files(&self) -> BoxFuture<'_, Result<Vec<PinnedFile>, StoreError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// New ids of the partition will be above `floor`.
    fn raise_ids(&self, partition: i16, floor: MessageId) -> Result<(), StoreError>;

    /// Declares that messages at or after `from` are still needed, for [`SizeLimit::keep_unread`]. `MessageId::MAX` means none. Each
    /// call replaces the previous one. After a start, all messages are needed until the first call.
    fn keep_from(&self, partition: i16, from: MessageId) -> Result<(), StoreError>;

    /// The positions from which messages outlast the TTL.
    fn holds(&self) -> Arc<Holds>;

    /// Sets how many of the queue's partitions this store holds, initially all. It gets that fraction of the queue's size limit.
    fn set_share(&self, partitions: i16);

    /// The bytes that count towards the size limit, if that is known without a read. Expired messages may still be included.
    fn used_bytes(&self) -> Option<u64> {
        None
    }

    /// Sets whether further appends are compressed, if the store does that itself. Readers, statistics and size limits see no
    /// difference. The setting is not stored, and is off after each open.
    fn set_compressed(&self, _is_compressed: bool) {}

    /// Applies a new TTL, size limit and partition count without interrupting appends or reads. Partitions are never removed, and the
    /// [share](Self::set_share) stays the same fraction until it is set again. Nothing is stored: pass `former` again after each open.
    fn reconfigure(&self, spec: QueueSpec, _former: Option<FormerTtl>) -> BoxFuture<'_, Result<(), StoreError>> {
        let reason = format!("the store of queue {} does not support it", spec.name);
        Box::pin(std::future::ready(Err(StoreError::Remote { what: "altering a queue", reason, retryable: false })))
    }

    /// Durably removes the messages of all owned partitions. Ids and running numbers continue.
    fn truncate(&self) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Counts the committed messages at or above `from` that have one of `topics` (empty: any). Looks at no more than `look_at_most`
    /// messages one by one; `exact` is false if that did not suffice, the count is then an upper bound.
    fn count_from(
        &self,
        partition: i16,
        from: MessageId,
        topics: Arc<[Vec<u8>]>,
        look_at_most: u64,
    ) -> BoxFuture<'_, Result<Count, StoreError>>;

    /// First and last id, messages, bytes of a partition, without what has expired.
    fn statistics(&self, partition: i16) -> BoxFuture<'_, Result<PartitionStatistics, StoreError>>;

    /// What to await before appending `messages` messages, such as an [id reservation](crate::marks). `None` if the store is ready.
    fn ready(&self, _partition: i16, _messages: usize) -> Option<BoxFuture<'_, Result<(), StoreError>>> {
        None
    }

    /// Takes over a partition of a shared store, after the broker has claimed it in the coordinator. Afterwards, every message and
    /// receipt that a former owner acknowledged is visible. Before, calls fail with [`StoreError::NotHeld`]. It may be called again.
    fn acquire(&self, _partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Waits briefly for pending appends, and saves what the next owner needs. The partition is released even if this fails, and the
    /// next owner then recovers as from a crash. Releasing a partition that is not owned does nothing.
    fn release(&self, _partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// A directory of queue data, see [`MessageStore::stored_queues`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredQueue {
    pub name: String,
    /// Nil if the files do not tell.
    pub uid: Uuid,
    pub path: PathBuf,
    pub bytes: u64,
    /// It was moved aside for another queue of the same name.
    pub quarantined: bool,
}

impl StoredQueue {
    /// Data that is not quarantined.
    #[must_use]
    pub const fn new(name: String, uid: Uuid, path: PathBuf, bytes: u64) -> Self {
        Self { name, uid, path, bytes, quarantined: false }
    }
}

/// Messages that a new queue can adopt, see [`MessageStore::leftover`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leftover {
    pub stored: StoredQueue,
    pub messages: u64,
    /// The adopting queue needs at least this many partitions.
    pub min_partitions: i16,
    /// The partitions that have messages on this broker. Empty for a store that brokers share.
    pub partitions: Vec<i16>,
    /// No message arrived before this time, in milliseconds since 1970 UTC. The adopting queue's TTL counts from arrival.
    pub oldest_ms: i64,
}

impl Leftover {
    #[must_use]
    pub const fn new(stored: StoredQueue, messages: u64, min_partitions: i16, oldest_ms: i64) -> Self {
        Self { stored, messages, min_partitions, partitions: Vec::new(), oldest_ms }
    }
}

/// The unread messages of a partition, see [`QueueStore::backlog`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    pub count: Count,
    /// A lower bound for the id of the first of them, within the same block.
    pub oldest: Option<MessageId>,
}

impl Backlog {
    #[must_use]
    pub const fn new(count: Count, oldest: Option<MessageId>) -> Self {
        Self { count, oldest }
    }
}

/// Notified when a partition's committed position advances.
pub trait CommitListener: Debug + Send + Sync + 'static {
    fn committed(&self, partition: i16);

    /// Called instead of [`committed`](Self::committed) by a store that has the new blocks at hand. They are already readable.
    fn published(&self, partition: i16, _blocks: &[Arc<Block>]) {
        self.committed(partition);
    }
}

/// What a store has done since it was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreCounters {
    pub appended_messages: u64,
    pub appended_bytes: u64,
    /// Groups written.
    pub commits: u64,
    /// Sync calls, and how long they took in all, in microseconds.
    pub syncs: u64,
    pub sync_micros: u64,
    /// Upper bounds in microseconds and how many syncs took at most so long (not cumulative).
    pub sync_histogram: Vec<(u64, u64)>,
    /// Reads that went to a file.
    pub disk_reads: u64,
    pub disk_read_bytes: u64,
    pub tail_cache_bytes: u64,
    pub damaged_blocks: u64,
    pub expired_messages: u64,
    /// Messages that made room for newer ones.
    pub dropped_messages: u64,
}

/// When an append is answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// When its bytes have been synced: it survives a power cut.
    #[default]
    Sync,
    /// When its bytes have been written: it survives the end of the process; synced every 100 ms.
    Async,
}
