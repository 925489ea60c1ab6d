//! Runs the statements of all queues on a fixed number of connections.
//!
//! Callers never hold a connection. They submit a `job`, which waits in the `backlog` until the `dispatcher` has an open connection
//! for it. Jobs that have waited together form a `group`, which shares one round trip and one commit.

mod backlog;
mod dispatcher;
mod group;
mod job;

use std::sync::Arc;
use std::time::Duration;

use hqueue_storage::marks::Marks;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::Row;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use self::dispatcher::{Dispatcher, Status};
pub(super) use self::job::{Answer, OnLock, Parameters, Role};
use self::job::{Job, Work};
use crate::connection::DEADLINE;
use crate::database::Database;
use crate::error::{Error, ErrorKind};

pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A shorter interruption is not reported.
const OUTAGE_AFTER: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Pool {
    jobs: mpsc::Sender<Job>,
    status: watch::Receiver<Status>,
    dispatcher: AbortOnDropHandle<()>,
}

impl Pool {
    pub(super) fn new(database: &Database, marks: Arc<dyn Marks>) -> Self {
        let (jobs, submitted) = mpsc::channel(backlog::GROUP_JOBS);
        let (publisher, status) = watch::channel(Status::default());
        let dispatcher = tokio::spawn(Dispatcher::new(database, publisher).run(submitted, marks));
        Self { jobs, status, dispatcher: AbortOnDropHandle::new(dispatcher) }
    }

    /// For the statements of one queue. If one of them meets a lock, they are kept apart from those of other queues.
    pub(super) const fn for_queue(&self, uid: Uuid) -> Client<'_> {
        Client { pool: self, queue: Some(uid), bytes: 0, on_lock: OnLock::Retry }
    }

    /// For statements that concern no particular queue.
    pub(super) const fn for_store(&self) -> Client<'_> {
        Client { pool: self, queue: None, bytes: 0, on_lock: OnLock::Retry }
    }

    /// Identifies the server of the newest connection. It changes with a restart or a failover.
    pub(super) fn server(&self) -> Option<i64> {
        self.status.borrow().server
    }

    /// Why the store has had no connection at all for a while.
    pub(super) fn outage(&self) -> Option<String> {
        let status = self.status.borrow();
        status.outage.as_ref().filter(|(since, _)| since.elapsed() >= OUTAGE_AFTER).map(|(_, error)| error.to_string())
    }

    /// Closes all connections for good. Calls in flight end with an unknown outcome.
    pub(super) fn close(&self) {
        self.dispatcher.abort();
    }
}

/// Submits statements. A statement whose call is cancelled may still be committed.
#[derive(Clone, Copy)]
pub(super) struct Client<'a> {
    pool: &'a Pool,
    queue: Option<Uuid>,
    bytes: usize,
    on_lock: OnLock,
}

impl Client<'_> {
    /// Declares how much a statement sends or returns, which limits the size of its group.
    pub(super) const fn transferring(self, bytes: usize) -> Self {
        Self { bytes, ..self }
    }

    pub(super) const fn on_lock(self, on_lock: OnLock) -> Self {
        Self { on_lock, ..self }
    }

    /// For a slow statement, which would delay the rest of a group.
    pub(super) const fn alone(self) -> Self {
        self.transferring(usize::MAX)
    }

    /// Runs a statement at most once.
    pub(super) async fn attempt(self, role: Role, sql: &str, parameters: Parameters<'_>) -> Result<Answer, Error> {
        let values = parameters.iter().map(|parameter| (**parameter).to_value()).collect();
        self.submit(role, sql, Work::Statement(values), DEADLINE).await
    }

    /// Runs a statement that is safe to repeat, and repeats it while the server is unavailable.
    pub(super) async fn query(self, role: Role, sql: &str, parameters: Parameters<'_>) -> Result<Vec<Row>, Error> {
        let deadline = Instant::now() + DEADLINE;
        loop {
            match self.attempt(role, sql, parameters).await {
                Err(error) if is_transient(&error) && Instant::now() < deadline => sleep(RETRY_DELAY).await,
                result => return result.map(|answer| answer.rows),
            }
        }
    }

    /// Runs statements without parameters at most once, in a transaction of their own. They must not contain `BEGIN`.
    pub(super) async fn script(self, role: Role, sql: &str, limit: Duration) -> Result<(), Error> {
        self.alone().submit(role, sql, Work::Script(limit), limit).await.map(drop)
    }

    async fn submit(self, role: Role, sql: &str, work: Work, limit: Duration) -> Result<Answer, Error> {
        let (Self { pool, queue, bytes, on_lock }, (reply, answer)) = (self, oneshot::channel());
        let job = Job { queue, role, on_lock, sql: sql.to_owned(), work, bytes, submitted: Instant::now(), reply };
        let answered = async {
            // If the pool is closed, the reply is dropped with the job.
            let _ = pool.jobs.send(job).await;
            answer.await.unwrap_or_else(|_| Err(Error::new(ErrorKind::Unknown, "the connections to PostgreSQL are closed")))
        };
        let busy = |_| Err(Error::new(ErrorKind::Unknown, "all connections to PostgreSQL are busy"));
        timeout(DEADLINE + limit, answered).await.unwrap_or_else(busy)
    }
}

pub(super) const fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown)
}
