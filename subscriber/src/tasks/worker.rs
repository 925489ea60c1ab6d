//! Starts and stops the subscribers that run jobs.

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::pin::pin;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;

use super::attachments::Attachments;
use super::dispatch::Dispatcher;
use super::hung_exit::limit_exit;
use super::put::JobPut;
use super::retry::Wait;
use super::{Job, JobOptions, Task, TaskFuture, TaskResult, Tasks, schedules};
use crate::Error;
use crate::subscriber::{EndAt, Group, MAX_SLOTS};

/// Why [`Worker::run_supervised`] has ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// A job has hung. Its thread is still blocked, so the process should exit.
    #[error("a job was given up and has not returned; restart the process")]
    Hung,
    /// The worker has failed, as [`Worker::run`] can.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// Runs the jobs of a queue, as its subscriber `tasks`. It gets only the jobs whose task has a handler here.
#[derive(Debug)]
pub struct Worker {
    tasks: Tasks,
    dispatcher: Dispatcher,
    schedules: Vec<JobPut>,
    enqueue_only: Vec<&'static str>,
    concurrency: Option<u16>,
    options: BTreeMap<String, String>,
}

impl Worker {
    pub(super) fn new(tasks: Tasks) -> Self {
        Self {
            tasks,
            dispatcher: Dispatcher::default(),
            schedules: Vec::new(),
            enqueue_only: Vec::new(),
            concurrency: None,
            options: BTreeMap::new(),
        }
    }

    /// Runs the jobs of `task` with an async function, or a closure that returns a future. Fails if the name already has a handler.
    ///
    /// A panic, or a value that does not deserialize, is a failure of the job. The future is dropped if the job is given up.
    pub fn handle<A, F>(mut self, task: &Task<A>, handler: impl Fn(A) -> F + Send + Sync + 'static) -> Result<Self, Error>
    where
        A: DeserializeOwned + 'static,
        F: Future<Output = TaskResult> + Send + 'static,
    {
        self.dispatcher.add(task, handler)?;
        Ok(self)
    }

    /// Names a task that other workers run, so that its stored schedules are not reported as obsolete.
    #[must_use]
    pub fn enqueue_only<A>(mut self, task: &Task<A>) -> Self {
        self.enqueue_only.push(task.name());
        self
    }

    /// Has [`run`](Self::run) declare the schedule of a task. `options` need a cron expression or an interval, and have neither a name nor
    /// a key, since both are the task's name. Use [`Tasks::enqueue_with`] for further schedules.
    ///
    /// If the schedule is cancelled or truncated, a running worker declares it again within about 20 s.
    pub fn schedule<A: Serialize>(mut self, task: &Task<A>, argument: &A, options: &JobOptions) -> Result<Self, Error> {
        let name = task.name();
        if !options.is_schedule() || options.name.is_some() || options.key.is_some() {
            return Err(Error::Invalid(format!(
                "the schedule of task {name} needs a cron expression or an interval, and no name or key"
            )));
        }
        if self.schedules.iter().any(|schedule| schedule.task == name) {
            return Err(Error::Invalid(format!("task {name} already has a schedule")));
        }
        self.schedules.push(JobPut::of(&task.job_with(argument, &options.clone().name(name)))?);
        Ok(self)
    }

    /// Wraps every handler, for tracing or clean-up. The hook awaits the future that it is given, and its own result counts. It replaces
    /// an earlier hook.
    #[must_use]
    pub fn around<F>(mut self, hook: impl Fn(Job, TaskFuture) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = TaskResult> + Send + 'static,
    {
        self.dispatcher.hook = Some(Box::new(move |job, handler| Box::pin(hook(job, handler))));
        self
    }

    /// Runs at most `count` jobs (1 to 10,000) at a time, apart from those of tasks with [slots](Task::slots) of their own. By default,
    /// the subscriber's `connections` option decides.
    #[must_use]
    pub fn concurrency(self, count: u16) -> Self {
        Self { concurrency: Some(count), ..self }
    }

    /// Sets an [option](crate::HQueueSubscriber::option) of the subscriber.
    #[must_use]
    pub fn option(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.options.insert(name.into(), value.into());
        self
    }

    /// Runs jobs until `shutdown` completes, and then gives the running ones about 30 s to finish. The client's other subscribers go on.
    ///
    /// It waits for a broker that is unreachable, and fails on a permanent error such as an invalid option or a denied grant.
    ///
    /// # Hung jobs
    ///
    /// A job is hung if it still blocks its thread 1 s after it was given up. If hung jobs fill the shared slots or those of a task, or
    /// block every thread of the runtime, this fails with [`Error::Hung`]. Return that error from `main`, so that a supervisor restarts the
    /// process. Dropping the runtime would wait for the jobs forever, so the SDK exits with the status 1 if one is still hung 2 s after the
    /// runtime has begun to shut down.
    ///
    /// The worker first takes jobs until those that were running at the hang have ended, and drains then. The 30 s apply only once
    /// `shutdown` completes, or if hung jobs block every thread. Await this directly in `main`, whose thread the jobs of a multi-threaded
    /// runtime cannot block.
    pub async fn run(self, shutdown: impl Future) -> Result<(), Error> {
        self.work(shutdown, EndAt::LastSlot).await
    }

    /// Like [`run`](Self::run), but the first hung job ends the worker, with [`RunError::Hung`].
    pub async fn run_supervised(self, shutdown: impl Future) -> Result<(), RunError> {
        match self.work(shutdown, EndAt::FirstHang).await {
            Err(Error::Hung) => Err(RunError::Hung),
            result => Ok(result?),
        }
    }

    async fn work(self, shutdown: impl Future, end_at: EndAt) -> Result<(), Error> {
        let Self { tasks, dispatcher, schedules, enqueue_only, concurrency, options } = self;
        let limit = concurrency.map(check_concurrency).transpose()?;
        let connection = tasks.connection()?;
        let mut shutdown = pin!(shutdown);
        let mut client = tokio::select! {
            client = Wait::new(&connection.spec.name).run(|| connection.client()) => client?.clone(),
            _ = &mut shutdown => return Ok(()),
        };
        // In a group of its own, the worker stops no other subscriber of the client.
        client.subscribers = Arc::new(Group::of_worker(end_at));
        let hangs = &client.subscribers.hangs;
        let queue = client.queue(&connection.spec.name)?;
        let handled = dispatcher.names();
        let mut attachments = Attachments::new(&client, queue.name(), dispatcher, &schedules, limit, &options);
        let stopping = CancellationToken::new();
        // No further subscriber starts once the worker stops or retires.
        let ending = stopping.child_token();
        let work = Box::pin(async {
            // Jobs come first, because a full queue may refuse a schedule until they have run.
            let health = attachments.start_main(connection, &ending).await?;
            let keep_schedules = async {
                let activations = health.activations();
                schedules::declare(&queue, &schedules).await?;
                schedules::report_stale(&client.admin(), queue.name(), &handled, &enqueue_only, &schedules).await;
                schedules::restore(&client.admin(), &queue, schedules, activations).await
            };
            let end_if_hung = async {
                hangs.fatal.cancelled().await;
                ending.cancel();
                stopping.run_until_cancelled(client.subscribers.retire()).await;
                stopping.cancel();
                client.subscribers.drained_except_hung().await;
            };
            tokio::select! {
                Err(error) = attachments.start_additional(connection, &ending) => Err(error),
                Some(Err(error)) = stopping.run_until_cancelled(keep_schedules) => Err(error),
                () = end_if_hung => Ok(()),
            }
        });
        let stop = async {
            stopping.run_until_cancelled(shutdown).await;
            stopping.cancel();
        };
        let result = tokio::select! {
            stopped = client.run(stop) => stopped,
            ended = work => ended,
        };
        if result.is_err() {
            attachments.stop("the worker has failed").await;
        }
        if hangs.fatal.is_cancelled() {
            limit_exit(Arc::clone(hangs));
            return result.and(Err(Error::Hung));
        }
        result
    }
}

fn check_concurrency(count: u16) -> Result<NonZeroU16, Error> {
    let invalid = || Error::Invalid(format!("a concurrency of {count}: expected 1 to {MAX_SLOTS}"));
    NonZeroU16::new(count).filter(|count| count.get() <= MAX_SLOTS).ok_or_else(invalid)
}
