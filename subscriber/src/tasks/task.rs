//! The declaration of a task.

use std::fmt;
use std::marker::PhantomData;

use hqueue_protocol::limits::MAX_TOPIC_BYTES;

use crate::Error;

/// A task's name and the type of its argument. It has no handler, so a program that only enqueues does not depend on the worker's code.
///
/// The argument must serialize as a JSON object, as a struct with named fields does. Use `()` for a task without one.
pub struct Task<A> {
    name: &'static str,
    pub(super) max_attempts: Option<u32>,
    argument: PhantomData<fn(A) -> A>,
}

impl<A> Task<A> {
    /// The name has 1 to 255 bytes, and is the topic of the task's jobs.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self { name, max_attempts: None, argument: PhantomData }
    }

    /// Rejects a job that fails, times out or crashes on this attempt, counted from 1. It cannot raise the subscriber's `max-attempts`.
    #[must_use]
    pub const fn max_attempts(self, attempts: u32) -> Self {
        Self { max_attempts: Some(attempts), ..self }
    }

    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        let name = self.name;
        if !(1..=MAX_TOPIC_BYTES).contains(&name.len()) {
            return Err(Error::Invalid(format!("the task's name has {} bytes; expected 1 to {MAX_TOPIC_BYTES}", name.len())));
        }
        if self.max_attempts == Some(0) {
            return Err(Error::Invalid(format!("task {name} has 0 attempts; expected at least 1")));
        }
        Ok(())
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
        f.debug_struct("Task").field("name", &self.name).field("max_attempts", &self.max_attempts).finish()
    }
}
