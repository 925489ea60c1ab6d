//! The jobs and consumers of a run, and what became of each job. Times count from the start of the run.

use std::time::Duration;

use hqueue_protocol::key::partition_of_key;

pub(super) const UNLIMITED: usize = usize::MAX;
/// The time to notice a job, which covers its put and reading past a backlog.
pub(super) const REACTION: Duration = Duration::from_secs(1);
/// A batch of quick jobs is one turn, and a worker spends up to this long on it.
pub(super) const TURN: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Customer(usize),
    /// The jobs of this task that have no key.
    Keyless(usize),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    /// For a webhook, this is only a topic.
    pub(super) task: usize,
    pub(super) key: Key,
    pub(super) length: Duration,
    /// Neighbouring jobs with the same time are put together, as one burst.
    pub(super) arrival: Duration,
    /// `None` until it has started.
    pub(super) start: Option<Duration>,
}

#[derive(Clone, Debug)]
pub(super) enum Consumers {
    /// The slots of each worker.
    Workers(Vec<u8>),
    /// One process, in which `task` has `own` slots and the other tasks have `shared`.
    Reserving {
        shared: u8,
        task: usize,
        own: u8,
    },
    Webhook {
        connections: u8,
    },
}

#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub(super) partitions: u16,
    pub(super) consumers: Consumers,
    /// The value of `concurrency-per-key`.
    pub(super) per_key: usize,
    /// In the order of their arrival.
    pub(super) jobs: Vec<Job>,
    /// The run ends at this time, even if jobs are left.
    pub(super) end: Duration,
}

impl Key {
    pub(super) fn header(self) -> Option<Vec<u8>> {
        let Self::Customer(customer) = self else { return None };
        Some(customer.to_string().into_bytes())
    }

    pub(super) fn partition(self, partitions: u16) -> Option<i16> {
        self.header().map(|key| partition_of_key(&key, partitions))
    }
}

impl Job {
    pub(super) const fn new(task: usize, key: Key, length: Duration, arrival: Duration) -> Self {
        Self { task, key, length, arrival, start: None }
    }
}

impl Workload {
    pub(super) fn slots(&self) -> usize {
        match self.consumers {
            Consumers::Workers(ref sizes) => sizes.iter().copied().map(usize::from).sum(),
            Consumers::Reserving { shared, own, .. } => usize::from(shared + own),
            Consumers::Webhook { connections } => connections.into(),
        }
    }

    /// The task whose share a job uses. A subscriber without tasks has one share.
    pub(super) const fn task_of(&self, job: &Job) -> usize {
        if matches!(self.consumers, Consumers::Webhook { .. }) { 0 } else { job.task }
    }

    /// How many jobs of this key may run at once.
    pub(super) const fn limit(&self, key: Key) -> usize {
        if matches!(key, Key::Customer(_)) { self.per_key } else { UNLIMITED }
    }
}
