//! Enqueues and cancels jobs, and asks for their status.

use std::time::Duration;

use hqueue_protocol::stored::Naming;
use serde::Serialize;

use super::connection::Connection;
use super::options::key_of_name;
use super::put::JobPut;
use super::send::DEFAULT_WINDOW;
use super::{JobOptions, Recording, Task, Worker};
use crate::{Error, HQueue, JobStatus, Published, Queue};

/// The broker's limit.
const MAX_WINDOW: Duration = Duration::from_secs(24 * 3600);

/// The jobs of one queue. Clones share the connection, and their concurrent enqueues on one runtime share writes.
///
/// A missing queue is created on first use, which needs the `admin` grant.
#[derive(Clone, Debug)]
pub struct Tasks {
    pub(super) connection: Connection,
    pub(super) recording: Option<Recording>,
}

impl Tasks {
    /// Connects on first use to `HQUEUE_CONNECT`, by default `hqueue://127.0.0.1:9190`. Like the `hqueue` command, it also reads
    /// `HQUEUE_TLS`, `HQUEUE_TLS_CA`, `HQUEUE_TLS_CERT`, `HQUEUE_TLS_KEY`, and `HQUEUE_TOKEN_FILE` or `HQUEUE_TOKEN`.
    #[must_use]
    pub fn new(queue: impl Into<String>) -> Self {
        Self { connection: Connection::new(queue.into(), None), recording: None }
    }

    /// Uses `client`, and reads no environment variables.
    #[must_use]
    pub fn with_client(queue: impl Into<String>, client: &HQueue) -> Self {
        Self { connection: Connection::new(queue.into(), Some(client.clone())), recording: None }
    }

    /// For unit tests: records enqueues and cancels, and never connects. Jobs are validated as usual, except for what the broker
    /// checks, such as cron expressions and size limits.
    #[must_use]
    pub fn recording() -> (Self, Recording) {
        let recording = Recording::new();
        (Self { recording: Some(recording.clone()), ..Self::new("") }, recording)
    }

    /// Sets the number of partitions with which a missing queue is created. The default is 4.
    #[must_use]
    pub fn partitions(mut self, count: u16) -> Self {
        self.connection = self.connection.without_feeders();
        self.connection.spec.partitions = count.into();
        self
    }

    /// Sets how long the queue keeps finished jobs, in whole seconds and at least one. The default is 7 days.
    ///
    /// It also applies to an existing queue, unless it is shorter or an operator has set a TTL.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.connection = self.connection.without_feeders();
        self.connection.spec.ttl_seconds = i64::try_from(ttl.as_secs().max(1)).unwrap_or(i64::MAX);
        self
    }

    /// Sets how long the queue remembers an [idempotency key](JobOptions::idempotency_key). It applies to an existing queue as
    /// [`ttl`](Self::ttl) does.
    ///
    /// Fails unless the window is from 2 minutes, which is the default and covers the retries of an enqueue, to 24 hours.
    pub fn dedup_window(mut self, window: Duration) -> Result<Self, Error> {
        if !(DEFAULT_WINDOW..=MAX_WINDOW).contains(&window) {
            return Err(Error::Invalid(format!("the deduplication window is {window:?}; expected 2 minutes to 24 hours")));
        }
        self.connection = self.connection.without_feeders();
        self.connection.spec.dedup_window = Some(window);
        Ok(self)
    }

    /// Sets how long an enqueue, a cancel or a status call is retried while the broker is unreachable or restarting. The default is 30 s. The last try
    /// can take 5 s longer.
    ///
    /// Choose a short time for web requests, so that they fail before their own timeout. When a broker of a cluster is killed, the
    /// enqueues for its keys pause for about 10 seconds, so with a shorter time some of them fail.
    #[must_use]
    pub fn retry_for(mut self, limit: Duration) -> Self {
        self.connection.retry_for = limit;
        self
    }

    /// Enqueues a job to run now. It is durable when this returns.
    ///
    /// Concurrent enqueues share a write, and a retry never stores the job twice. If the future is dropped, the job is stored only if it
    /// was already being sent.
    pub async fn enqueue<A: Serialize>(&self, task: &Task<A>, argument: &A) -> Result<Published, Error> {
        self.enqueue_with(task, argument, &JobOptions::new()).await
    }

    /// Like [`enqueue`](Self::enqueue), with a key, a time, a name, a schedule, headers or an idempotency key.
    ///
    /// All tries of a delayed or idempotent job have one idempotency key. To stay within the default deduplication window, they end 90 s
    /// after one whose outcome is unknown. If the queue has a shorter window, keep [`retry_for`](Self::retry_for) below it.
    ///
    /// A named job is identified by its name instead. After a try whose outcome is unknown, it is retried only until 1 s before it is due,
    /// since it could otherwise run twice. The result's `replaced` or `duplicate` may then refer to that try.
    pub async fn enqueue_with<A: Serialize>(
        &self,
        task: &Task<A>,
        argument: &A,
        options: &JobOptions,
    ) -> Result<Published, Error> {
        let put = JobPut::of(&task.job_with(argument, options))?;
        let mut published = self.store(&[put]).await.remove(0)?;
        // Nobody else has an invented idempotency key, so its duplicate is an earlier try of this call.
        published.duplicate &= options.idempotency_key.is_some() || options.name.is_some();
        Ok(published)
    }

    pub(super) async fn store(&self, puts: &[JobPut]) -> Vec<Result<Published, Error>> {
        match &self.recording {
            Some(recording) => puts.iter().map(|put| recording.enqueue(put, false)).collect(),
            None if puts.is_empty() => Vec::new(),
            None => Box::pin(self.connection.enqueue(puts)).await,
        }
    }

    /// Cancels the delayed job or the schedule that has this name and key, and returns whether one was pending.
    ///
    /// If a reply is lost and the job comes due meanwhile, the answer is unknown, and this fails. To cancel a job by its id, use
    /// [`cancel_job`](Self::cancel_job).
    pub async fn cancel(&self, name: &str, key: Option<&str>) -> Result<bool, Error> {
        let stored_key = key_of_name(name, key);
        Naming::check_name(name, stored_key.as_bytes()).map_err(Error::Invalid)?;
        match &self.recording {
            Some(recording) => Ok(recording.cancel(name, key)),
            None => Box::pin(self.connection.cancel(name, stored_key)).await,
        }
    }

    /// Cancels the scheduled, queued, running or retrying job with this [id](Published::job_id). A running job is interrupted.
    ///
    /// Returns true if the job is now skipped with the reason `cancelled`, also if an earlier call has done that, so it is safe to
    /// repeat. Returns false if the job has ended in another way, or is unknown.
    ///
    /// It fails with [`WrongState`](crate::ErrorCode::WrongState) for the next run of a schedule.
    ///
    /// It needs the `operate` grant. For a scheduled job, `produce` is enough, and for a due one, `consume`.
    pub async fn cancel_job(&self, job_id: &str) -> Result<bool, Error> {
        match &self.recording {
            Some(recording) => recording.cancel_job(job_id),
            None => Box::pin(self.connection.cancel_job(job_id)).await,
        }
    }

    /// Reports what has become of the job with this [id](Published::job_id). Any process can ask, and the `produce` grant is enough.
    ///
    /// Unlike an enqueue, it does not create a missing queue.
    pub async fn status(&self, job_id: &str) -> Result<JobStatus, Error> {
        match &self.recording {
            Some(recording) => Ok(recording.status(job_id)),
            None => Box::pin(self.connection.status(job_id)).await,
        }
    }

    /// The underlying queue, for example to [explain](Queue::explain) a job by the id or the [handle](Queue::explain_delayed) that
    /// `enqueue` has returned.
    pub async fn queue(&self) -> Result<Queue, Error> {
        self.connection()?.queue().await.cloned()
    }

    /// Returns a worker for this queue, without handlers.
    #[must_use]
    pub fn worker(&self) -> Worker {
        Worker::new(self.clone())
    }

    pub(super) fn queue_name(&self) -> &str {
        &self.connection.spec.name
    }

    pub(super) fn connection(&self) -> Result<&Connection, Error> {
        match self.recording {
            Some(_) => Err(Error::Invalid("these tasks are being recorded, and have no broker".to_owned())),
            None => Ok(&self.connection),
        }
    }
}
