//! Reads everything that a data directory stores, to move it to another store.
//!
//! The directory is recovered as at a start, but on an overlay, so none of its files changes. Expiry is held, and is left to the other store.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;

use super::options::StoreOptions;
use super::queue::QueueHandle;
use super::store::SegmentStore;
use crate::admin::StoreAdmin;
use crate::backup::{self, Listed};
use crate::clock::SystemClock;
use crate::dedup::Receipt;
use crate::delayed::{BODY, DelayTable, Row};
use crate::disk::{Disk, Overlay};
use crate::engine::{Evicted, Gone, Summary, Truncated};
use crate::store::{Block, CommitListener, Cursor, MessageStore, MissingReason, QueueSpec, QueueStore, StoreError};
use crate::{HistoryRow, HistoryTable};

/// Large enough that the cost of a call does not matter.
const READ_BYTES: usize = 1 << 20;
/// The body of a delayed put can have 6 MiB. All other rows are small.
const BODIES_PER_SCAN: usize = 4;
const ROWS_PER_SCAN: usize = 256;
/// Keys have at most 64 bytes.
const AFTER_ALL_KEYS: &[u8] = &[u8::MAX; 65];

/// A data directory on which no broker runs.
#[derive(Debug)]
pub struct Export {
    disk: Arc<dyn Disk>,
    store: SegmentStore,
    skipped_queues: Vec<String>,
}

impl Export {
    /// Fails on an unknown format, and on a damaged backup.
    pub fn open(data: &Path) -> io::Result<Self> {
        let disk: Arc<dyn Disk> = Arc::new(Overlay::new(data));
        backup::check_before_start(&*disk, data)?;
        let skipped_queues = Listed::read(&*disk, data)?.map(|listed| listed.skipped_queues().to_vec()).unwrap_or_default();
        // There is one reader, which moves through the log once.
        let options = StoreOptions { read_threads: 1, open_files: 16, ..StoreOptions::new(data) };
        let store = SegmentStore::open(options, Arc::new(SystemClock::default()), Arc::clone(&disk)).map_err(io::Error::other)?;
        if let Some(clock) = store.clock() {
            clock.hold_expiry();
        }
        Ok(Self { disk, store, skipped_queues })
    }

    /// The overlay, for the directory's other files.
    #[must_use]
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    /// The store on the overlay.
    #[must_use]
    pub fn store(&self) -> &dyn StoreAdmin {
        &self.store
    }

    /// Whether this is a backup that was taken without the queue.
    #[must_use]
    pub fn lacks(&self, queue: &str) -> bool {
        self.skipped_queues.iter().any(|skipped| skipped == queue)
    }

    pub async fn open_queue(&self, spec: QueueSpec) -> Result<ExportedQueue, StoreError> {
        let cursors = (0..spec.partitions).map(|partition| ((0, 0, partition), Cursor::at(MessageId::MIN))).collect();
        let handle = self.store.open_handle(spec, Arc::new(NoListener)).await?;
        Ok(ExportedQueue { handle, cursors, damaged: 0 })
    }

    /// Frees the queue's memory, by removing it from the overlay.
    pub async fn close_queue(&self, queue: ExportedQueue) -> Result<(), StoreError> {
        let spec = queue.handle.state().spec.snapshot();
        self.store.remove_queue(&spec.name, spec.uid).await
    }
}

#[derive(Debug)]
struct NoListener;

impl CommitListener for NoListener {
    fn committed(&self, _: i16) {}
}

#[derive(Debug)]
pub struct ExportedQueue {
    handle: Arc<QueueHandle>,
    /// By segment, offset and partition. The partition that is furthest behind reads next, so that they share the cache.
    cursors: BTreeMap<(u64, u64, i16), Cursor>,
    damaged: u64,
}

impl ExportedQueue {
    /// Each partition's end, and what is removed from its start. `bytes` counts only the removed messages.
    #[must_use]
    pub fn partitions(&self) -> Vec<Summary> {
        let state = self.handle.state();
        let summary = |partition| {
            let mark = state.mark(partition);
            let number = mark.trim.number;
            let mut gone = Gone::default();
            match mark.trim.why {
                MissingReason::Truncated => gone.truncated = mark.trim.last.map(|to| Truncated { to, number }),
                why => gone.evicted = mark.trim.last.map(|to| Evicted { to, number, why }),
            }
            let end = mark.committed;
            Summary { last: end.last, next_number: end.next_number, bytes: mark.trim.bytes, gone, ..Summary::default() }
        };
        (0..state.spec.partitions()).map(summary).collect()
    }

    /// The number of messages according to the running numbers, without those that were found damaged so far.
    #[must_use]
    pub fn messages(&self) -> u64 {
        let marks = self.handle.state().marks();
        let stored: u64 = marks.iter().map(|(_, mark)| mark.committed.next_number.saturating_sub(mark.trim.number)).sum();
        stored.saturating_sub(self.damaged)
    }

    /// Describes the damage that was skipped so far.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        let count = (self.damaged > 0).then(|| format!("{} messages cannot be read", self.damaged));
        let place = self.handle.damage().map(|place| format!("there is damage {place}"));
        count.into_iter().chain(place).reduce(|count, place| format!("{count}; {place}"))
    }

    /// The next blocks of some partition, or `None` after the last ones.
    pub async fn next_blocks(&mut self) -> Result<Option<Vec<Arc<Block>>>, StoreError> {
        let Some(((epoch, offset, partition), cursor)) = self.cursors.pop_first() else { return Ok(None) };
        let read = self.handle.read(partition, cursor, READ_BYTES).await?;
        for missing in read.missing.iter().filter(|missing| missing.why == MissingReason::Damaged) {
            self.damaged += missing.messages;
        }
        if !read.at_end {
            let place = read.next.hint.map_or((epoch, offset, partition), |hint| (hint.epoch, hint.offset, partition));
            self.cursors.insert(place, read.next);
        }
        Ok(Some(read.blocks))
    }

    /// The unexpired receipts of idempotency keys and producers.
    #[must_use]
    pub fn receipts(&self) -> Vec<Receipt> {
        self.handle.committer().receipts()
    }

    /// The next rows of the history, or none after the last ones.
    pub async fn history_after(&self, last: Option<&HistoryRow>) -> Result<Vec<HistoryRow>, StoreError> {
        self.handle.history.rows_after(last, ROWS_PER_SCAN).await
    }

    /// Describes the latest damage that was skipped in the history.
    #[must_use]
    pub fn history_damage(&self) -> Option<String> {
        self.handle.history.last_loss().map(|(_, reason)| reason)
    }

    pub async fn delayed_rows(&self) -> Result<ExportedRows, StoreError> {
        ExportedRows::open(self.handle.delay_table(), true).await
    }

    pub async fn waiting_rows(&self) -> Result<ExportedRows, StoreError> {
        ExportedRows::open(self.handle.waiting_table(), false).await
    }
}

/// A scan of a whole table.
#[derive(Debug)]
pub struct ExportedRows {
    table: Arc<dyn DelayTable>,
    has_bodies: bool,
    partitions: VecDeque<i16>,
    /// Where the first of those partitions continues.
    from: Bytes,
}

impl ExportedRows {
    async fn open(table: Option<Arc<dyn DelayTable>>, has_bodies: bool) -> Result<Self, StoreError> {
        let table = table.ok_or(StoreError::Closed)?;
        let partitions = table.partitions().await?.into();
        // Only a broker's repair can say what the damage has cost.
        if table.generation() > 0 {
            return Err(StoreError::Damaged { path: "delayed messages".into(), reason: "a block is damaged".to_owned() });
        }
        Ok(Self { table, has_bodies, partitions, from: Bytes::new() })
    }

    /// A partition and its next rows, or `None` after the last ones.
    pub async fn next_rows(&mut self) -> Result<Option<(i16, Vec<Row>)>, StoreError> {
        let Some(&partition) = self.partitions.front() else { return Ok(None) };
        let from = std::mem::take(&mut self.from);
        if from.is_empty() {
            self.table.acquire(partition).await?;
        }
        let limit = if self.has_bodies && from.first() <= Some(&BODY) { BODIES_PER_SCAN } else { ROWS_PER_SCAN };
        let rows = self.table.scan(partition, from..Bytes::from_static(AFTER_ALL_KEYS), limit).await?;
        if let Some((key, _)) = rows.last() {
            self.from = [&key[..], &[0]].concat().into();
        } else {
            self.partitions.pop_front();
        }
        Ok(Some((partition, rows)))
    }
}
