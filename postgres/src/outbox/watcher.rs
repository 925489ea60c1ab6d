//! Finds the queues that have new rows, without rereading deleted rows that an old snapshot keeps in the table.
//!
//! Rows do not commit in id order, so a cursor would miss some. The watcher instead reads everything above a *floor*. An insert locks
//! the table before it takes an id, and keeps the lock until its transaction ends. So once all transactions that held the lock just
//! after an id was taken have ended, no row can appear at or below that id, and it becomes the floor after one more poll.

use std::time::Duration;

use tokio::time::Instant;

use super::session::Session;
use super::source::query;
use crate::error::{Error, ErrorKind};

/// The shortest time between two reads of `pg_locks`.
const LOCKS_INTERVAL: Duration = Duration::from_millis(100);

const POLL: &str = "
    SELECT last_value - (NOT is_called)::int, pg_relation_filenode(tableoid),
        ARRAY(SELECT DISTINCT queue FROM hqueue_outbox.messages WHERE id > $1)
    FROM hqueue_outbox.messages_id_seq";

/// A prepared transaction is returned as null, because it may have had another name before.
const WRITERS: &str = "
    SELECT CASE WHEN pid IS NOT NULL THEN virtualtransaction END FROM pg_locks
    WHERE relation = 'hqueue_outbox.messages'::regclass AND mode = 'RowExclusiveLock'
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

/// It is valid for one session, because a failover can reuse ids.
#[derive(Debug, Default)]
pub struct Watcher {
    floor: i64,
    last_id: i64,
    /// Changes when the sequence is restarted or recreated.
    sequence_file: Option<u32>,
    /// The next floor, and the transactions that it waits for.
    candidate: Option<(i64, Vec<Option<String>>)>,
    locks_read: Option<Instant>,
}

impl Watcher {
    /// No row up to this id is uncommitted, and polls have reported the queues of all that remain.
    #[must_use]
    pub const fn floor(&self) -> i64 {
        self.floor
    }

    /// Returns the queues that have rows above the floor, and then raises the floor if it can.
    pub async fn poll(&mut self, session: &Session) -> Result<Vec<String>, Error> {
        let next_floor = self.next_floor(session).await?;
        let polled =
            query(&session.connection, POLL, &[&self.floor], |row| Ok((row.try_get(0)?, row.try_get(1)?, row.try_get(2)?))).await;
        let (last_id, file, queues): (i64, u32, Vec<String>) = polled?.pop().unwrap_or_default();
        if last_id < self.last_id || *self.sequence_file.get_or_insert(file) != file {
            return Err(Error::new(ErrorKind::Unavailable, "the outbox was recreated, or its ids were reset"));
        }
        (self.floor, self.last_id) = (next_floor, last_id);
        Ok(queues)
    }

    async fn next_floor(&mut self, session: &Session) -> Result<i64, Error> {
        if self.last_id == self.floor || self.locks_read.is_some_and(|at| at.elapsed() < LOCKS_INTERVAL) {
            return Ok(self.floor);
        }
        let writers: Vec<Option<String>> = query(&session.connection, WRITERS, &[], |row| row.try_get(0)).await?;
        self.locks_read = Some(Instant::now());
        if writers.is_empty() {
            self.candidate = None;
            return Ok(self.last_id);
        }
        let reached =
            self.candidate.take_if(|(_, awaited)| writers.iter().all(|writer| writer.is_some() && !awaited.contains(writer)));
        self.candidate.get_or_insert((self.last_id, writers));
        Ok(reached.map_or(self.floor, |(id, _)| id))
    }
}
