//! Deletes the history below the floors of the partitions that this broker owns. Floors only rise, so this needs no fence.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_storage::HistoryRow;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::table;
use crate::error::Error;
use crate::store::columns::{column, unsigned};
use crate::store::owner::{Owned, each_owned, with_owner};
use crate::store::pool::{OnLock, Parameters, Role};
use crate::store::queue::Queue;
use crate::store::sweep::{MIN_VACUUM_BYTES, ROW_OVERHEAD, ROWS_PER_DELETE, TIME_SLICE};
use crate::store::tables::LONG_STATEMENT;

/// Each attempt on a locked table delays the retention of all queues by the lock timeout.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// A vacuum reads both indexes whole. Above this size that takes seconds, and autovacuum comes often enough.
const MAX_VACUUMED_TABLE: u64 = 512 << 20;

/// The oldest timestamp in each partition among the rows that were appended since the last sweep.
#[derive(Debug, Default)]
pub(in crate::store) struct Appended(Mutex<BTreeMap<i16, i64>>);

impl Appended {
    /// Notes the rows when the result is dropped, because a failed or cancelled append may have stored them too.
    pub(super) const fn note_afterwards<'a>(&'a self, rows: &'a [HistoryRow]) -> Appending<'a> {
        Appending { appended: self, rows }
    }
}

pub(super) struct Appending<'a> {
    appended: &'a Appended,
    rows: &'a [HistoryRow],
}

impl Drop for Appending<'_> {
    fn drop(&mut self) {
        let mut oldest = self.appended.0.lock();
        for row in self.rows {
            let oldest_ms = oldest.entry(row.partition).or_insert(row.message_ms);
            *oldest_ms = row.message_ms.min(*oldest_ms);
        }
    }
}

/// The timestamps of a partition whose rows are to be deleted.
struct Span {
    partition: i16,
    from_ms: i64,
    before_ms: i64,
}

#[derive(Debug)]
struct Progress {
    owner: i64,
    /// No known row is about an earlier message. It is `i64::MAX` if there is no row.
    oldest_ms: i64,
}

#[derive(Debug, Default)]
pub(in crate::store) struct HistorySweep {
    partitions: BTreeMap<i16, Progress>,
    deleted_bytes: u64,
    /// The last run has left rows, which the next one continues with.
    has_more: bool,
    failed_at: Option<Instant>,
}

impl HistorySweep {
    /// Sends no statement unless something is due. Returns whether more rows are waiting to be deleted.
    pub(in crate::store) async fn run(&mut self, queue: &Queue, owned: &Owned) -> Result<bool, Error> {
        if self.failed_at.is_some_and(|at| at.elapsed() < RETRY_INTERVAL) {
            return Ok(false);
        }
        let spans = self.due(queue, owned);
        if spans.is_empty() {
            return Ok(false);
        }
        if let Err(error) = self.delete(queue, spans).await {
            self.partitions.clear();
            self.failed_at = Some(Instant::now());
            return Err(error);
        }
        Ok(self.has_more)
    }

    fn due(&mut self, queue: &Queue, owned: &Owned) -> Vec<Span> {
        let appended = std::mem::take(&mut *queue.appended_history.0.lock());
        self.partitions.retain(|partition, progress| with_owner(owned, *partition, progress.owner, |_| ()).is_some());
        let expired_ms = if owned.spec.may_delete(owned.now()) { owned.cut_ms() } else { i64::MIN };
        each_owned(owned, |partition, held| {
            let floor = held.state.saved.summary.gone.floor();
            let appended_ms = appended.get(&partition).copied();
            // Nothing can be due before a message has gone, apart from rows about a partition without messages.
            if floor.is_none() && appended_ms.is_none() && !self.partitions.contains_key(&partition) {
                return None;
            }
            let unknown = Progress { owner: held.state.id, oldest_ms: i64::MIN };
            let progress = self.partitions.entry(partition).or_insert(unknown);
            progress.oldest_ms = progress.oldest_ms.min(appended_ms.unwrap_or(i64::MAX));
            let floor_ms = floor.map_or(i64::MIN, |floor| floor.successor().timestamp);
            let before_ms = if floor >= held.summary().last { floor_ms.max(expired_ms) } else { floor_ms };
            // A new pass starts at the beginning, where it also finds the late rows of other brokers.
            let from_ms = if self.has_more { progress.oldest_ms } else { i64::MIN };
            (progress.oldest_ms < before_ms).then_some(Span { partition, from_ms, before_ms })
        })
    }

    async fn delete(&mut self, queue: &Queue, mut spans: Vec<Span>) -> Result<(), Error> {
        self.has_more = false;
        if !table::exists(queue, Role::Upkeep).await? {
            self.partitions.values_mut().for_each(|progress| progress.oldest_ms = i64::MAX);
            return Ok(());
        }
        let began = Instant::now();
        while !spans.is_empty() && began.elapsed() < TIME_SLICE {
            self.delete_batch(queue, &mut spans).await?;
        }
        self.has_more = !spans.is_empty();
        if self.has_more { Ok(()) } else { self.free_space(queue).await }
    }

    /// Advances the spans past the deleted rows, and removes those in which no row was left.
    async fn delete_batch(&mut self, queue: &Queue, spans: &mut Vec<Span>) -> Result<(), Error> {
        let partitions = column(spans, |span| span.partition);
        let starts = column(spans, |span| span.from_ms);
        let ends = column(spans, |span| span.before_ms);
        let parameters: Parameters<'_> = &[&partitions, &starts, &ends, &ROWS_PER_DELETE];
        let client = queue.client().alone().on_lock(OnLock::Fail);
        let answer = client.attempt(Role::Upkeep, &delete_statement(&queue.table.history), parameters).await?;
        for (span, row) in spans.iter_mut().zip(&answer.rows) {
            self.deleted_bytes += unsigned(row, "bytes");
            span.from_ms = row.get::<_, Option<i64>>("from_ms").unwrap_or(i64::MAX);
            self.partitions.entry(span.partition).and_modify(|progress| progress.oldest_ms = span.from_ms);
        }
        spans.retain(|span| span.from_ms < span.before_ms);
        Ok(())
    }

    /// Truncates a table that has become empty, since a vacuum never shrinks an index. Otherwise it vacuums as the sweep of blocks does.
    async fn free_space(&mut self, queue: &Queue) -> Result<(), Error> {
        let name = &queue.table.history;
        if self.deleted_bytes > 0 && self.partitions.values().all(|progress| progress.oldest_ms == i64::MAX) {
            table::truncate_unless(queue, Role::Upkeep, name).await?;
        }
        if self.deleted_bytes < MIN_VACUUM_BYTES {
            return Ok(());
        }
        let client = queue.client().alone().on_lock(OnLock::Fail);
        let answer = client.attempt(Role::Upkeep, "SELECT coalesce(pg_table_size(to_regclass($1)), 0) AS bytes", &[name]).await?;
        let table_bytes = answer.rows.first().map_or(0, |row| unsigned(row, "bytes"));
        if table_bytes <= MAX_VACUUMED_TABLE && self.deleted_bytes >= table_bytes / 5 {
            self.deleted_bytes = 0;
            client.script(Role::Upkeep, &format!("VACUUM (SKIP_LOCKED, TRUNCATE false) {name}"), LONG_STATEMENT).await?;
        }
        Ok(())
    }
}

/// Deletes one batch. For each span in order, it returns the timestamp of the last deleted row, or else that of the first remaining one.
fn delete_statement(table: &str) -> String {
    format!(
        "WITH spans AS (
            SELECT * FROM unnest($1::int2[], $2::int8[], $3::int8[]) AS w (partition, from_ms, before_ms)
        ), deleted AS (
            DELETE FROM {table} WHERE ctid = ANY(ARRAY(
                SELECT place FROM spans w, LATERAL (
                    SELECT ctid AS place FROM {table}
                    WHERE partition::int4 = w.partition AND message_ms >= w.from_ms AND message_ms < w.before_ms
                    ORDER BY message_ms LIMIT $4) h
                LIMIT $4))
            RETURNING partition, message_ms, octet_length(value) + {ROW_OVERHEAD} AS bytes
        )
        SELECT coalesce(bytes, 0) AS bytes, coalesce(last_ms, (
            SELECT message_ms FROM {table} WHERE partition::int4 = w.partition AND message_ms >= w.from_ms
            ORDER BY message_ms LIMIT 1)) AS from_ms
        FROM spans w
        LEFT JOIN (SELECT partition, sum(bytes) AS bytes, max(message_ms) AS last_ms FROM deleted GROUP BY partition) d USING (partition)
        ORDER BY partition"
    )
}
