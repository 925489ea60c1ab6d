//! Retention in the background: raise the floors, delete the rows below them, and vacuum.

use std::time::Duration;

use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::columns::{Id, column, id, unsigned};
use super::owner::{Owned, each_owned, with_owner};
use super::pool::{Parameters, Role};
use super::queue::Queue;
use super::{expiry, save};
use crate::error::Error;

/// Expired messages are deleted once they are a twentieth of the TTL overdue, within these bounds.
const SLACK_MS: (i64, i64) = (1_000, 60_000);
pub(super) const ROWS_PER_DELETE: i64 = 5_000;
const BYTES_PER_DELETE: i64 = 32 << 20;
/// How long one queue's deletions may delay the others.
pub(super) const TIME_SLICE: Duration = Duration::from_millis(500);
/// What a row takes in addition to its body.
pub(super) const ROW_OVERHEAD: u64 = 160;
/// Autovacuum visits a table at most once a minute, in which a busy queue with a short TTL would grow many times over. The sweep
/// therefore vacuums small tables itself, after deleting a fifth of their size and at least this much.
pub(super) const MIN_VACUUM_BYTES: u64 = 1 << 20;
const MAX_VACUUMED_TABLE: u64 = 4 << 30;
const DISORDER_INTERVAL: Duration = Duration::from_secs(60);

/// The progress of one queue's retention.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    deleted_bytes: u64,
    disorder_swept_at: Option<Instant>,
}

/// The ids of a partition in which rows remain to be deleted.
struct Span {
    partition: i16,
    owner: i64,
    from: MessageId,
    to: MessageId,
}

impl Sweep {
    /// Sends no statement unless something is due. Returns whether more rows are waiting to be deleted.
    pub(super) async fn run(&mut self, queue: &Queue, owned: &Owned) -> Result<bool, Error> {
        if owned.spec.may_delete(owned.now()) {
            expiry::expire(queue, owned, (owned.spec.ttl_ms() / 20).clamp(SLACK_MS.0, SLACK_MS.1), Role::Upkeep).await?;
            self.delete_out_of_order(queue, owned).await?;
        }
        let due = each_owned(owned, |partition, held| save::is_due(held).then_some(partition));
        save::save(queue, owned, &due).await?;
        let has_more = self.delete(queue, owned).await?;
        if self.deleted_bytes >= MIN_VACUUM_BYTES {
            let live: u64 = each_owned(owned, |_, held| Some(held.state.live_bytes())).into_iter().sum();
            if live <= MAX_VACUUMED_TABLE && self.deleted_bytes >= live / 5 && !has_more {
                self.deleted_bytes = 0;
                let (reserve, pool) = (&queue.shared.reserve, &queue.shared.pool);
                reserve.spend_on(pool, || queue.table.vacuum(pool, reserve.was_full())).await?;
            }
        }
        Ok(has_more)
    }

    async fn delete(&mut self, queue: &Queue, owned: &Owned) -> Result<bool, Error> {
        let mut spans = each_owned(owned, |partition, held| {
            let to = held.state.saved.summary.gone.floor().filter(|_| held.state.has_garbage)?;
            Some(Span { partition, owner: held.state.id, from: held.state.garbage_from, to })
        });
        if spans.is_empty() {
            return Ok(false);
        }
        let (sql, began, mut has_more) = (delete_statement(&queue.table.name, "last_id <= o.floor"), Instant::now(), true);
        while has_more && began.elapsed() < TIME_SLICE {
            has_more = self.delete_batch(queue, &sql, &mut spans, &[]).await?;
        }
        for Span { partition, owner, from, to } in spans {
            with_owner(owned, partition, owner, |held| {
                held.state.garbage_from = from;
                held.state.has_garbage = has_more || held.state.saved.summary.gone.floor() > Some(to);
            });
        }
        Ok(has_more)
    }

    /// A block that arrived while the clock was far ahead holds up the floor. This deletes the expired blocks after it.
    async fn delete_out_of_order(&mut self, queue: &Queue, owned: &Owned) -> Result<(), Error> {
        if self.disorder_swept_at.is_some_and(|at| at.elapsed() < DISORDER_INTERVAL) {
            return Ok(());
        }
        self.disorder_swept_at = Some(Instant::now());
        let now = owned.now();
        let disordered = each_owned(owned, |partition, held| {
            let to = held.summary().disordered_to.and(held.summary().last)?;
            let to = to.min(owned.spec.cutoff(partition, &now).held_from.predecessor());
            Some(Span { partition, owner: held.state.id, from: held.state.garbage_from, to })
        });
        for mut span in disordered {
            // The state must record the last id and the receipts before their rows go.
            save::save_all(queue, owned, &[span.partition], true).await?;
            let sql = delete_statement(&queue.table.name, "arrival_ms < $8");
            while self.delete_batch(queue, &sql, std::slice::from_mut(&mut span), &[&owned.cut_ms()]).await? {}
        }
        Ok(())
    }

    /// Advances the spans past the deleted rows. Returns whether the batch was full.
    async fn delete_batch(&mut self, queue: &Queue, sql: &str, spans: &mut [Span], more: Parameters<'_>) -> Result<bool, Error> {
        let (partitions, owners) = (column(spans, |span| span.partition), column(spans, |span| span.owner));
        let (starts, ends) = (column(spans, |span| Id(span.from)), column(spans, |span| Id(span.to)));
        let usual: Parameters<'_> =
            &[&queue.table.key, &partitions, &owners, &ROWS_PER_DELETE, &BYTES_PER_DELETE, &starts, &ends];
        let (mut rows, mut bytes) = (0, 0);
        for row in queue.client().alone().query(Role::Upkeep, sql, &[usual, more].concat()).await? {
            rows += unsigned(&row, "rows");
            bytes += unsigned(&row, "bytes");
            let index = partitions.binary_search(&row.get("partition"));
            if let Some(span) = index.ok().and_then(|index| spans.get_mut(index)) {
                span.from = id(&row, "last_id").successor();
            }
        }
        self.deleted_bytes += bytes + rows * ROW_OVERHEAD;
        Ok(rows >= ROWS_PER_DELETE.unsigned_abs() || bytes >= BYTES_PER_DELETE.unsigned_abs())
    }
}

/// Deletes one batch of the rows that match `condition`, in partitions that are still ours.
fn delete_statement(table: &str, condition: &str) -> String {
    format!(
        "WITH batch AS MATERIALIZED (
             SELECT * FROM (
                 SELECT b.*, sum(bytes) OVER (ROWS UNBOUNDED PRECEDING) - bytes AS before
                 FROM unnest($2::int2[], $3::int8[], $6::bytea[], $7::bytea[]) AS w (partition, owner, start, last),
                 LATERAL (SELECT floor FROM owners WHERE queue = $1 AND partition = w.partition AND owner = w.owner LIMIT 1) o,
                 LATERAL (
                     SELECT ctid AS place, partition, last_id, octet_length(body) AS bytes FROM {table}
                     WHERE partition = w.partition AND last_id >= w.start AND last_id <= w.last AND {condition}
                     ORDER BY last_id LIMIT $4) b
                 LIMIT $4) candidates
             WHERE before < $5
         ), deleted AS (DELETE FROM {table} WHERE ctid = ANY(ARRAY(SELECT place FROM batch)))
         SELECT partition, count(*) AS rows, sum(bytes) AS bytes, (array_agg(last_id ORDER BY last_id DESC))[1] AS last_id
         FROM batch GROUP BY partition"
    )
}
