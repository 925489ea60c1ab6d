//! Passes each message to the handler of its task.

use std::collections::BTreeMap;
use std::error::Error as StdError;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::de::DeserializeOwned;

use super::{Job, Task, argument};
use crate::listener::catch_panic;
use crate::{ConsumeError, Error, Message, MessageListener, trace};

/// A job of an unknown task waits for as long as it is old. A new job thus soon reaches a newer worker, and an old backlog does not spin.
const MIN_DEFERRAL: Duration = Duration::from_secs(1);
const MAX_DEFERRAL: Duration = Duration::from_secs(30);

/// The result of a handler. A boxed [`ConsumeError`] defers or rejects the job, and any other error is a failure.
pub type TaskResult = Result<(), Box<dyn StdError + Send + Sync>>;

/// A job's handler, which starts when this is awaited. See [`Worker::around`](super::Worker::around).
pub type TaskFuture = Pin<Box<dyn Future<Output = TaskResult> + Send>>;

type Hook = Box<dyn Fn(Job, TaskFuture) -> TaskFuture + Send + Sync>;

struct Handler {
    max_attempts: Option<u32>,
    run: Box<dyn Fn(Job) -> TaskFuture + Send + Sync>,
}

#[derive(Default)]
pub(super) struct Dispatcher {
    handlers: BTreeMap<&'static str, Handler>,
    pub(super) hook: Option<Hook>,
}

impl Dispatcher {
    pub(super) fn add<A, F>(&mut self, task: &Task<A>, handler: impl Fn(A) -> F + Send + Sync + 'static) -> Result<(), Error>
    where
        A: DeserializeOwned + 'static,
        F: Future<Output = TaskResult> + Send + 'static,
    {
        task.check()?;
        if self.handlers.contains_key(task.name()) {
            return Err(Error::Invalid(format!("task {} already has a handler", task.name())));
        }
        let handler = Arc::new(handler);
        let run = move |job: Job| -> TaskFuture {
            let handler = Arc::clone(&handler);
            // Catching a panic here lets the hook see it as a failure.
            Box::pin(catch_panic(async move {
                let unfit = |error| format!("the arguments do not fit task {}: {error}", job.task());
                let running = handler(argument::decode(&job.message().value).map_err(unfit)?);
                running.await
            }))
        };
        self.handlers.insert(task.name(), Handler { max_attempts: task.max_attempts, run: Box::new(run) });
        Ok(())
    }

    pub(super) fn names(&self) -> Vec<&'static str> {
        self.handlers.keys().copied().collect()
    }

    async fn run(&self, handler: &Handler, job: Job) -> TaskResult {
        let running = (handler.run)(job.clone());
        match &self.hook {
            Some(hook) => hook(job, running).await,
            None => running.await,
        }
    }
}

impl MessageListener for Dispatcher {
    type Error = ConsumeError;

    async fn consume(&self, message: &Message) -> Result<(), ConsumeError> {
        let Some((task, handler)) = str::from_utf8(&message.topic).ok().and_then(|name| self.handlers.get_key_value(name)) else {
            let reason = format!("unknown task {}", String::from_utf8_lossy(&message.topic));
            return Err(ConsumeError::retry_after(reason, deferral(message.id.timestamp, SystemTime::now())));
        };
        if !argument::is_object(&message.value) {
            return Err(ConsumeError::rejected("the value is not a JSON object"));
        }
        let job = Job::new(task, message);
        // An attempt that timed out or crashed its worker had no failure to turn into a rejection.
        if let Some(attempts) = handler.max_attempts.filter(|attempts| job.attempt() > *attempts) {
            return Err(ConsumeError::Rejected(format!("task {task} has used up its attempts ({attempts})")));
        }
        let is_last_attempt = handler.max_attempts.is_some_and(|attempts| job.attempt() >= attempts);
        let Err(error) = job.clone().scope(catch_panic(self.run(handler, job))).await else { return Ok(()) };
        trace::record(&error);
        Err(match ConsumeError::from_listener(&error) {
            ConsumeError::Failed(reason) if is_last_attempt => ConsumeError::Rejected(reason),
            other => other,
        })
    }
}

impl fmt::Debug for Dispatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.handlers.keys()).finish()
    }
}

fn deferral(stored_ms: i64, now: SystemTime) -> Duration {
    let now = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    now.saturating_sub(Duration::from_millis(stored_ms.unsigned_abs())).clamp(MIN_DEFERRAL, MAX_DEFERRAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_task_is_deferred_by_its_age_within_bounds() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
        assert_eq!([200_000, 100_000, 93_000, 0].map(|stored_ms| deferral(stored_ms, now).as_secs()), [1, 1, 7, 30]);
    }
}
