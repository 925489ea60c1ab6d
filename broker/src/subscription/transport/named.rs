//! The jobs that a worker has named, and that nobody has taken.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use hqueue_protocol::id::MessageId;

use super::frames::NamedJob;

/// The ids of named jobs count down, so this is the order in which they were named.
type Key = Reverse<i64>;

#[derive(Debug, Default)]
pub(super) struct NamedJobs {
    jobs: BTreeMap<Key, NamedJob>,
    /// By partition and first message. Each push of a broken stream looks for its job here.
    places: BTreeSet<(i16, MessageId, Key)>,
    messages: usize,
}

impl NamedJobs {
    pub(super) fn count(&self) -> usize {
        self.jobs.len()
    }

    pub(super) const fn messages(&self) -> usize {
        self.messages
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &NamedJob> {
        self.jobs.values()
    }

    pub(super) fn contains(&self, id: i64) -> bool {
        self.jobs.contains_key(&Reverse(id))
    }

    pub(super) fn starting_at(&self, partition: i16, first: MessageId) -> impl Iterator<Item = &NamedJob> {
        let places = self.places.range((partition, first, Reverse(i64::MAX))..=(partition, first, Reverse(i64::MIN)));
        places.filter_map(|(_, _, key)| self.jobs.get(key))
    }

    /// The caller must not change the job's partition or messages.
    pub(super) fn get_mut(&mut self, id: i64) -> Option<&mut NamedJob> {
        self.jobs.get_mut(&Reverse(id))
    }

    /// The job's id must be new.
    pub(super) fn insert(&mut self, job: NamedJob) {
        self.messages += job.ids.len();
        self.places.insert(place(&job));
        self.jobs.insert(Reverse(job.id), job);
    }

    /// Returns whether it had the job.
    pub(super) fn remove(&mut self, id: i64) -> bool {
        let Some(job) = self.jobs.remove(&Reverse(id)) else { return false };
        self.messages -= job.ids.len();
        self.places.remove(&place(&job));
        true
    }
}

fn place(job: &NamedJob) -> (i16, MessageId, Key) {
    (job.partition, job.ids.first().copied().unwrap_or(MessageId::MIN), Reverse(job.id))
}
