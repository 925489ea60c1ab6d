//! Tells a releaser which puts an operation of its schedule has removed.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::{Change, DelayTable, Handle, Row, Value};
use hqueue_storage::store::{IdRuns, StoreError};
use parking_lot::Mutex;

/// A pending put has one row whose key is this byte, its due time and its sequence number. That is part of the stored format.
const ENTRY_ROW: &[u8] = b"d";

/// The table of one schedule. A schedule only counts what it releases or replaces, so the handles are taken from its writes.
#[derive(Debug)]
pub(super) struct Removals {
    table: Arc<dyn DelayTable>,
    of_last_write: Mutex<Vec<Handle>>,
}

impl Removals {
    pub(super) fn new(table: Arc<dyn DelayTable>) -> Self {
        Self { table, of_last_write: Mutex::default() }
    }

    /// The puts that the latest write was to remove. They are gone only if that write has succeeded.
    pub(super) fn take(&self) -> Vec<Handle> {
        std::mem::take(&mut self.of_last_write.lock())
    }

    fn observe(&self, partition: i16, changes: &[Change]) {
        let deleted = changes.iter().filter(|change| matches!(change.value, Value::Deleted { .. }));
        *self.of_last_write.lock() = deleted.filter_map(|change| handle_of(partition, &change.key)).collect();
    }
}

fn handle_of(partition: i16, key: &[u8]) -> Option<Handle> {
    let mut position = key.strip_prefix(ENTRY_ROW)?;
    let due_ms = position.try_get_i64().ok()?;
    let sequence = position.try_get_u64().ok()?;
    format!("{due_ms:012x}{partition:04x}{sequence:016x}").parse().ok()
}

impl DelayTable for Removals {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        self.table.partitions()
    }

    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        self.table.acquire(partition)
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        self.table.scan(partition, keys, limit)
    }

    fn get_many(&self, partition: i16, keys: Vec<Bytes>) -> BoxFuture<'_, Result<Vec<Option<Bytes>>, StoreError>> {
        self.table.get_many(partition, keys)
    }

    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        self.observe(partition, &changes);
        self.table.write(partition, changes)
    }

    fn write_growing(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        self.observe(partition, &changes);
        self.table.write_growing(partition, changes)
    }

    fn generation(&self) -> u64 {
        self.table.generation()
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        self.table.clear()
    }

    fn retract<'a>(&'a self, partition: i16, ids: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        self.table.retract(partition, ids)
    }
}
