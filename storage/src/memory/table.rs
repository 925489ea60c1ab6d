//! A fenced [`DelayTable`] in memory.

use std::collections::BTreeMap;
use std::fmt;
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use crate::delayed::{Change, DelayTable, Row, Value};
use crate::store::{IdRuns, StoreError};

/// The rows of one queue, which outlive its handles.
#[derive(Debug, Default)]
pub struct TableRows(Mutex<BTreeMap<i16, Partition>>);

#[derive(Debug, Default)]
struct Partition {
    token: u64,
    rows: BTreeMap<Bytes, Bytes>,
}

/// Fails if the handle is closed, or may not use the given partition.
type Check = dyn Fn(Option<i16>) -> Result<(), StoreError> + Send + Sync;

/// One owner's handle. A write is sent by the call and arrives when it is polled, so a test can delay it.
pub struct MemoryTable {
    stored: Arc<TableRows>,
    check: Box<Check>,
    tokens: Mutex<BTreeMap<i16, u64>>,
}

impl MemoryTable {
    pub fn new(stored: Arc<TableRows>, check: impl Fn(Option<i16>) -> Result<(), StoreError> + Send + Sync + 'static) -> Self {
        Self { stored, check: Box::new(check), tokens: Mutex::default() }
    }
}

impl fmt::Debug for MemoryTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryTable").field("tokens", &self.tokens).finish_non_exhaustive()
    }
}

impl DelayTable for MemoryTable {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        Box::pin(async {
            (self.check)(None)?;
            Ok(self.stored.0.lock().iter().filter(|(_, stored)| !stored.rows.is_empty()).map(|(number, _)| *number).collect())
        })
    }

    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            (self.check)(Some(partition))?;
            let mut all = self.stored.0.lock();
            let stored = all.entry(partition).or_default();
            stored.token += 1;
            self.tokens.lock().insert(partition, stored.token);
            Ok(())
        })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(async move {
            (self.check)(None)?;
            let all = self.stored.0.lock();
            let Some(stored) = all.get(&partition).filter(|_| !keys.is_empty()) else { return Ok(Vec::new()) };
            Ok(stored.rows.range(keys).take(limit).map(|(key, value)| (key.clone(), value.clone())).collect())
        })
    }

    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        let token = (self.check)(Some(partition)).map(|()| self.tokens.lock().get(&partition).copied());
        Box::pin(async move {
            let token = token?;
            let mut all = self.stored.0.lock();
            let stored = all.get_mut(&partition).filter(|stored| Some(stored.token) == token);
            let stored = stored.ok_or(StoreError::NotHeld { partition, reason: "its token has changed" })?;
            for Change { key, value, .. } in changes {
                match value {
                    Value::Present(value) => stored.rows.insert(key, value),
                    Value::Deleted { .. } => stored.rows.remove(&key),
                };
            }
            Ok(())
        })
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async {
            (self.check)(None)?;
            let numbers: Vec<i16> = self.stored.0.lock().keys().copied().collect();
            for partition in numbers.into_iter().filter(|partition| (self.check)(Some(*partition)).is_ok()) {
                self.stored.0.lock().entry(partition).and_modify(|stored| stored.rows.clear());
            }
            Ok(())
        })
    }

    fn retract<'a>(&'a self, _: i16, _: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(ready(Ok(())))
    }
}
