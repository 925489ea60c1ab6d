//! One session, which lasts as long as its connection.
//!
//! A session is never resumed on another connection: after a failover to an asynchronous standby its nodes might be missing.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};
use uuid::Uuid;

use super::expiry::{self, Expiry, Sighting};
use crate::connection::Connection;
use crate::error::{Error, ErrorKind};
use crate::schema::quoted;

const END: &str = "SELECT end_session($1, $2)";

#[derive(Debug)]
pub(super) struct Session {
    pub(super) id: i64,
    pub(super) connection: Arc<Connection>,
    timeout: Duration,
    /// The transaction that inserted the session's row.
    first_version: i64,
}

impl Session {
    /// The commit waits for a synchronous standby, so everything that is read afterwards has been replicated too.
    pub(super) async fn begin(connection: Arc<Connection>, schema: &str, timeout: Duration) -> Result<Self, Error> {
        const INSERT: &str =
            "INSERT INTO sessions (id, timeout_ms) SELECT $1, $2 FROM nodes WHERE path = '/' RETURNING xmin::text::bigint";
        // Random, because a sequence repeats its values after a restore.
        let id = (Uuid::new_v4().as_u64_pair().1 & (u64::MAX >> 2)).cast_signed() + 1;
        // Plans are cached, and one that was made for a small table would scan it after it has grown.
        connection.batch(&format!("SET enable_seqscan = off; LISTEN {}", quoted(schema))).await?;
        let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        let Some(row) = connection.query(INSERT, &[&id, &timeout_ms]).await?.pop() else {
            return Err(Error::new(ErrorKind::Missing, "the table nodes has no root; a restore may be incomplete"));
        };
        Ok(Self { id, connection, timeout, first_version: row.get(0) })
    }

    /// Renews the session and ends those that expire. `on_renewal` gets the end of each new lease. Returns when the session is lost.
    pub(super) async fn keep(&self, mut expiry: Expiry, mut on_renewal: impl FnMut(Instant)) -> Result<Infallible, Error> {
        let lease = expiry::lease(self.timeout);
        let late = || Error::new(ErrorKind::Unavailable, format!("the session was not renewed within {lease:?}"));
        let mut lease_until = Instant::now() + lease;
        let mut version = self.first_version;
        loop {
            let sent = Instant::now();
            let others = timeout_at(lease_until, self.renew(&mut version)).await.map_err(|_| late())??;
            // The process may have been paused, and a lease that has ended is never extended.
            if Instant::now() >= lease_until {
                return Err(late());
            }
            lease_until = sent + lease;
            on_renewal(lease_until);
            expiry.observe(&others, Instant::now());
            let next_renewal = sent + expiry::interval(self.timeout);
            timeout_at(lease_until, self.end_expired(&mut expiry, next_renewal)).await.map_err(|_| late())??;
        }
    }

    /// Deletes the session and its nodes.
    pub(super) async fn end(&self) -> Result<(), Error> {
        self.connection.execute(END, &[&self.id, &None::<i64>]).await.map(drop)
    }

    /// Returns the other sessions.
    ///
    /// `version` is the transaction that last wrote this session's row. Only a restore makes another one write it, and that ends the
    /// session even if the dump is newer than the last renewal.
    async fn renew(&self, version: &mut i64) -> Result<Vec<Sighting>, Error> {
        const SQL: &str = "
            WITH own AS (
                UPDATE sessions SET renewals = renewals + 1, renewed = clock_timestamp()
                WHERE id = $1 AND xmin::text::bigint = $2 RETURNING xmin::text::bigint AS version)
            SELECT id, renewals, timeout_ms, (extract(epoch FROM clock_timestamp() - renewed) * 1000)::bigint, own.version
            FROM sessions, own";
        let rows = self.connection.query(SQL, &[&self.id, &*version]).await?;
        let Some(row) = rows.first() else { return Err(Error::new(ErrorKind::Unavailable, "the session has expired")) };
        *version = row.get(4);
        let millis = |millis: i64| Duration::from_millis(millis.max(0).unsigned_abs());
        let sightings = rows.iter().map(|row| Sighting {
            id: row.get(0),
            renewals: row.get(1),
            timeout: millis(row.get::<_, i32>(2).into()),
            age: millis(row.get(3)),
        });
        Ok(sightings.filter(|sighting| sighting.id != self.id).collect())
    }

    /// Ends each session at the moment it expires, until `until`. One that is overdue is ended even if that time has passed.
    async fn end_expired(&self, expiry: &mut Expiry, until: Instant) -> Result<(), Error> {
        loop {
            sleep_until(expiry.next().map_or(until, |next| next.min(until))).await;
            if let Some((id, renewals)) = expiry.pop(Instant::now()) {
                self.connection.execute(END, &[&id, &renewals]).await?;
            }
            if Instant::now() >= until {
                return Ok(());
            }
        }
    }
}
