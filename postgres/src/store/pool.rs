//! The store's connections. They are opened on demand and closed when idle.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_postgres::Row;
use tokio_util::sync::CancellationToken;

use crate::connection::{Connection, DEADLINE, Parameters};
use crate::database::Database;
use crate::error::{Error, ErrorKind};
use crate::slot::Slot;

const WRITERS: usize = 4;
const READERS: usize = 3;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Statistics always lag behind a queue's table, and every statement is written for its primary key.
const SETUP: &str = "
    SELECT (extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint, set_config('enable_seqscan', 'off', false),
           set_config('enable_bitmapscan', 'off', false), set_config('plan_cache_mode', 'force_generic_plan', false)";

/// Each role has its own quota of connections, so that none can starve another.
#[derive(Clone, Copy, Debug)]
pub(super) enum Role {
    Write,
    Read,
    Upkeep,
}

#[derive(Debug)]
pub(super) struct Pool {
    database: Database,
    writers: Semaphore,
    readers: Semaphore,
    upkeep: Semaphore,
    /// The most recently used is last.
    idle: Mutex<VecDeque<Entry>>,
    /// Cancelled and replaced to close all connections.
    generation: Mutex<CancellationToken>,
    server: AtomicI64,
}

#[derive(Debug)]
struct Entry {
    slot: Slot,
    open: Option<Open>,
    used_at: Instant,
}

#[derive(Clone, Debug)]
struct Open {
    connection: Arc<Connection>,
    generation: CancellationToken,
    server: i64,
}

impl Open {
    fn is_usable(&self) -> bool {
        !self.connection.is_closed() && !self.generation.is_cancelled()
    }
}

impl Entry {
    fn close(&mut self) {
        self.open.take().inspect(|open| open.connection.close());
    }
}

impl Pool {
    pub(super) fn new(database: Database) -> Self {
        Self {
            database,
            writers: Semaphore::new(WRITERS),
            readers: Semaphore::new(READERS),
            upkeep: Semaphore::new(1),
            idle: Mutex::default(),
            generation: Mutex::default(),
            server: AtomicI64::new(0),
        }
    }

    /// Identifies the server of the newest connection. It changes with a restart or a failover.
    pub(super) fn server(&self) -> i64 {
        self.server.load(Relaxed)
    }

    /// Waits for a free connection, and makes one attempt to open it if necessary.
    pub(super) async fn lend(&self, role: Role) -> Result<Lent<'_>, Error> {
        let quota = match role {
            Role::Write => &self.writers,
            Role::Read => &self.readers,
            Role::Upkeep => &self.upkeep,
        };
        let permit = quota.acquire().await.map_err(|error| Error::new(ErrorKind::Unavailable, error.to_string()))?;
        let entry = self.idle.lock().pop_back();
        let mut loan = Loan { pool: self, entry: None, _permit: permit };
        let entry =
            loan.entry.insert(entry.unwrap_or_else(|| Entry { slot: self.database.slot(), open: None, used_at: Instant::now() }));
        let open = match entry.open.clone().filter(Open::is_usable) {
            Some(open) => open,
            None => Box::pin(self.open(entry)).await?,
        };
        Ok(Lent { loan, open })
    }

    fn open<'a>(&'a self, entry: &'a mut Entry) -> BoxFuture<'a, Result<Open, Error>> {
        Box::pin(async move {
            entry.close();
            let connection = entry.slot.get().await?;
            let server = connection.query_one(SETUP, &[]).await.map_err(|error| error.with_kind(ErrorKind::Unavailable))?.get(0);
            // The former primary may still be running.
            if ![0, server].contains(&self.server.swap(server, Relaxed)) {
                self.reset();
            }
            Ok(entry.open.insert(Open { connection, generation: self.generation.lock().clone(), server }).clone())
        })
    }

    /// Runs a statement that is safe to repeat, and repeats it while the server is unavailable.
    pub(super) async fn query(&self, role: Role, sql: &str, parameters: Parameters<'_>) -> Result<Vec<Row>, Error> {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let attempt = async { self.lend(role).await?.query(sql, parameters).await };
            let lent = timeout_at(deadline + DEADLINE, attempt).await;
            match lent.unwrap_or_else(|_| Err(Error::new(ErrorKind::Unknown, "all connections to PostgreSQL are busy"))) {
                Err(error) if is_transient(&error) && Instant::now() < deadline => sleep(RETRY_DELAY).await,
                result => return result,
            }
        }
    }

    /// Closes all connections. Calls in flight end with an unknown outcome.
    pub(super) fn reset(&self) {
        std::mem::take(&mut *self.generation.lock()).cancel();
        self.idle.lock().iter_mut().for_each(Entry::close);
    }

    /// Closes the connections that have been idle for a while, except one. Returns whether any is open and idle.
    pub(super) fn trim(&self) -> bool {
        let mut idle = self.idle.lock();
        let mut open = idle.iter_mut().rev().filter(|entry| entry.open.as_ref().is_some_and(Open::is_usable));
        let has_open = open.next().is_some();
        open.filter(|entry| entry.used_at.elapsed() > IDLE_TIMEOUT).for_each(Entry::close);
        has_open
    }
}

pub(super) const fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown)
}

/// Returns its entry to the pool.
struct Loan<'a> {
    pool: &'a Pool,
    entry: Option<Entry>,
    _permit: SemaphorePermit<'a>,
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        let Some(mut entry) = self.entry.take() else { return };
        entry.used_at = Instant::now();
        if entry.open.as_ref().is_some_and(Open::is_usable) {
            self.pool.idle.lock().push_back(entry);
        } else {
            entry.close();
            self.pool.idle.lock().push_front(entry);
        }
    }
}

/// An open connection that nobody else uses.
pub(super) struct Lent<'a> {
    loan: Loan<'a>,
    open: Open,
}

impl Lent<'_> {
    pub(super) const fn server(&self) -> i64 {
        self.open.server
    }

    pub(super) fn connection(&self) -> &Arc<Connection> {
        &self.open.connection
    }

    pub(super) async fn query(&self, sql: &str, parameters: Parameters<'_>) -> Result<Vec<Row>, Error> {
        let began = Instant::now();
        let result = self.open.generation.run_until_cancelled(self.open.connection.query(sql, parameters)).await;
        // A server that has vanished does not close its connections, and the others would each wait as long.
        if matches!(result, Some(Err(_))) && began.elapsed() >= DEADLINE {
            self.loan.pool.idle.lock().iter_mut().for_each(Entry::close);
        }
        result.unwrap_or_else(|| Err(Error::new(ErrorKind::Unknown, "the connection to PostgreSQL was given up")))
    }

    /// Runs statements without parameters that may take long, in one transaction.
    pub(super) async fn batch(&self, sql: &str, limit: Duration) -> Result<(), Error> {
        let connection = &self.open.connection;
        let result =
            self.open.generation.run_until_cancelled(connection.run(limit, connection.client().batch_execute(sql))).await;
        result.unwrap_or_else(|| Err(Error::new(ErrorKind::Unknown, "the connection to PostgreSQL was given up")))
    }
}
