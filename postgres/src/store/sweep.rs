//! Retention in the background: raise the floors, delete the rows below them, and vacuum.

use std::time::Duration;

use tokio::time::Instant;

use super::columns::{Id, unsigned};
use super::owner::{Owned, each_owned, with_owner};
use super::pool::Role;
use super::queue::Queue;
use super::{expiry, save};
use crate::connection::Parameters;
use crate::error::Error;

/// Expired messages are deleted once they are a twentieth of the TTL overdue, within these bounds.
const SLACK_MS: (i64, i64) = (1_000, 60_000);
const ROWS_PER_DELETE: i64 = 5_000;
const BYTES_PER_DELETE: i64 = 32 << 20;
/// How long one queue's deletions may delay the others.
const TIME_SLICE: Duration = Duration::from_millis(500);
/// What a row takes in addition to its body.
const ROW_OVERHEAD: u64 = 160;
/// Autovacuum visits a table at most once a minute, in which a busy queue with a short TTL would grow many times over. The sweep
/// therefore vacuums small tables itself, after deleting a fifth of their size and at least this much.
const MIN_VACUUM_BYTES: u64 = 1 << 20;
const MAX_VACUUMED_TABLE: u64 = 4 << 30;
const DISORDER_INTERVAL: Duration = Duration::from_secs(60);

/// The progress of one queue's retention.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    deleted_bytes: u64,
    disorder_swept_at: Option<Instant>,
}

impl Sweep {
    /// Sends no statement unless something is due. Returns whether more rows are waiting to be deleted.
    pub(super) async fn run(&mut self, queue: &Queue, owned: &Owned) -> Result<bool, Error> {
        if owned.spec.may_delete(owned.now()) {
            expiry::expire(queue, owned, (owned.spec.ttl_ms() / 20).clamp(SLACK_MS.0, SLACK_MS.1), Role::Upkeep).await?;
            self.delete_out_of_order(queue, owned).await?;
        }
        let due = each_owned(owned, |partition, held| save::is_due(held).then_some(partition));
        save::save(queue, owned, &due, Role::Upkeep).await?;
        let has_more = self.delete(queue, owned).await?;
        if self.deleted_bytes >= MIN_VACUUM_BYTES {
            let live: u64 = each_owned(owned, |_, held| Some(held.state.live_bytes())).into_iter().sum();
            if live <= MAX_VACUUMED_TABLE && self.deleted_bytes >= live / 5 && !has_more {
                self.deleted_bytes = 0;
                let (reserve, pool) = (&queue.shared.reserve, queue.pool());
                reserve.spend_on(pool, || queue.table.vacuum(pool, reserve.was_full())).await?;
            }
        }
        Ok(has_more)
    }

    async fn delete(&mut self, queue: &Queue, owned: &Owned) -> Result<bool, Error> {
        let garbage = each_owned(owned, |partition, held| {
            held.state.has_garbage.then(|| (partition, held.state.id, held.state.saved.summary.gone.floor()))
        });
        if garbage.is_empty() {
            return Ok(false);
        }
        let (partitions, owners): (Vec<i16>, Vec<i64>) = garbage.iter().map(|(partition, owner, _)| (*partition, *owner)).unzip();
        let sql = delete_statement(&queue.table.name, "last_id <= o.floor");
        let began = Instant::now();
        while self.delete_batch(queue, &sql, &partitions, &owners, &[]).await? {
            if began.elapsed() > TIME_SLICE {
                return Ok(true);
            }
        }
        for (partition, owner, floor) in garbage {
            with_owner(owned, partition, owner, |held| held.state.has_garbage = held.state.saved.summary.gone.floor() > floor);
        }
        Ok(false)
    }

    /// A block that arrived while the clock was far ahead holds up the floor. This deletes the expired blocks after it.
    async fn delete_out_of_order(&mut self, queue: &Queue, owned: &Owned) -> Result<(), Error> {
        if self.disorder_swept_at.is_some_and(|at| at.elapsed() < DISORDER_INTERVAL) {
            return Ok(());
        }
        self.disorder_swept_at = Some(Instant::now());
        let disordered = each_owned(owned, |partition, held| {
            held.summary().disordered_to.and(held.summary().last).map(|last| (partition, held.state.id, last))
        });
        for (partition, owner, last) in disordered {
            // The state must record the last id and the receipts before their rows go.
            save::save_all(queue, owned, &[partition], Role::Upkeep, true).await?;
            let sql = delete_statement(&queue.table.name, "last_id <= $6 AND arrival_ms < $7");
            while self.delete_batch(queue, &sql, &[partition], &[owner], &[&Id(last), &owned.cut_ms()]).await? {}
        }
        Ok(())
    }

    /// Returns whether the batch was full.
    async fn delete_batch(
        &mut self,
        queue: &Queue,
        sql: &str,
        partitions: &[i16],
        owners: &[i64],
        more: Parameters<'_>,
    ) -> Result<bool, Error> {
        let usual: Parameters<'_> = &[&queue.table.key, &partitions, &owners, &ROWS_PER_DELETE, &BYTES_PER_DELETE];
        let rows = queue.pool().query(Role::Upkeep, sql, &[usual, more].concat()).await?;
        let (rows, bytes) = rows.first().map_or((0, 0), |row| (unsigned(row, "rows"), unsigned(row, "bytes")));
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
                 FROM owners o, LATERAL (
                     SELECT ctid AS place, octet_length(body) AS bytes FROM {table} WHERE partition = o.partition AND {condition} LIMIT $4) b
                 WHERE queue = $1 AND o.partition = ANY($2) AND owner = ANY($3) LIMIT $4) candidates
             WHERE before < $5
         ), deleted AS (DELETE FROM {table} WHERE ctid = ANY(ARRAY(SELECT place FROM batch)))
         SELECT count(*) AS rows, coalesce(sum(bytes), 0) AS bytes FROM batch"
    )
}
