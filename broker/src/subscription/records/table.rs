//! Shares a store's table among the subscribers of a queue: it acquires partitions, and combines their writes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::{Change, DelayTable, Row};
use hqueue_storage::store::StoreError;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::cluster::Ownership;

/// How often a record that changes is written, which is about what a crash repeats.
const INTERVAL: Duration = Duration::from_secs(1);
/// The limit of [`DelayTable::write`].
const MAX_WRITE_BYTES: usize = 7 << 20;

#[derive(Debug)]
pub struct RecordTable {
    table: Option<Arc<dyn DelayTable>>,
    ownership: Arc<Ownership>,
    created: Instant,
    partitions: Mutex<BTreeMap<i16, Arc<Partition>>>,
    /// Shared by every call of the table except `clear`.
    in_use: tokio::sync::RwLock<()>,
    leases: AtomicU64,
    /// Counts the partitions that were claimed.
    pub gains: AtomicU64,
    is_damaged: AtomicBool,
    /// False once a search has found no rows, until the table is used again.
    pub(super) may_have_rows: AtomicBool,
}

/// A partition from its acquisition to the next error. No one else has changed its rows during that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    partition: i16,
    number: u64,
}

#[derive(Debug, Default)]
struct Partition {
    lease: Mutex<Option<Lease>>,
    /// Held during a write or an acquisition.
    turn: tokio::sync::Mutex<()>,
    /// At most one for each subscriber, and one for the janitor.
    waiting: Mutex<Vec<Write>>,
}

#[derive(Debug)]
struct Write {
    lease: Lease,
    changes: Vec<Change>,
    done: oneshot::Sender<Result<(), StoreError>>,
}

/// Ends a lease unless the call that it guards succeeds, since a cancelled write may still take effect.
struct EndOnDrop<'a>(Option<(&'a Partition, Lease)>);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        if let Some((partition, lease)) = self.0 {
            partition.lease.lock().take_if(|current| *current == lease);
        }
    }
}

impl RecordTable {
    pub fn new(table: Option<Arc<dyn DelayTable>>, ownership: Arc<Ownership>) -> Self {
        Self {
            table,
            ownership,
            created: Instant::now(),
            partitions: Mutex::default(),
            in_use: tokio::sync::RwLock::default(),
            leases: AtomicU64::new(0),
            gains: AtomicU64::new(0),
            is_damaged: AtomicBool::new(false),
            may_have_rows: AtomicBool::new(true),
        }
    }

    /// When to write a change that is made now. The time is the same for all subscribers, so that they share their writes.
    pub fn next_write(&self, now: Instant) -> Instant {
        let into_interval = (now - self.created).as_nanos() % INTERVAL.as_nanos();
        now + INTERVAL - Duration::from_nanos(into_interval.try_into().unwrap_or(0))
    }

    /// A partition has been claimed. Another broker may have changed its rows, or left unused ones.
    pub fn on_partition_gained(&self, partition: i16) {
        if let Some(state) = self.partitions.lock().get(&partition) {
            *state.lease.lock() = None;
        }
        self.gains.fetch_add(1, Relaxed);
        self.may_have_rows.store(true, Relaxed);
    }

    pub async fn partitions_with_rows(&self) -> Result<Vec<i16>, StoreError> {
        let Some(table) = &self.table else { return Ok(Vec::new()) };
        let _in_use = self.in_use.read().await;
        table.partitions().await
    }

    pub(super) async fn owned_partitions(&self) -> Result<Vec<i16>, StoreError> {
        let mut partitions = self.partitions_with_rows().await?;
        partitions.retain(|partition| self.ownership.held(*partition).is_some());
        Ok(partitions)
    }

    pub async fn acquire(&self, partition: i16) -> Result<Lease, StoreError> {
        // A former owner must not take the rows back from its successor.
        if self.ownership.owned(partition).is_none() {
            return Err(StoreError::NotHeld { partition, reason: "it has been handed over" });
        }
        self.acquire_during_claim(partition).await
    }

    /// The caller has to hold the partition's owner node.
    pub(super) async fn acquire_during_claim(&self, partition: i16) -> Result<Lease, StoreError> {
        self.may_have_rows.store(true, Relaxed);
        let state = self.partition(partition);
        if let Some(lease) = *state.lease.lock() {
            return Ok(lease);
        }
        let _turn = state.turn.lock().await;
        let _in_use = self.in_use.read().await;
        if let Some(lease) = *state.lease.lock() {
            return Ok(lease);
        }
        self.table()?.acquire(partition).await?;
        let lease = Lease { partition, number: self.leases.fetch_add(1, Relaxed) };
        *state.lease.lock() = Some(lease);
        Ok(lease)
    }

    pub async fn scan(&self, lease: Lease, keys: Range<Bytes>, limit: usize) -> Result<Vec<Row>, StoreError> {
        self.read(lease, |table| table.scan(lease.partition, keys, limit)).await
    }

    pub(super) async fn get_many(&self, lease: Lease, keys: Vec<Bytes>) -> Result<Vec<Option<Bytes>>, StoreError> {
        self.read(lease, |table| table.get_many(lease.partition, keys)).await
    }

    async fn read<'a, T>(
        &'a self,
        lease: Lease,
        call: impl FnOnce(&'a dyn DelayTable) -> BoxFuture<'a, Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let state = self.partition(lease.partition);
        let _in_use = self.in_use.read().await;
        let rows = call(self.table()?).await;
        if matches!(rows, Err(StoreError::NotHeld { .. })) {
            drop(EndOnDrop(Some((&state, lease))));
        }
        rows.and_then(|rows| state.check(lease).map(|()| rows))
    }

    /// Applies the changes atomically, together with those that other subscribers have submitted in the meantime.
    pub async fn write(&self, lease: Lease, changes: Vec<Change>) -> Result<(), StoreError> {
        let state = self.partition(lease.partition);
        let (done, mut result) = oneshot::channel();
        state.waiting.lock().push(Write { lease, changes, done });
        let _turn = state.turn.lock().await;
        loop {
            match result.try_recv() {
                Ok(result) => return result,
                Err(oneshot::error::TryRecvError::Closed) => return Err(lost(lease)),
                Err(oneshot::error::TryRecvError::Empty) => self.write_group(&state).await,
            }
        }
    }

    async fn write_group(&self, state: &Partition) {
        let _in_use = self.in_use.read().await;
        let group = state.take_group();
        let Some(lease) = group.first().map(|write| write.lease) else { return };
        let (changes, requesters): (Vec<_>, Vec<_>) = group.into_iter().map(|write| (write.changes, write.done)).unzip();
        let mut guard = EndOnDrop(Some((state, lease)));
        let result = async { self.table()?.write(lease.partition, changes.into_iter().flatten().collect()).await }.await;
        if result.is_ok() {
            guard.0 = None;
        }
        drop(guard);
        // A requester may have been cancelled.
        for done in requesters {
            _ = done.send(result.clone());
        }
    }

    pub(super) fn note_damage(&self) {
        self.is_damaged.store(true, Relaxed);
    }

    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Relaxed)
    }

    /// Deletes all rows of a damaged table, unless one `is_needed` once no call is using the table. Returns whether it has.
    pub async fn clear_damaged(&self, is_needed: impl FnOnce() -> bool) -> Result<bool, StoreError> {
        let _exclusive = self.in_use.write().await;
        if !self.is_damaged() || is_needed() {
            return Ok(false);
        }
        for partition in self.partitions.lock().values() {
            *partition.lease.lock() = None;
        }
        self.table()?.clear().await?;
        self.is_damaged.store(false, Relaxed);
        Ok(true)
    }

    fn table(&self) -> Result<&dyn DelayTable, StoreError> {
        let reason = || "not supported by this store".to_owned();
        self.table.as_deref().ok_or_else(|| StoreError::Remote {
            what: "recording waiting messages",
            reason: reason(),
            retryable: false,
        })
    }

    fn partition(&self, partition: i16) -> Arc<Partition> {
        Arc::clone(self.partitions.lock().entry(partition).or_default())
    }
}

impl Partition {
    fn check(&self, lease: Lease) -> Result<(), StoreError> {
        if *self.lease.lock() == Some(lease) { Ok(()) } else { Err(lost(lease)) }
    }

    /// The next writes that fit in one. Those that were cancelled, or whose lease has ended, are dropped.
    fn take_group(&self) -> Vec<Write> {
        let mut waiting = self.waiting.lock();
        waiting.retain(|write| !write.done.is_closed() && self.check(write.lease).is_ok());
        let mut bytes = 0;
        let fits = |write: &&Write| {
            bytes += write.changes.iter().map(Change::encoded_len).sum::<usize>();
            bytes <= MAX_WRITE_BYTES
        };
        let count = waiting.iter().take_while(fits).count().max(1).min(waiting.len());
        waiting.drain(..count).collect()
    }
}

const fn lost(lease: Lease) -> StoreError {
    StoreError::NotHeld { partition: lease.partition, reason: "its table of waiting messages has to be acquired again" }
}
