//! Jobs that began in an earlier epoch, and whose results are not stored yet.
//!
//! Such a result counts only if the checkpoint lists its job. The checkpoint may be written before the record, so the job has to stay
//! in the list until the record has its result.

use crate::call::CallId;
use crate::lanes::{Calls, Job};

#[derive(Debug)]
pub(super) struct Carried {
    /// The first call of the present epoch.
    first_call: CallId,
    jobs: Vec<Job>,
    /// The write in progress has the results of this many of them.
    in_write: usize,
}

impl Carried {
    pub(super) const fn new() -> Self {
        Self { first_call: CallId::MAX, jobs: Vec::new(), in_write: 0 }
    }

    pub(super) const fn set_first_call(&mut self, call: CallId) {
        self.first_call = call;
    }

    pub(super) fn jobs(&self) -> &[Job] {
        &self.jobs
    }

    /// A call is about to complete with its worker's result.
    #[inline]
    pub(super) fn add(&mut self, calls: &Calls, call: CallId) {
        if call < self.first_call {
            self.jobs.extend(calls.job_of(call).filter(|job| job.message.is_some()));
        }
    }

    pub(super) const fn begin_write(&mut self) {
        self.in_write = self.jobs.len();
    }

    /// Returns whether the list has changed.
    pub(super) fn end_write(&mut self, is_stored: bool) -> bool {
        let written = std::mem::take(&mut self.in_write);
        is_stored && self.jobs.drain(..written).count() > 0
    }

    /// Whether there are jobs, and no write is storing them.
    pub(super) const fn awaits_write(&self) -> bool {
        !self.jobs.is_empty() && self.in_write == 0
    }
}
