//! Records releases and cancellations in the queue's history table, so that a handle leads to its messages without a search.
//!
//! A handle alone does not say where its messages are: a release can be late, a step of the clock reorders releases, and an application
//! can copy the header into another message. Numbers are big-endian, and a handle is stored as the number that its text spells.
//!
//! ```text
//! key                      value
//! P highest handle (16)    a release: its lowest handle (16), and the start (10) and end (10) of the ids among which its messages are
//! X handle (16)            a cancellation or replacement: empty
//! ```
//!
//! The history of deliveries has other first bytes. Rows are written in the background, and are lost in a crash or if the store fails,
//! so a missing row proves nothing.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use hqueue_protocol::id::MessageId;
use hqueue_storage::delayed::Handle;
use hqueue_storage::store::StoreError;
use hqueue_storage::{HistoryRow, HistoryTable};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::tasks::TaskScope;

const RELEASED: &[u8] = b"P";
const CANCELLED: &[u8] = b"X";
/// One more write per second is little beside the three of each release.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// This many rows are written without waiting. They are one full group of cancellations.
const WRITE_ROWS: usize = hqueue_storage::delayed::GROUP_PUTS;
/// While the store is slow, further rows are dropped. These take about 1 MiB.
const MAX_UNWRITTEN: usize = 4 * WRITE_ROWS;
/// The first row at or after a handle is its release, unless an overdue schedule or a step of the clock has made releases overlap.
const OVERLAPPING_RELEASES: usize = 16;

#[derive(Debug)]
pub struct PutHistory {
    table: Option<Arc<dyn HistoryTable>>,
    scope: TaskScope,
    /// By partition and key. A row stays here until its write has ended, and a task runs for as long as there is one.
    unwritten: Mutex<BTreeMap<(i16, Bytes), HistoryRow>>,
    write_now: Notify,
    all_written: Notify,
}

impl PutHistory {
    pub(super) fn new(table: Option<Arc<dyn HistoryTable>>, scope: TaskScope) -> Self {
        Self { table, scope, unwritten: Mutex::default(), write_now: Notify::new(), all_written: Notify::new() }
    }

    /// Records that the messages of these puts of one partition are among `ids`.
    pub(super) fn note_release(self: &Arc<Self>, handles: &[Handle], ids: Range<MessageId>) {
        let (Some(lowest), Some(highest)) = (handles.iter().min(), handles.iter().max()) else { return };
        let value = encode_release(number_of(*lowest), &ids);
        self.add(HistoryRow::new(highest.partition(), key(RELEASED, number_of(*highest)), value, ids.end.timestamp));
    }

    /// Records that these puts were cancelled or replaced. The rows last as long as a message that is put at `now_ms`.
    pub(super) fn note_cancellations(self: &Arc<Self>, handles: &[Handle], now_ms: i64) {
        for handle in handles {
            self.add(HistoryRow::new(handle.partition(), key(CANCELLED, number_of(*handle)), Bytes::new(), now_ms));
        }
    }

    /// The ids of each release that may have included this put, earliest first.
    pub async fn releases_around(&self, handle: Handle) -> Result<Vec<Range<MessageId>>, StoreError> {
        let number = number_of(handle);
        let keys = key(RELEASED, number)..key(RELEASED, u128::MAX);
        let values = self.values(handle.partition(), keys, OVERLAPPING_RELEASES).await?;
        let releases = values.iter().filter_map(|value| decode_release(value));
        let mut around: Vec<_> = releases.filter(|(lowest, _)| *lowest <= number).map(|(_, ids)| ids).collect();
        around.sort_by_key(|ids| ids.start);
        Ok(around)
    }

    pub async fn is_cancelled(&self, handle: Handle) -> Result<bool, StoreError> {
        let number = number_of(handle);
        let keys = key(CANCELLED, number)..key(CANCELLED, number.saturating_add(1));
        Ok(!self.values(handle.partition(), keys, 1).await?.is_empty())
    }

    /// Writes the remaining rows at once, and waits for that.
    pub async fn flush(&self) {
        let written = self.all_written.notified();
        if !self.unwritten.lock().is_empty() {
            self.write_now.notify_one();
            written.await;
        }
    }

    /// Up to `limit` values from memory, and as many from the table. In that order, a row that is being written is not missed.
    async fn values(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> Result<Vec<Bytes>, StoreError> {
        let Some(table) = &self.table else { return Ok(Vec::new()) };
        let in_memory = (partition, keys.start.clone())..(partition, keys.end.clone());
        let mut values: Vec<_> = self.unwritten.lock().range(in_memory).take(limit).map(|(_, row)| row.value.clone()).collect();
        values.extend(table.scan(partition, keys, limit).await?.into_iter().map(|(_, value)| value));
        Ok(values)
    }

    fn add(self: &Arc<Self>, row: HistoryRow) {
        let Some(table) = &self.table else { return };
        let mut unwritten = self.unwritten.lock();
        if unwritten.is_empty() {
            self.scope.spawn_until_abort(Arc::clone(self).write_all(Arc::clone(table)));
        }
        if unwritten.len() < MAX_UNWRITTEN {
            unwritten.insert((row.partition, row.key.clone()), row);
        }
        if unwritten.len() >= WRITE_ROWS {
            self.write_now.notify_one();
        }
    }

    async fn write_all(self: Arc<Self>, table: Arc<dyn HistoryTable>) {
        loop {
            tokio::select! {
                () = sleep(WRITE_INTERVAL) => {}
                () = self.write_now.notified() => {}
                () = self.scope.stop.cancelled() => {}
            }
            let (keys, rows): (Vec<_>, Vec<_>) = self.unwritten.lock().clone().into_iter().unzip();
            if let Err(error) = table.append(rows).await {
                tracing::debug!("cannot record {} releases or cancellations of delayed puts: {error}", keys.len());
            }
            let mut unwritten = self.unwritten.lock();
            for key in &keys {
                unwritten.remove(key);
            }
            if unwritten.is_empty() {
                self.all_written.notify_waiters();
                return;
            }
        }
    }
}

/// Handles sort like their numbers.
pub(super) fn number_of(handle: Handle) -> u128 {
    u128::from_str_radix(&handle.to_string(), 16).unwrap_or_default()
}

fn key(kind: &[u8], handle: u128) -> Bytes {
    [kind, &handle.to_be_bytes()].concat().into()
}

fn encode_release(lowest: u128, ids: &Range<MessageId>) -> Bytes {
    let mut value = lowest.to_be_bytes().to_vec();
    for id in [ids.start, ids.end] {
        value.put_i64(id.timestamp);
        value.put_i16(id.sequence);
    }
    value.into()
}

fn decode_release(mut value: &[u8]) -> Option<(u128, Range<MessageId>)> {
    let lowest = value.try_get_u128().ok()?;
    let mut id = || Some(MessageId::new(value.try_get_i64().ok()?, value.try_get_i16().ok()?));
    Some((lowest, id()?..id()?))
}
