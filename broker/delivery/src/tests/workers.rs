//! The model's workers. Task N has the messages with a real key whose topic is N, and those of the key `TOPIC + N`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::log::TOPIC;
use super::*;

/// Without any worker, one endpoint takes every topic.
#[derive(Default)]
pub(super) struct Workers {
    /// The tasks and the slots of each.
    all: Vec<(&'static TaskList, usize)>,
    /// Applies to the workers that are set from now on.
    pub(super) policies: BTreeMap<u8, TaskPolicy>,
    pub(super) paused: Vec<u8>,
    pub(super) clock: Recipient<'static>,
    pub(super) running: BTreeMap<CallId, (usize, TaskPolicy)>,
}

fn topics(task: u8) -> [TopicId; 2] {
    [TopicId::of(&[task]), TopicId::of(&(TOPIC + u32::from(task)).to_be_bytes())]
}

impl Workers {
    pub(super) fn set(&mut self, workers: &[(&[u8], usize)]) {
        let entries = |task: &u8| topics(*task).map(|topic| (topic, self.policies.get(task).copied().unwrap_or_default()));
        let list = |tasks: &[u8]| &*Box::leak(Box::new(tasks.iter().flat_map(entries).collect::<TaskList>()));
        self.all = workers.iter().map(|(tasks, slots)| (list(tasks), *slots)).collect();
    }

    pub(super) fn roster(&self) -> Option<Arc<Roster>> {
        let mut roster = Roster { paused: self.paused.iter().copied().flat_map(topics).collect(), ..Roster::default() };
        roster.set_tasks(self.all.iter().map(|(tasks, _)| Some(*tasks)));
        Some(Arc::new(roster))
    }

    pub(super) fn load(&self, worker: usize) -> usize {
        self.running.values().filter(|(other, _)| *other == worker).count()
    }

    /// The least busy worker with a free slot. One that is not wanted is returned only if there is no other.
    pub(super) fn free(&self, wanted: Option<&Wanted>) -> Option<(usize, Recipient<'static>)> {
        if self.all.is_empty() {
            return Some((0, self.clock));
        }
        let is_wanted = |worker: usize| wanted.is_some_and(|wanted| wanted.includes(Some(self.all[worker].0)));
        let free = (0..self.all.len()).filter(|worker| self.load(*worker) < self.all[*worker].1);
        let worker = free.min_by_key(|worker| (!is_wanted(*worker), self.load(*worker)))?;
        Some((worker, Recipient { tasks: Some(self.all[worker].0), ..self.clock }))
    }

    /// Fails unless the worker may run all of the call under one policy.
    pub(super) fn begin(&mut self, worker: usize, request: &Request) {
        if self.all.is_empty() && self.paused.is_empty() {
            return;
        }
        for message in request.slices.iter().flat_map(StoredSlice::messages) {
            let topic = TopicId::of(message.unwrap().topic);
            assert!(!self.paused.iter().any(|task| topics(*task).contains(&topic)), "its topic is paused");
            let policy = self.all.get(worker).map(|(tasks, _)| tasks[&topic]).unwrap_or_default();
            assert_eq!(self.running.entry(request.call).or_insert((worker, policy)).1, policy);
        }
    }
}
