//! A job that is yet to be enqueued.

use bytes::Bytes;
use serde::Serialize;

use super::{JobOptions, Task, argument};
use crate::Error;

/// A job of any task, for [`enqueue_many`](super::Tasks::enqueue_many) or [`enqueue_in`](super::Tasks::enqueue_in). If it is invalid,
/// enqueueing it fails.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "a job does nothing until it is enqueued"]
pub struct NewJob {
    pub task: &'static str,
    pub options: JobOptions,
    pub(super) value: Result<Bytes, Error>,
}

impl NewJob {
    /// The argument as JSON, unless it is invalid.
    #[must_use]
    pub fn argument(&self) -> Option<&str> {
        str::from_utf8(self.value.as_ref().ok()?).ok()
    }
}

impl<A: Serialize> Task<A> {
    /// Makes a job that runs now.
    pub fn job(&self, argument: &A) -> NewJob {
        self.job_with(argument, &JobOptions::new())
    }

    /// Like [`job`](Self::job), with options.
    pub fn job_with(&self, argument: &A, options: &JobOptions) -> NewJob {
        let value = self.check().and_then(|()| argument::encode(self.name(), argument, self.numbers));
        let options = JobOptions { unique: options.unique.or(self.is_unique.then_some(true)), ..options.clone() };
        NewJob { task: self.name(), options, value: value.map(Bytes::from) }
    }
}
