//! The relay's changes to the outbox. The steps of all queues share their statements, so a commit's cost is not paid per queue.
//!
//! Only a claim waits for the disk. If another change is lost, so is every later claim, and the next relay repeats the change.

use std::collections::HashSet;
use std::time::Duration;

use parking_lot::Mutex;

use super::group::Group;
use super::rows::Claim;
use super::session::Session;
use super::source::query;
use crate::error::Error;

/// The shortest time between two statements of a kind. It bounds the commits for any number of queues, and is shorter than the time
/// between two batches of one queue.
const INTERVAL: Duration = Duration::from_millis(5);
/// Batches that were claimed together end one by one, so a settlement waits a millisecond longer for each that is still being put, up
/// to this many. That delays no message of theirs.
const MAX_AWAITED_BATCHES: usize = 45;

/// PostgreSQL has no arrays of arrays that differ in length, so each inner one is passed as text.
const CLAIM: &str = "
    INSERT INTO hqueue_outbox.claims (producer, sequence, queue, queue_uid, ids, partitions, positions)
    SELECT producer::uuid, sequence, queue, queue_uid::uuid, ids::int8[], partitions::int2[], positions::text[]
    FROM unnest($1::text[], $2::int8[], $3::text[], $4::text[], $5::text[], $6::text[], $7::text[])
        AS given (producer, sequence, queue, queue_uid, ids, partitions, positions)";

/// Unless `$4` is true, the claims end only if every row was deleted. It returns whether they have ended.
const SETTLE: &str = "
    WITH stored AS (DELETE FROM hqueue_outbox.messages WHERE id = ANY($1) RETURNING 1),
         outcome AS (SELECT $4 OR count(*) = cardinality($1) AS is_final FROM stored),
         ended AS (
            DELETE FROM hqueue_outbox.claims WHERE producer = ANY($2::text[]::uuid[]) AND sequence = ANY($3)
                AND (producer, sequence) IN (SELECT * FROM unnest($2::text[]::uuid[], $3::int8[])) AND (SELECT is_final FROM outcome)
         )
    SELECT is_final, set_config('synchronous_commit', 'off', true) FROM outcome";

const FAIL: &str = "
    WITH taken AS (DELETE FROM hqueue_outbox.messages WHERE id = ANY($1) RETURNING *),
         kept AS (
            INSERT INTO hqueue_outbox.failed (id, created_at, deliver_at, queue, topic, key, headers, value, error)
            SELECT id, created_at, deliver_at, queue, topic, key, headers, value, ($2::text[])[array_position($1, id)] FROM taken
         )
    SELECT set_config('synchronous_commit', 'off', true)";

/// The limit keeps the statement short. The second `SELECT` finds rows whose delay an administrator has removed.
const UNDELAY: &str = "
    WITH due AS (
        UPDATE hqueue_outbox.messages SET deliver_at = NULL WHERE id = ANY(ARRAY(
            SELECT id FROM hqueue_outbox.messages WHERE (queue, id) > ($1, $2) AND queue <= $1 AND queue <> '' AND deliver_at <= now()
            ORDER BY queue, id LIMIT 8192
        )) RETURNING id
    )
    SELECT least((SELECT min(id) FROM due), (
        SELECT id FROM hqueue_outbox.messages WHERE (queue, id) > ($1, $2) AND queue <= $1 AND queue <> '' AND deliver_at IS NULL
        ORDER BY queue, id LIMIT 1
    )), set_config('synchronous_commit', 'off', true)";

#[derive(Debug, Default)]
pub(super) struct Writes {
    claims: Group<Claim>,
    /// The sequence numbers of the batches that are being put.
    in_flight: Mutex<HashSet<i64>>,
    settlements: Group<Settlement>,
    failures: Group<Vec<(i64, String)>>,
}

#[derive(Debug)]
struct Settlement {
    stored: Vec<i64>,
    /// The producer and the sequence number of a claim that has ended.
    ended: Option<(String, i64)>,
}

impl Session {
    /// Records a claim. When this returns, the claim and the transactions that put its rows are durable.
    pub async fn claim(&self, claim: &Claim) -> Result<(), Error> {
        let write = |claims: Vec<Claim>| async move {
            let column = |of: fn(&Claim) -> String| claims.iter().map(of).collect::<Vec<_>>();
            let producers = column(|claim| claim.producer.clone());
            let sequences: Vec<_> = claims.iter().map(|claim| claim.sequence).collect();
            let queues = column(|claim| claim.queue.clone());
            let uids = column(|claim| claim.queue_uid.clone());
            let ids = column(|claim| array(claim.rows.keys()));
            let partitions = column(|claim| array(claim.rows.values()));
            let positions = column(|claim| array(claim.encode_positions()));
            self.execute(CLAIM, &[&producers, &sequences, &queues, &uids, &ids, &partitions, &positions]).await
        };
        self.writes.in_flight.lock().insert(claim.sequence);
        self.writes.claims.join(claim.clone(), INTERVAL, write).await
    }

    /// Deletes the rows that are stored, and the claim if it has ended.
    pub async fn settle(&self, claim: &Claim, stored: Vec<i64>, has_ended: bool) -> Result<(), Error> {
        let write = |all: Vec<Settlement>| async move {
            let stored: Vec<i64> = all.iter().flat_map(|settlement| &settlement.stored).copied().collect();
            let (producers, sequences): (Vec<_>, Vec<_>) = all.into_iter().filter_map(|settlement| settlement.ended).unzip();
            let is_final: Vec<bool> =
                query(&self.connection, SETTLE, &[&stored, &producers, &sequences, &false], |row| row.try_get(0)).await?;
            if is_final == [true] {
                return Ok(());
            }
            // An administrator has deleted a row, or a new policy protects it. Then its claim keeps it from being stored again.
            self.check_policies().await?;
            self.execute(SETTLE, &[&stored, &producers, &sequences, &true]).await
        };
        let ended = has_ended.then(|| (claim.producer.clone(), claim.sequence));
        self.writes.in_flight.lock().remove(&claim.sequence);
        let awaited = self.writes.in_flight.lock().len().min(MAX_AWAITED_BATCHES);
        let interval = INTERVAL + Duration::from_millis(awaited as u64);
        self.writes.settlements.join(Settlement { stored, ended }, interval, write).await
    }

    /// Moves rows to the table of failures, each with its error.
    pub async fn fail(&self, rows: Vec<(i64, String)>) -> Result<(), Error> {
        let write = |all: Vec<Vec<(i64, String)>>| async move {
            let (ids, errors): (Vec<_>, Vec<_>) = all.into_iter().flatten().unzip();
            self.execute(FAIL, &[&ids, &errors]).await
        };
        self.writes.failures.join(rows, INTERVAL, write).await
    }

    /// Removes the delay of a queue's due rows above `after`, and returns the id of its first undelayed row there.
    ///
    /// The queue must have no claim, because a row's delay decides which request it belongs to.
    pub async fn undelay_due(&self, queue: &str, after: i64) -> Result<Option<i64>, Error> {
        let mut first: Vec<Option<i64>> = query(&self.connection, UNDELAY, &[&queue, &after], |row| row.try_get(0)).await?;
        Ok(first.pop().flatten())
    }
}

/// An array literal of values that need no quotes.
fn array(values: impl Iterator<Item = impl ToString>) -> String {
    format!("{{{}}}", values.map(|value| value.to_string()).collect::<Vec<_>>().join(","))
}
