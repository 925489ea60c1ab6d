//! Keeps space for the operations that get a cluster out of a full disk.
//!
//! Claims, checkpoints and commands write to small tables. These get free pages of their own, which puts cannot take. Truncating or
//! vacuuming a queue's table needs a few new pages first, and gets them from the table `ballast`.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::pool::{Pool, Role};
use crate::connection::DEADLINE;
use crate::error::{Error, ErrorKind};

const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How long `status` shows a full disk after a put has found it.
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// The size is null if a restore has dropped the table meanwhile.
const LACKING: &str =
    "SELECT coalesce(pg_relation_size('nodes'), 0) < 1000000, coalesce(pg_relation_size('ballast'), 0) < 1000000";

/// Rows that are rolled back leave their pages behind. The keys differ between brokers, so that none waits for another.
const PAD: &str = "
    DO $$ BEGIN
    INSERT INTO nodes (path, parent, payload, session)
    SELECT path, path, '', n FROM generate_series(1, 5000) n, concat('padding ', pg_backend_pid(), repeat(' ', 40), n) path;
    INSERT INTO sessions (id, timeout_ms) SELECT -(pg_backend_pid() * 1000::int8 + n), 0 FROM generate_series(1, 500) n;
    INSERT INTO queues VALUES (int4send(pg_backend_pid()), '');
    INSERT INTO owners (queue, partition, owner, token) SELECT int4send(pg_backend_pid()), n, 0, 0 FROM generate_series(1, 1000) n;
    INSERT INTO receipts SELECT int4send(pg_backend_pid()), n, 0, 0, repeat(' ', 200)::bytea FROM generate_series(1, 1000) n;
    INSERT INTO delayed SELECT int4send(pg_backend_pid()), n, '', repeat(' ', 200)::bytea FROM generate_series(1, 1000) n;
    RAISE raise_exception;
    EXCEPTION WHEN raise_exception THEN NULL;
    END $$";
const VACUUM: &str = "VACUUM (TRUNCATE false) nodes, sessions, owners, receipts, delayed";

#[derive(Debug)]
pub(super) struct Reserve {
    /// When to check the reserve next.
    due_at: Mutex<Option<Instant>>,
    full_at: Mutex<Option<Instant>>,
}

impl Reserve {
    pub(super) fn new(is_wanted: bool) -> Self {
        Self { due_at: Mutex::new(is_wanted.then(Instant::now)), full_at: Mutex::default() }
    }

    pub(super) fn note_full(&self) {
        *self.full_at.lock() = Some(Instant::now());
    }

    pub(super) fn was_full(&self) -> bool {
        self.full_at.lock().is_some_and(|at| at.elapsed() < REPORTED_FOR)
    }

    /// Fills the reserve after the start, and after it was used.
    pub(super) async fn replenish(&self, pool: &Pool) {
        if self.due_at.lock().take_if(|at| *at <= Instant::now()).is_some()
            && let Err(error) = fill(pool).await
        {
            tracing::debug!(%error, "cannot reserve space in PostgreSQL");
            *self.due_at.lock() = Some(Instant::now() + RETRY_INTERVAL);
        }
    }

    /// Runs something that frees space, and gives up the ballast if the disk is too full for that.
    pub(super) async fn spend_on<F: Future<Output = Result<(), Error>>>(
        &self,
        pool: &Pool,
        free: impl Fn() -> F,
    ) -> Result<(), Error> {
        match free().await {
            Err(error) if error.kind() == ErrorKind::NoSpace => {
                *self.due_at.lock() = Some(Instant::now() + RETRY_INTERVAL);
                pool.for_store().script(Role::Admin, "TRUNCATE ballast", DEADLINE).await?;
                free().await
            }
            result => result,
        }
    }
}

async fn fill(pool: &Pool) -> Result<(), Error> {
    let client = pool.for_store();
    for lacking in client.query(Role::Upkeep, LACKING, &[]).await? {
        if lacking.get(0) {
            // An index reuses its empty pages only after a later transaction and a second vacuum.
            for sql in [PAD, VACUUM, "SELECT txid_current()", VACUUM] {
                client.script(Role::Upkeep, sql, DEADLINE).await?;
            }
        }
        if lacking.get(1) {
            client.script(Role::Upkeep, "INSERT INTO ballast SELECT generate_series(1, 3000)", DEADLINE).await?;
        }
    }
    Ok(())
}
