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
}

impl Job {
    pub(super) fn new(task: &'static str, message: &Message) -> Self {
        let attempt = Delivery::current().map_or(1, |delivery| delivery.attempt());
        Self { task, message: Arc::new(message.clone()), attempt }
    }

    /// `None` outside a worker: in a test that calls the handler directly, or in a Tokio task that the handler spawns.
    #[must_use]
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok()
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

    pub(super) fn scope<F: Future>(self, handler: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, handler)
    }
}
