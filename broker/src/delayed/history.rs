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
//! The history of deliveries has other first bytes. A missing row proves nothing. A release is written in the background, because a
//! search can find it after a crash. A cancellation leaves no other trace, so its reply waits for the write. If that fails or hangs,
//! the cancellation still succeeds, and its row is tried again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use hqueue_protocol::id::MessageId;
use hqueue_storage::delayed::Handle;
use hqueue_storage::store::StoreError;
use hqueue_storage::{HistoryRow, HistoryTable};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::tasks::TaskScope;

const RELEASED: &[u8] = b"P";
const CANCELLED: &[u8] = b"X";
/// One more write per second is little beside the three of each release.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// This many rows are written without waiting. They are one full group of cancellations.
const WRITE_ROWS: usize = hqueue_storage::delayed::GROUP_PUTS;
/// Further rows are dropped, unless a request waits for them and so bounds them. These take about 1 MiB, and fit one append.
const MAX_UNWRITTEN: usize = 4 * WRITE_ROWS;
/// Replies wait this long for a write. HBase may have to create the table first, and two writes stay within a peer's timeout.
const PATIENCE: Duration = Duration::from_secs(3);
/// The first row at or after a handle is its release, unless an overdue schedule or a step of the clock has made releases overlap.
const OVERLAPPING_RELEASES: usize = 16;

#[derive(Debug)]
pub struct PutHistory {
    table: Option<Arc<dyn HistoryTable>>,
    scope: TaskScope,
    unwritten: Mutex<Unwritten>,
    write_now: Notify,
}

#[derive(Debug, Default)]
struct Unwritten {
    /// By partition and key. A row stays here until its write has ended, and a task runs for as long as there is one.
    rows: BTreeMap<(i16, Bytes), HistoryRow>,
    /// Cancelled when the next write has ended, or is no longer worth waiting for.
    next_write: CancellationToken,
    /// A write has exceeded [`PATIENCE`] and has not succeeded, so nothing waits.
    is_stuck: bool,
}

impl PutHistory {
    pub(super) fn new(table: Option<Arc<dyn HistoryTable>>, scope: TaskScope) -> Self {
        Self { table, scope, unwritten: Mutex::default(), write_now: Notify::new() }
    }

    /// Records that the messages of these puts of one partition are among `ids`.
    pub(super) fn note_release(self: &Arc<Self>, handles: &[Handle], ids: Range<MessageId>) {
        let (Some(lowest), Some(highest)) = (handles.iter().min(), handles.iter().max()) else { return };
        let value = encode_release(number_of(*lowest), &ids);
        self.add(HistoryRow::new(highest.partition(), key(RELEASED, number_of(*highest)), value, ids.end.timestamp));
    }

    /// Records that these puts were cancelled or replaced. Each row lasts as long as the put's messages would have.
    pub(super) fn note_cancellations(self: &Arc<Self>, handles: &[Handle], now_ms: i64) {
        for handle in handles {
            let message_ms = handle.due_ms().max(now_ms);
            self.add(HistoryRow::new(handle.partition(), key(CANCELLED, number_of(*handle)), Bytes::new(), message_ms));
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

    /// Writes the rows so far at once, and waits for that unless the store hangs. The write may have failed.
    pub async fn flush(&self) {
        let next_write = {
            let unwritten = self.unwritten.lock();
            if unwritten.rows.is_empty() || unwritten.is_stuck {
                return;
            }
            unwritten.next_write.clone()
        };
        self.write_now.notify_one();
        next_write.cancelled().await;
    }

    /// Calls `reply` after a [`flush`](Self::flush), without holding up the caller.
    pub(super) fn after_flush(self: &Arc<Self>, reply: impl FnOnce() + Send + 'static) {
        let history = Arc::clone(self);
        self.scope.spawn_until_abort(async move {
            history.flush().await;
            reply();
        });
    }

    /// Up to `limit` values from memory, and as many from the table. In that order, a row that is being written is not missed.
    async fn values(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> Result<Vec<Bytes>, StoreError> {
        let Some(table) = &self.table else { return Ok(Vec::new()) };
        let in_memory = (partition, keys.start.clone())..(partition, keys.end.clone());
        let mut values: Vec<_> =
            self.unwritten.lock().rows.range(in_memory).take(limit).map(|(_, row)| row.value.clone()).collect();
        values.extend(table.scan(partition, keys, limit).await?.into_iter().map(|(_, value)| value));
        Ok(values)
    }

    fn add(self: &Arc<Self>, row: HistoryRow) {
        let Some(table) = &self.table else { return };
        let mut unwritten = self.unwritten.lock();
        if unwritten.rows.is_empty() {
            self.scope.spawn_until_abort(Arc::clone(self).write_all(Arc::clone(table)));
        }
        let is_awaited = row.key.starts_with(CANCELLED) && !unwritten.is_stuck;
        if is_awaited || unwritten.rows.len() < MAX_UNWRITTEN {
            unwritten.rows.insert((row.partition, row.key.clone()), row);
        }
        if unwritten.rows.len() >= WRITE_ROWS {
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
            let (rows, waiting) = {
                let mut unwritten = self.unwritten.lock();
                (unwritten.rows.values().cloned().collect::<Vec<_>>(), std::mem::take(&mut unwritten.next_write))
            };
            let result = self.write(&*table, &rows, &waiting).await;
            if let Err(error) = &result {
                tracing::debug!("cannot record {} releases or cancellations of delayed puts: {error}", rows.len());
            }
            let is_open = !self.scope.stop.is_cancelled() && Arc::strong_count(&self) > 1;
            let may_retry = is_open && !matches!(result, Ok(()) | Err(StoreError::Closed));
            let mut unwritten = self.unwritten.lock();
            for row in rows {
                if !may_retry || !row.key.starts_with(CANCELLED) || unwritten.rows.len() > MAX_UNWRITTEN {
                    unwritten.rows.remove(&(row.partition, row.key));
                }
            }
            if unwritten.rows.is_empty() {
                std::mem::take(&mut *unwritten).next_write.cancel();
                return;
            }
        }
    }

    /// Cancels `waiting` when the write ends or turns out to be stuck.
    async fn write(&self, table: &dyn HistoryTable, rows: &[HistoryRow], waiting: &CancellationToken) -> Result<(), StoreError> {
        let mut write = pin!(async {
            for part in rows.chunks(MAX_UNWRITTEN) {
                table.append(part.to_vec()).await?;
            }
            Ok::<(), StoreError>(())
        });
        let prompt = timeout(PATIENCE, &mut write).await;
        self.unwritten.lock().is_stuck = prompt.is_err();
        waiting.cancel();
        if let Ok(result) = prompt {
            return result;
        }
        std::mem::take(&mut self.unwritten.lock().next_write).cancel();
        write.await.inspect(|()| self.unwritten.lock().is_stuck = false)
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

#[cfg(test)]
mod tests {
    use futures_util::future::BoxFuture;
    use hqueue_storage::delayed::Row;
    use tokio::time::Instant;

    use super::*;

    #[derive(Debug, Default)]
    struct Table {
        hangs: bool,
        failure: Mutex<Option<StoreError>>,
        rows: Mutex<Vec<HistoryRow>>,
    }

    impl HistoryTable for Table {
        fn append(&self, rows: Vec<HistoryRow>) -> BoxFuture<'_, Result<(), StoreError>> {
            Box::pin(async move {
                if self.hangs {
                    std::future::pending::<()>().await;
                }
                self.failure.lock().take().map_or(Ok(()), Err)?;
                self.rows.lock().extend(rows);
                Ok(())
            })
        }

        fn scan(&self, _: i16, _: Range<Bytes>, _: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
            Box::pin(std::future::ready(Ok(Vec::new())))
        }
    }

    fn start(table: Table) -> (Arc<Table>, Arc<PutHistory>) {
        let table = Arc::new(table);
        (Arc::clone(&table), Arc::new(PutHistory::new(Some(table), TaskScope::current())))
    }

    fn handle(number: usize) -> Handle {
        format!("{number:032x}").parse().unwrap()
    }

    async fn cancel(history: &Arc<PutHistory>, numbers: Range<usize>) {
        history.note_cancellations(&numbers.map(handle).collect::<Vec<_>>(), 0);
        history.flush().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_of_cancellations_is_stored_in_full() {
        let (table, history) = start(Table::default());
        cancel(&history, 0..3 * MAX_UNWRITTEN).await;
        assert_eq!(table.rows.lock().len(), 3 * MAX_UNWRITTEN);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancellation_outlasts_a_failed_write() {
        let (table, history) = start(Table {
            failure: Mutex::new(Some(StoreError::NoSpace { path: "data".into(), free_bytes: 0 })),
            ..Table::default()
        });
        cancel(&history, 0..1).await;
        assert!(table.rows.lock().is_empty());
        assert!(history.is_cancelled(handle(0)).await.unwrap());
        sleep(2 * WRITE_INTERVAL).await;
        assert_eq!(table.rows.lock().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_table_that_hangs_is_awaited_once_and_takes_bounded_memory() {
        let (_, history) = start(Table { hangs: true, ..Table::default() });
        cancel(&history, 0..1).await;
        let before = Instant::now();
        cancel(&history, 1..2 * MAX_UNWRITTEN).await;
        assert_eq!(Instant::now(), before);
        assert_eq!(history.unwritten.lock().rows.len(), MAX_UNWRITTEN);
    }
}
