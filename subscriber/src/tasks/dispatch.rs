//! Passes each message to the handler of its task.

use std::collections::BTreeMap;
use std::error::Error as StdError;
use std::fmt;
use std::num::NonZeroU16;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::TTask;
use serde::de::DeserializeOwned;

use super::policy::Policy;
use super::{Job, Task, argument};
use crate::listener::catch_panic;
use crate::{ConsumeError, Error, Message, MessageListener, trace};

/// The broker sends a worker only the tasks that it has listed. Should another job arrive, this delay keeps its retries from spinning.
const UNKNOWN_TASK_DELAY: Duration = Duration::from_secs(5);

/// The result of a handler. A boxed [`ConsumeError`] defers or rejects the job, and any other error is a failure.
///
/// Box a `ConsumeError` with `.into()`. It is not recognized inside another error, such as an `anyhow::Error`.
pub type TaskResult = Result<(), Box<dyn StdError + Send + Sync>>;

/// A job's handler, which starts when this is awaited. See [`Worker::around`](super::Worker::around).
pub type TaskFuture = Pin<Box<dyn Future<Output = TaskResult> + Send>>;

type Hook = Box<dyn Fn(Job, TaskFuture) -> TaskFuture + Send + Sync>;

struct Handler {
    policy: Policy,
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
        let numbers = task.numbers;
        let run = move |job: Job| -> TaskFuture {
            let handler = Arc::clone(&handler);
            // Catching a panic here lets the hook see it as a failure.
            Box::pin(catch_panic(async move {
                let running = handler(argument::decode(job.task(), &job.message().value, numbers)?);
                running.await
            }))
        };
        self.handlers.insert(task.name(), Handler { policy: task.policy, run: Box::new(run) });
        Ok(())
    }

    pub(super) fn names(&self) -> Vec<&'static str> {
        self.handlers.keys().copied().collect()
    }

    pub(super) fn tasks_without_slots(&self) -> Vec<TTask> {
        let handlers = self.handlers.iter().filter(|(_, handler)| handler.policy.slots.is_none());
        handlers.map(|(name, handler)| handler.policy.to_wire(name)).collect()
    }

    pub(super) fn tasks_with_slots(&self) -> Vec<(TTask, NonZeroU16)> {
        let policies = self.handlers.iter().map(|(name, handler)| (name, handler.policy));
        policies.filter_map(|(name, policy)| Some((policy.to_wire(name), NonZeroU16::new(policy.slots?)?))).collect()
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
            // A deferral costs no attempt, so the job stays until a worker that has its task takes it.
            let reason = format!("unknown task {}", String::from_utf8_lossy(&message.topic));
            return Err(ConsumeError::retry_after(reason, UNKNOWN_TASK_DELAY));
        };
        if !message.value.is_empty() && !argument::is_object(&message.value) {
            return Err(ConsumeError::rejected("the value is not a JSON object"));
        }
        let job = Job::new(task, message);
        let Err(error) = job.clone().scope(catch_panic(self.run(handler, job))).await else { return Ok(()) };
        trace::record(&error);
        Err(ConsumeError::from_listener(&error))
    }
}

impl fmt::Debug for Dispatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.handlers.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MessageId;

    #[tokio::test]
    async fn a_job_of_an_unknown_task_is_deferred() {
        let mut dispatcher = Dispatcher::default();
        dispatcher.add(&Task::<()>::new("mail").max_attempts(1), |()| async { Ok(()) }).unwrap();
        let job = Message { partition: 0, id: MessageId::MIN, topic: "sms".into(), value: "{}".into(), headers: Vec::new() };
        assert_eq!(dispatcher.consume(&job).await, Err(ConsumeError::retry_after("unknown task sms", UNKNOWN_TASK_DELAY)));
    }
}
