//! The connection on which a relay holds the lock, and its reads. `locks`, `owner` and `writes` have its other statements.

use std::time::Duration;

use tokio::time::Instant;

use super::rows::{Batch, Claim, Row, Selection};
use super::source::{Source, query};
use super::writes::Writes;
use crate::connection::{Connection, Parameters};
use crate::error::Error;

/// Ends the session of a frozen relay, which releases its lock.
const EXPIRE: &str = "SELECT set_config(name, '10s', false) FROM pg_settings WHERE name = 'idle_session_timeout'";
/// How long a reply counts as proof that the session has not expired.
const LEASE: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub struct Session {
    pub(super) connection: Connection,
    pub(super) writes: Writes,
}

impl Session {
    pub async fn open(source: &Source) -> Result<Self, Error> {
        let connection = source.connect().await?;
        connection.batch(EXPIRE).await?;
        Ok(Self { connection, writes: Writes::default() })
    }

    /// Checks that the lock is still held, unless a statement that was sent after `since` has shown that recently enough.
    pub async fn confirm(&self, mut since: Instant) -> Result<(), Error> {
        while since.elapsed() > LEASE || self.connection.is_closed() {
            since = Instant::now();
            self.execute("SELECT", &[]).await?;
        }
        Ok(())
    }

    /// The first rows of a selection. Only a single row can exceed `max_bytes`, and only up to `room`.
    pub async fn read(&self, queue: &str, selection: Selection, max_bytes: i64, room: i64) -> Result<Batch, Error> {
        let Selection { after, is_delayed, max_rows } = selection;
        // With `queue = $1`, the planner could use the primary key, and read past the backlogs of other queues.
        let sql = format!(
            "SELECT {}, bytes FROM (
                SELECT queue, id, created_at, deliver_at, topic, key, bytes,
                    CASE WHEN bytes <= $5 THEN headers END AS headers, CASE WHEN bytes <= $5 THEN value ELSE '' END AS value
                FROM (
                    SELECT *, row_number() OVER earlier AS number, sum({}) OVER earlier AS bytes
                    FROM hqueue_outbox.messages WHERE (queue, id) > ($1, $2) AND queue <= $1 AND queue <> ''
                        AND (deliver_at IS NULL) IS DISTINCT FROM $6
                    WINDOW earlier AS (ORDER BY queue, id ROWS UNBOUNDED PRECEDING) ORDER BY queue, id LIMIT $3
                ) AS head WHERE number = 1 OR bytes <= $4
            ) AS batch ORDER BY queue, id",
            Row::COLUMNS,
            Row::BYTES
        );
        let rows: Vec<(Row, i64)> =
            query(&self.connection, &sql, &[&queue, &after, &max_rows, &max_bytes, &room, &is_delayed], |row| {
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

    /// The rows of a claim that are not settled yet, and that no administrator has moved to another queue.
    ///
    /// They have the due times with which they were claimed, because those decide which request a row belongs to.
    pub async fn read_claimed(&self, claim: &Claim) -> Result<Vec<Row>, Error> {
        let sql = format!("SELECT {} FROM hqueue_outbox.messages WHERE id = ANY($1) AND queue = $2 ORDER BY id", Row::COLUMNS);
        let ids: Vec<_> = claim.rows.keys().collect();
        let mut rows = query(&self.connection, &sql, &[&ids, &claim.queue], Row::decode).await?;
        if let Some(due_ms) = &claim.due_ms {
            for row in &mut rows {
                row.deliver_at_ms = due_ms.get(&row.id).copied();
            }
        }
        Ok(rows)
    }

    pub(super) async fn execute(&self, sql: &str, parameters: Parameters<'_>) -> Result<(), Error> {
        query(&self.connection, sql, parameters, |_| Ok(())).await.map(drop)
    }
}
