//! The connection on which a relay takes the lock, and then reads, claims and deletes rows.

use std::time::Duration;

use tokio::time::Instant;

use super::rows::{Batch, Claim, Row};
use super::source::{Source, check_version, query};
use crate::connection::{Connection, Parameters};
use crate::error::Error;

/// The key is "hqoutbox" in ASCII. All releases must use the same one.
const LOCK: &str = "SELECT pg_try_advisory_lock(x'68716f7574626f78'::int8)";
/// Ends the session of a frozen relay, which releases its lock.
const EXPIRE: &str = "SELECT set_config(name, '10s', false) FROM pg_settings WHERE name = 'idle_session_timeout'";
/// How long a reply counts as proof that the session has not expired.
const LEASE: Duration = Duration::from_secs(8);

const CLAIM: &str = "
    INSERT INTO hqueue_outbox.claims (producer, sequence, queue, queue_uid, ids, partitions, positions)
    VALUES ($1::text::uuid, $2, $3, $4::text::uuid, $5, $6, $7)";

/// This commit does not wait for the disk. If it is lost, so is every later claim, and the next relay finds the batch in the queue.
const SETTLE: &str = "
    WITH stored AS (DELETE FROM hqueue_outbox.messages WHERE id = ANY($1)),
         ended AS (DELETE FROM hqueue_outbox.claims WHERE producer = $2::text::uuid AND sequence = $3 AND $4)
    SELECT set_config('synchronous_commit', 'off', true)";

const FAIL: &str = "
    WITH taken AS (DELETE FROM hqueue_outbox.messages WHERE id = ANY($1) RETURNING *)
    INSERT INTO hqueue_outbox.failed (id, created_at, deliver_at, queue, topic, key, headers, value, error)
    SELECT id, created_at, deliver_at, queue, topic, key, headers, value, ($2::text[])[array_position($1, id)] FROM taken";

#[derive(Debug)]
pub struct Session {
    pub(super) connection: Connection,
}

impl Session {
    pub async fn open(source: &Source) -> Result<Self, Error> {
        let connection = source.connect().await?;
        connection.batch(EXPIRE).await?;
        Ok(Self { connection })
    }

    /// Becomes the active relay unless there is one, and returns the claims that earlier relays have left.
    pub async fn try_lead(&self) -> Result<Option<Vec<Claim>>, Error> {
        if self.connection.text(LOCK).await?.as_deref() != Some("t") {
            return Ok(None);
        }
        check_version(&self.connection).await?;
        // A visible claim may be missing on the standby. The update waits until it is there.
        let sql = format!("UPDATE hqueue_outbox.claims SET queue = queue RETURNING {}", Claim::COLUMNS);
        query(&self.connection, &sql, &[], Claim::decode).await.map(Some)
    }

    /// Checks that the lock is still held, unless a statement that was sent after `since` has shown that recently enough.
    pub async fn confirm(&self, mut since: Instant) -> Result<(), Error> {
        while since.elapsed() > LEASE || self.connection.is_closed() {
            since = Instant::now();
            self.execute("SELECT", &[]).await?;
        }
        Ok(())
    }

    /// The first rows of a queue with ids above `after`. Only a single row can exceed `max_bytes`, and only up to `room`.
    pub async fn read(&self, queue: &str, after: i64, max_rows: i64, max_bytes: i64, room: i64) -> Result<Batch, Error> {
        // With `queue = $1`, the planner could use the primary key, and read past the backlogs of other queues.
        let sql = format!(
            "SELECT {}, bytes FROM (
                SELECT queue, id, created_at, deliver_at, topic, key, bytes,
                    CASE WHEN bytes <= $5 THEN headers END AS headers, CASE WHEN bytes <= $5 THEN value ELSE '' END AS value
                FROM (
                    SELECT *, row_number() OVER earlier AS number, sum({}) OVER earlier AS bytes
                    FROM hqueue_outbox.messages WHERE (queue, id) > ($1, $2) AND queue <= $1 AND queue <> ''
                    WINDOW earlier AS (ORDER BY queue, id ROWS UNBOUNDED PRECEDING) ORDER BY queue, id LIMIT $3
                ) AS head WHERE number = 1 OR bytes <= $4
            ) AS batch ORDER BY queue, id",
            Row::COLUMNS,
            Row::BYTES
        );
        let rows: Vec<(Row, i64)> = query(&self.connection, &sql, &[&queue, &after, &max_rows, &max_bytes, &room], |row| {
            Ok((Row::decode(row)?, row.try_get(7)?))
        })
        .await?;
        let bytes = rows.last().map_or(0, |(_, bytes)| *bytes);
        Ok(if bytes > room { Batch::TooLarge(bytes) } else { Batch::Rows(rows.into_iter().map(|(row, _)| row).collect()) })
    }

    /// The size of the rows that [`read_claimed`](Self::read_claimed) returns.
    pub async fn claimed_bytes(&self, claim: &Claim) -> Result<i64, Error> {
        let sql = format!("SELECT coalesce(sum({}), 0) FROM hqueue_outbox.messages WHERE id = ANY($1)", Row::BYTES);
        let ids: Vec<_> = claim.rows.keys().collect();
        let sums: Vec<i64> = query(&self.connection, &sql, &[&ids], |row| row.try_get(0)).await?;
        Ok(sums.first().copied().unwrap_or(0))
    }

    /// The rows of a claim that are not settled yet.
    pub async fn read_claimed(&self, claim: &Claim) -> Result<Vec<Row>, Error> {
        let sql = format!("SELECT {} FROM hqueue_outbox.messages WHERE id = ANY($1) ORDER BY id", Row::COLUMNS);
        let ids: Vec<_> = claim.rows.keys().collect();
        query(&self.connection, &sql, &[&ids], Row::decode).await
    }

    /// Records a claim. When this returns, the claim and the transactions that put its rows are durable.
    pub async fn claim(&self, claim: &Claim) -> Result<(), Error> {
        let (ids, partitions): (Vec<i64>, Vec<i16>) = claim.rows.iter().unzip();
        let positions: Vec<_> = claim.positions.values().map(ToString::to_string).collect();
        self.execute(CLAIM, &[&claim.producer, &claim.sequence, &claim.queue, &claim.queue_uid, &ids, &partitions, &positions])
            .await
    }

    /// Deletes the rows that are stored, and the claim if it has ended.
    pub async fn settle(&self, claim: &Claim, stored: &[i64], has_ended: bool) -> Result<(), Error> {
        self.execute(SETTLE, &[&stored, &claim.producer, &claim.sequence, &has_ended]).await
    }

    /// Moves rows to the table of failures, each with its error.
    pub async fn fail(&self, rows: Vec<(i64, String)>) -> Result<(), Error> {
        let (ids, errors): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
        self.execute(FAIL, &[&ids, &errors]).await
    }

    async fn execute(&self, sql: &str, parameters: Parameters<'_>) -> Result<(), Error> {
        query(&self.connection, sql, parameters, |_| Ok(())).await.map(drop)
    }
}
