//! The tasks that a worker has, and how its jobs end.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_protocol::generated::{TPushFailure, TTask};

use super::sources::{TOPICS, topic};
use crate::simulation::clients::worker::DEFERRED;
use crate::simulation::history::Label;
use crate::simulation::world::host::millis;

/// A job that exceeds its timeout fails by itself this much later. A broker may cancel it half a second late.
const OVERRUN: Duration = Duration::from_millis(1500);
/// One job in this many always fails under a policy with `attempts`. Random failures would rarely use those up.
const BAD_JOB_INTERVAL: u32 = 8;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Policy {
    pub(super) attempts: Option<u8>,
    pub(super) backoff: Option<Duration>,
    pub(super) timeout: Option<Duration>,
}

impl Policy {
    fn random() -> Self {
        Self {
            attempts: fastrand::choice([None, Some(1), Some(2), Some(3), Some(4)]).unwrap(),
            backoff: fastrand::bool().then(|| millis(50..1000)),
            // Only the longest kind of job exceeds this.
            timeout: fastrand::bool().then(|| millis(3000..7000)),
        }
    }

    /// Chooses how long a run takes, and whether it fails. A repeated job succeeds, because the referee does not follow its waits.
    pub(super) fn outcome(self, label: Label, is_repeated: bool) -> (Duration, Option<TPushFailure>) {
        let time = match (fastrand::u8(..30), self.timeout) {
            // This outlasts a failover.
            (0, None) => millis(8000..20_000),
            (0 | 1, Some(timeout)) if !is_repeated => return (timeout + OVERRUN, Some(TPushFailure::FAILED)),
            (0..14, _) => millis(200..2000),
            _ => millis(1..10),
        };
        let failure = match fastrand::u8(..20) {
            _ if is_repeated => None,
            0 => Some(TPushFailure::FAILED),
            1 => Some(DEFERRED),
            2 => Some(TPushFailure::REJECTED),
            _ if self.attempts.is_some() && label.number.is_multiple_of(BAD_JOB_INTERVAL) => Some(TPushFailure::FAILED),
            _ => None,
        };
        (time, failure)
    }

    fn task(self, topic: &str) -> TTask {
        let in_ms = |time: Duration| i64::try_from(time.as_millis()).unwrap();
        let backoff = self.backoff.map(in_ms);
        TTask::new(topic.as_bytes().to_vec(), self.attempts.map(i32::from), backoff, backoff, self.timeout.map(in_ms), None, None)
    }
}

#[derive(Clone, Debug)]
pub(super) enum Tasks {
    /// The worker sends no list, and takes every job.
    Unlisted,
    Listed(BTreeMap<&'static str, Policy>),
}

impl Tasks {
    pub(super) fn random() -> Self {
        if fastrand::u8(..6) == 0 {
            return Self::Unlisted;
        }
        Self::with_random_policies(TOPICS.into_iter().filter(|_| fastrand::u8(..5) < 3))
    }

    pub(super) fn with_random_policies(topics: impl IntoIterator<Item = &'static str>) -> Self {
        Self::Listed(topics.into_iter().map(|topic| (topic, Policy::random())).collect())
    }

    /// Returns `None` if the worker lacks the job's task.
    pub(super) fn policy(&self, label: Label) -> Option<Policy> {
        match self {
            Self::Unlisted => Some(Policy::default()),
            Self::Listed(policies) => policies.get(topic(label)).copied(),
        }
    }

    pub(super) const fn is_listed(&self) -> bool {
        matches!(self, Self::Listed(_))
    }

    pub(super) fn registration(&self) -> Option<Vec<TTask>> {
        let Self::Listed(policies) = self else { return None };
        Some(policies.iter().map(|(topic, policy)| policy.task(topic)).collect())
    }
}
