//! Counts waiting and failed rows. It has its own connection, so that counting a large backlog does not delay the relay.

use super::source::{Source, query};
use crate::connection::Connection;
use crate::error::Error;

const COUNT: &str = "
    SELECT queue, sum(waiting)::int8,
        least(greatest(date_part('epoch', clock_timestamp()) - date_part('epoch', min(oldest)), 0), date_part('epoch', now())),
        sum(failed)::int8
    FROM (
        SELECT name AS queue, waiting, oldest, 0 AS failed FROM unnest($1::text[], $2::int8[]) AS lanes (name, after), LATERAL (
            SELECT count(*) AS waiting, min(created_at) AS oldest FROM hqueue_outbox.messages
            WHERE (queue, id) > (name, after) AND queue <= name AND queue <> ''
        ) AS counted WHERE waiting > 0
        UNION ALL SELECT queue, 0, NULL, count(*) FROM hqueue_outbox.failed GROUP BY queue
    ) AS both_tables GROUP BY queue ORDER BY min(oldest), queue LIMIT 1000";

/// Each iteration skips to the next queue in the index.
const FIRST_ROWS: &str = "
    WITH RECURSIVE heads (name, id) AS (
        SELECT $1::text COLLATE \"C\", NULL::int8
        UNION ALL SELECT head.* FROM heads, LATERAL (
            SELECT queue, id FROM hqueue_outbox.messages WHERE queue > name AND queue <> '' ORDER BY queue, id LIMIT 1
        ) AS head
    )
    SELECT name, id FROM heads WHERE id IS NOT NULL LIMIT $2";
/// Bounds the memory for an outbox with very many mistyped names.
const SWEEP_QUEUES: u16 = 1000;

/// The index of queues leaves these rows out.
const NAMELESS: &str = "SELECT id FROM hqueue_outbox.messages WHERE queue = '' ORDER BY id LIMIT 8192";

/// The rows of one queue.
#[derive(Debug)]
pub struct Backlog {
    pub queue: String,
    pub waiting: i64,
    pub oldest_seconds: f64,
    pub failed: i64,
}

#[derive(Debug)]
pub struct Census {
    connection: Connection,
    /// The next sweep starts after this name.
    swept: String,
}

impl Census {
    pub async fn open(source: &Source) -> Result<Self, Error> {
        Ok(Self { connection: source.connect().await?, swept: String::new() })
    }

    /// Returns queues with the id of their first row, however old it is. If there are many, the next call continues with the others.
    pub async fn sweep(&mut self) -> Result<Vec<(String, i64)>, Error> {
        let limit = i64::from(SWEEP_QUEUES);
        let heads: Vec<(String, i64)> =
            query(&self.connection, FIRST_ROWS, &[&self.swept, &limit], |row| Ok((row.try_get(0)?, row.try_get(1)?))).await?;
        self.swept = heads.get(usize::from(SWEEP_QUEUES) - 1).map(|(name, _)| name.clone()).unwrap_or_default();
        Ok(heads)
    }

    /// The ids of the first rows whose queue name is empty. It reads the whole table.
    pub async fn nameless(&self) -> Result<Vec<i64>, Error> {
        query(&self.connection, NAMELESS, &[], |row| row.try_get(0)).await
    }

    /// Counts all failures, and the rows of each given queue above an id. Returns up to 1,000 queues, the longest waiting first.
    pub async fn count(&self, queues: Vec<(String, i64)>) -> Result<Vec<Backlog>, Error> {
        let (names, after): (Vec<_>, Vec<_>) = queues.into_iter().unzip();
        query(&self.connection, COUNT, &[&names, &after], |row| {
            Ok(Backlog {
                queue: row.try_get(0)?,
                waiting: row.try_get(1)?,
                oldest_seconds: row.try_get(2)?,
                failed: row.try_get(3)?,
            })
        })
        .await
    }
}
