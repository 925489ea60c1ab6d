//! One run of a job on a worker.

use std::time::Duration;

use hqueue_protocol::generated::TPushFailure;
use tokio::time::Instant;

use super::policies::Policy;
use crate::simulation::history::{Label, SharedHistory};

/// A broker starts a job's clock at the push, which can be this long before the handler begins.
const HEAD_START: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
pub(super) struct Run {
    pub(super) label: Label,
    pub(super) worker: usize,
    pub(super) policy: Policy,
    /// What its push says.
    pub(super) last_attempt: Option<bool>,
    pub(super) began: Instant,
    pub(super) ends: Instant,
    pub(super) failure: Option<TPushFailure>,
    /// It may no longer be next in its order. A broker then cancels it, and it stops counting toward the limits.
    pub(super) may_overtake: bool,
}

impl Run {
    /// The earliest time at which a broker can have its result, which may be a timeout.
    pub(super) fn decided(&self) -> Instant {
        self.policy.timeout.map_or(self.ends, |timeout| self.ends.min(self.began + timeout - HEAD_START))
    }

    pub(super) fn times_out(&self) -> bool {
        self.decided() < self.ends
    }

    pub(super) fn makes_dead_letter(&self) -> bool {
        match self.failure {
            Some(TPushFailure::REJECTED) => true,
            Some(TPushFailure::FAILED) => self.last_attempt == Some(true),
            _ => false,
        }
    }

    pub(super) fn is_last(&self) -> bool {
        self.failure.is_none() || self.makes_dead_letter()
    }

    pub(super) fn is_cancelled(&self, history: &SharedHistory) -> bool {
        history.lock().cancelled.contains(&(self.label, self.began))
    }
}
