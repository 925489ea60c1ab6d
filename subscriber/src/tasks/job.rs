//! What a handler can learn about the job that it is running.

use std::sync::Arc;

use crate::{Delivery, Message};

tokio::task_local! {
    static CURRENT: Job;
}

/// A running job. [`Delivery::current`] says whether it was given up, or the worker is stopping.
#[derive(Clone, Debug)]
pub struct Job {
    task: &'static str,
    message: Arc<Message>,
    attempt: u32,
    may_have_run: bool,
    is_last_attempt: bool,
}

impl Job {
    pub(super) fn new(task: &'static str, message: &Message) -> Self {
        let delivery = Delivery::current();
        let attempt = delivery.as_ref().map_or(1, Delivery::attempt);
        let may_have_run = delivery.as_ref().is_none_or(Delivery::may_have_run);
        let is_last_attempt = delivery.as_ref().is_some_and(Delivery::is_last_attempt);
        Self { task, message: Arc::new(message.clone()), attempt, may_have_run, is_last_attempt }
    }

    /// `None` outside a worker: in a test that calls the handler directly, or in a Tokio task that the handler spawns.
    #[must_use]
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok()
    }

    /// The [id](crate::Published::job_id) that enqueueing this job has returned.
    #[must_use]
    pub fn job_id(&self) -> String {
        self.message.job_id()
    }

    /// The task's name.
    #[must_use]
    pub const fn task(&self) -> &str {
        self.task
    }

    /// The message, with its id, key and headers.
    #[must_use]
    pub fn message(&self) -> &Message {
        &self.message
    }

    /// From 1.
    #[must_use]
    pub const fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Whether a failure of this run makes the job dead.
    #[must_use]
    pub const fn is_last_attempt(&self) -> bool {
        self.is_last_attempt
    }

    /// Whether the job may have run before, even if this is its first attempt. See [`Delivery::may_have_run`].
    #[must_use]
    pub const fn may_have_run(&self) -> bool {
        self.may_have_run
    }

    pub(super) fn scope<F: Future>(self, handler: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, handler)
    }
}
