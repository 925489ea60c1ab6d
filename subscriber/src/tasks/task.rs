//! The declaration of a task.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use hqueue_protocol::limits::MAX_TOPIC_BYTES;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::argument::Numbers;
use super::policy::{Missed, Policy};
use super::{TaskResult, argument};
use crate::Error;

/// A task's name, argument type and policy. It has no handler, so a program that only enqueues does not depend on the worker's code.
///
/// The argument must serialize as a JSON object, as a struct with named fields does. Use `()` for a task without one.
///
/// The broker applies the policy of the worker that gets a job. Each time in it is from 1 ms to 365 days, or else handling or enqueueing the
/// task fails.
pub struct Task<A> {
    name: &'static str,
    pub(super) policy: Policy,
    pub(super) numbers: Numbers,
    pub(super) is_unique: bool,
    argument: PhantomData<fn(A) -> A>,
}

impl<A> Task<A> {
    /// The name has 1 to 255 bytes, and is the topic of the task's jobs.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self { name, policy: Policy::DEFAULT, numbers: Numbers::Exact, is_unique: false, argument: PhantomData }
    }

    /// A job becomes a dead letter when it has failed or timed out this often. Replaces the subscriber's `max-attempts`.
    #[must_use]
    pub const fn max_attempts(mut self, attempts: u32) -> Self {
        self.policy.max_attempts = Some(attempts);
        self
    }

    /// The wait before the first retry. Replaces the subscriber's `retry-min`.
    #[must_use]
    pub const fn retry_min(mut self, wait: Duration) -> Self {
        self.policy.retry_min = Some(wait);
        self
    }

    /// The longest wait before a retry. Replaces the subscriber's `retry-max`.
    #[must_use]
    pub const fn retry_max(mut self, wait: Duration) -> Self {
        self.policy.retry_max = Some(wait);
        self
    }

    /// A job that runs for longer is given up, which costs an attempt. Replaces the subscriber's `max-run-time`.
    #[must_use]
    pub const fn timeout(mut self, limit: Duration) -> Self {
        self.policy.timeout = Some(limit);
        self
    }

    /// A job that has been due for longer than this when it would start is skipped.
    #[must_use]
    pub const fn expires(mut self, age: Duration) -> Self {
        self.policy.expires = Some(age);
        self
    }

    /// Chooses whether a schedule that has fallen behind runs every occurrence, which is the default.
    #[must_use]
    pub const fn missed(mut self, missed: Missed) -> Self {
        self.policy.missed = missed;
        self
    }

    /// Gives the task `count` slots (1 to 10,000) of its own in each worker. Its jobs run only in those, and no other job does.
    ///
    /// They are in addition to the worker's [`concurrency`](super::Worker::concurrency) and to its client's
    /// [limit on listeners](crate::HQueue::limit_listeners).
    ///
    /// The handlers of all tasks still share the runtime's threads.
    #[must_use]
    pub const fn slots(mut self, count: u16) -> Self {
        self.policy.slots = Some(count);
        self
    }

    /// Makes the task's jobs [unique](super::JobOptions::unique), unless their options say otherwise.
    #[must_use]
    pub const fn unique(mut self) -> Self {
        self.is_unique = true;
        self
    }

    /// Lets JSON change the argument instead of failing the enqueue or the job. NaN and the infinities are then written as `null`, and a
    /// float or a `Value` rounds an integer beyond 64 bits.
    ///
    /// Without this, an enqueue refuses NaN and the infinities. An integer beyond 64 bits needs an `i128` or `u128` field, and the
    /// job fails if one of its first 32 such integers would be rounded. In either case `Some(None)` arrives as `None`, as always with
    /// Serde.
    #[must_use]
    pub const fn lossy_arguments(mut self) -> Self {
        self.numbers = Numbers::Lossy;
        self
    }

    /// The name of the task, which is the topic of its jobs.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// For unit tests: runs `handler` with the argument that a worker would get, which has been through JSON.
    pub async fn call<F: Future<Output = TaskResult>>(&self, argument: &A, handler: impl FnOnce(A) -> F) -> TaskResult
    where
        A: Serialize + DeserializeOwned,
    {
        handler(argument::decode(self.name, &self.job(argument).value?, self.numbers)?).await
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        let name = self.name;
        if !(1..=MAX_TOPIC_BYTES).contains(&name.len()) {
            return Err(Error::Invalid(format!("the task's name has {} bytes; expected 1 to {MAX_TOPIC_BYTES}", name.len())));
        }
        self.policy.check(name).map_err(Error::Invalid)
    }
}

// Deriving these would require the same traits of the argument.
impl<A> Clone for Task<A> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<A> Copy for Task<A> {}

impl<A> fmt::Debug for Task<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task")
            .field("name", &self.name)
            .field("policy", &self.policy)
            .field("numbers", &self.numbers)
            .field("is_unique", &self.is_unique)
            .finish()
    }
}
