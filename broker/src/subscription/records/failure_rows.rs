//! Keeps a queue's failed attempts in a shared store, so that they outlast the broker that made them.
//!
//! A partition's owner loads its rows into [`Failures`], and from then on makes them match that memory. They are therefore bounded, and
//! deleted with their subscriber. They sort before all records of waiting messages, where no release's janitor looks.
//!
//! ```text
//! 8 zeros   'F'   8 end of the attempt, in ms   8 hash      a line of `attempts.jsonl`
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use hqueue_metadata::{MetadataStore, paths};
use hqueue_storage::delayed::Change;
use parking_lot::Mutex;
use uuid::Uuid;

use super::table::RecordTable;
use crate::cluster::Ownership;
use crate::refusal::Refusal;
use crate::subscription::report::{FailedCall, Failures, Kept};

const PREFIX: &[u8] = b"\0\0\0\0\0\0\0\0F";
const END: &[u8] = b"\0\0\0\0\0\0\0\0G";
/// The rows of one read or write. With a stack trace in each, they take about a megabyte.
const BATCH_ROWS: usize = 200;
/// Keeps a batch below the 7 MiB of a write. Only a call with hundreds of gaps is larger, and it is not stored.
const MAX_ROW_BYTES: usize = 32 << 10;
/// Hides the round trips to the store, and leaves most of its connections to puts.
const CONCURRENT_PARTITIONS: usize = 4;

#[derive(Debug)]
pub struct FailureRows {
    queue: Uuid,
    table: Arc<RecordTable>,
    ownership: Arc<Ownership>,
    /// An owned partition without an entry has no rows.
    partitions: Mutex<BTreeMap<i16, SharedRows>>,
}

/// Locked while they are read or written.
type SharedRows = Arc<tokio::sync::Mutex<Rows>>;

#[derive(Debug, Default)]
struct Rows {
    /// The store may have rows of a former owner that are not listed here.
    is_inherited: bool,
    by_key: BTreeMap<Bytes, Row>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Row {
    Stored {
        has_trace: bool,
    },
    /// Its last write has failed, or it cannot be read.
    InDoubt,
}

impl FailureRows {
    pub fn new(queue: Uuid, table: Arc<RecordTable>, ownership: Arc<Ownership>) -> Self {
        Self { queue, table, ownership, partitions: Mutex::default() }
    }

    /// Call this before the partition counts as owned.
    pub fn on_partition_gained(&self, partition: i16) {
        self.partitions.lock().insert(partition, Arc::new(Rows { is_inherited: true, by_key: BTreeMap::new() }.into()));
    }

    /// Reads the rows of the partitions that were gained.
    pub async fn load(&self, failures: &Failures, metadata: &MetadataStore, queue: &str) -> Result<(), Refusal> {
        let mut inherited = self.partitions.lock().clone();
        inherited.retain(|partition, rows| self.owns(*partition) && rows.try_lock().is_ok_and(|rows| rows.is_inherited));
        if inherited.is_empty() {
            return Ok(());
        }
        let with_rows = self.table.partitions_with_rows().await?;
        let mut result = Ok(());
        for (partition, rows) in inherited {
            let mut rows = rows.lock().await;
            if with_rows.contains(&partition) {
                let subscribers = metadata.coordinator().children(&paths::partition(queue, partition)).await?.unwrap_or_default();
                if let Err(refusal) = self.read(partition, &mut rows, failures, &subscribers).await {
                    result = Err(refusal);
                    continue;
                }
            }
            rows.is_inherited = false;
        }
        result
    }

    /// Makes the rows of all owned partitions match the memory.
    pub async fn save(&self, failures: &Failures) -> Result<(), Refusal> {
        let mut kept = failures.by_partition(self.queue);
        self.partitions.lock().retain(|_, rows| !is_unused(rows));
        for partition in self.partitions.lock().keys() {
            kept.entry(*partition).or_default();
        }
        let mut writes = Vec::new();
        for (partition, kept) in kept {
            writes.push(self.save_if_owned(partition, kept));
        }
        let results: Vec<_> = stream::iter(writes).buffer_unordered(CONCURRENT_PARTITIONS).collect().await;
        results.into_iter().collect()
    }

    /// Saves the last failures of a partition that is being handed over.
    pub async fn hand_over(&self, partition: i16, failures: &Failures) -> Result<(), Refusal> {
        let rows = self.partitions.lock().remove(&partition).unwrap_or_default();
        let mut rows = rows.lock().await;
        self.write(partition, &mut rows, failures.by_partition(self.queue).remove(&partition).unwrap_or_default()).await
    }

    async fn save_if_owned(&self, partition: i16, kept: Vec<Arc<Kept>>) -> Result<(), Refusal> {
        let rows = Arc::clone(self.partitions.lock().entry(partition).or_default());
        let mut rows = rows.lock().await;
        if self.owns(partition) {
            return self.write(partition, &mut rows, kept).await;
        }
        if self.ownership.claim_of(partition).is_none() {
            rows.by_key.clear();
        }
        Ok(())
    }

    fn owns(&self, partition: i16) -> bool {
        self.ownership.held(partition).is_some()
    }

    /// `subscribers` are sorted. The rows of others, which were deleted under another owner, are left for the next write to delete.
    async fn read(&self, partition: i16, rows: &mut Rows, failures: &Failures, subscribers: &[String]) -> Result<(), Refusal> {
        let lease = self.table.acquire(partition).await?;
        let kept = failures.by_partition(self.queue).remove(&partition).unwrap_or_default();
        let known: BTreeSet<Bytes> = kept.iter().map(|failure| key_of(failure)).collect();
        let mut from = Bytes::from_static(PREFIX);
        loop {
            let page = self.table.scan(lease, from.clone()..Bytes::from_static(END), BATCH_ROWS).await?;
            for (key, value) in &page {
                let call = serde_json::from_slice::<FailedCall>(value).ok();
                let row = call.as_ref().map_or(Row::InDoubt, |call| Row::Stored { has_trace: call.attempt.trace.is_some() });
                let is_new = rows.by_key.insert(Bytes::copy_from_slice(key), row).is_none() && !known.contains(key);
                if let Some(call) = call.filter(|call| is_new && subscribers.binary_search(&call.subscriber).is_ok()) {
                    failures.add_copy(call);
                }
            }
            let Some((last, _)) = page.get(BATCH_ROWS - 1) else { return Ok(()) };
            from = [&last[..], &[0]].concat().into();
        }
    }

    async fn write(&self, partition: i16, rows: &mut Rows, kept: Vec<Arc<Kept>>) -> Result<(), Refusal> {
        if rows.is_inherited {
            return Ok(());
        }
        for batch in rows.differences(kept).chunks(BATCH_ROWS) {
            let lease = self.table.acquire(partition).await?;
            let mut changes = Vec::new();
            let mut written = Vec::new();
            for (key, failure) in batch {
                let call = failure.as_deref().map(Kept::to_saved);
                let value = call.as_ref().and_then(|call| serde_json::to_vec(call).ok());
                changes.push(match value {
                    Some(value) if value.len() <= MAX_ROW_BYTES => Change::put(key.clone(), value),
                    _ => Change::delete(key.clone(), 0),
                });
                rows.by_key.insert(key.clone(), Row::InDoubt);
                written.push((key, call.map(|call| Row::Stored { has_trace: call.attempt.trace.is_some() })));
            }
            self.table.write(lease, changes).await?;
            for (key, row) in written {
                match row {
                    Some(row) => rows.by_key.insert(key.clone(), row),
                    None => rows.by_key.remove(key),
                };
            }
        }
        Ok(())
    }
}

impl Rows {
    /// The rows to delete, and then those to write. In this order they stay bounded while writes fail.
    fn differences(&self, kept: Vec<Arc<Kept>>) -> Vec<(Bytes, Option<Arc<Kept>>)> {
        let kept: BTreeMap<Bytes, Arc<Kept>> = kept.into_iter().map(|failure| (key_of(&failure), failure)).collect();
        let mut differences: Vec<_> =
            self.by_key.keys().filter(|key| !kept.contains_key(*key)).map(|key| (key.clone(), None)).collect();
        for (key, failure) in kept {
            if self.by_key.get(&key) != Some(&Row::Stored { has_trace: failure.has_trace() }) {
                differences.push((key, Some(failure)));
            }
        }
        differences
    }
}

fn is_unused(rows: &SharedRows) -> bool {
    rows.try_lock().is_ok_and(|rows| !rows.is_inherited && rows.by_key.is_empty())
}

fn key_of(failure: &Kept) -> Bytes {
    [PREFIX, &failure.ended_ms().to_be_bytes(), &failure.hash.to_be_bytes()].concat().into()
}
