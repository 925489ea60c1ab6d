//! Under key ordering or none, several workers take their partitions from one queue.
//!
//! A source is passed to a worker only when that worker has a free slot, so it never waits behind a long job. If the workers
//! have different tasks, they share the queue under any ordering, and a source goes only to those that it has work for.

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_delivery::Wanted;
use tokio::time::Instant;

use super::ready::ReadyQueue;
use super::routes::{Routes, accepts, differ_in_tasks};
use super::server::Endpoint;
use super::shares::CallShares;
use super::source::Source;
use crate::subscription::health::State;
use crate::subscription::transport::Takes;

/// A planted fault for the simulation: only the first worker gets sources.
#[cfg(test)]
pub static IGNORES_WORKERS: std::sync::OnceLock<()> = std::sync::OnceLock::new();
/// Another one: a source that has work for only some workers goes to none of them.
#[cfg(test)]
pub static IGNORES_TASKS: std::sync::OnceLock<()> = std::sync::OnceLock::new();

#[derive(Debug, Default)]
pub struct SharedQueue {
    pub ready: ReadyQueue,
    /// The workers have different tasks.
    pub is_mixed: bool,
    /// The partitions that had work for only some workers when they were last queued.
    wanted: BTreeMap<i16, Wanted>,
    /// Workers that are equally busy take turns, starting with this one.
    next: usize,
}

struct Candidate<'a> {
    endpoint: &'a Arc<Endpoint>,
    takes: &'a Takes,
    state: State,
    busy: u32,
    slots: u32,
}

impl SharedQueue {
    pub fn push(&mut self, source: Arc<dyn Source>, wanted: &Wanted) {
        match wanted {
            Wanted::Any => self.wanted.remove(&source.partition()),
            #[cfg(test)]
            _ if IGNORES_TASKS.get().is_some() => self.wanted.insert(source.partition(), Wanted::Topics(Vec::new())),
            _ => self.wanted.insert(source.partition(), wanted.clone()),
        };
        self.ready.push(source);
    }

    /// Passes sources to the least busy workers that have free slots. Returns those workers, which the caller has to dispatch.
    /// `changed` is the worker whose slots may have changed.
    pub fn assign(&mut self, routes: &Routes, shares: &CallShares, changed: &Endpoint) -> Vec<Arc<Endpoint>> {
        self.ready.prepend(changed.scheduler().take_surplus());
        let mut workers = if self.ready.is_empty() { Vec::new() } else { candidates(routes) };
        let slots = workers.iter().map(|worker| worker.slots).sum::<u32>().div_ceil(self.ready.count().max(1));
        let mut assigned = Vec::new();
        while workers.iter().any(|worker| worker.busy < worker.slots)
            && let Some(index) = self.choose_worker(&workers)
        {
            let free_slots = self.free_slots_beside(&workers, index);
            let Some(worker) = workers.get_mut(index) else { break };
            let mut scheduler = worker.endpoint.scheduler();
            let partition = self.choose_partition(worker, shares, scheduler.shared.last_partition);
            let Some(source) = partition.and_then(|partition| self.ready.pop_partition(partition)) else { break };
            self.next = index + 1;
            worker.busy += 1;
            scheduler.shared.last_partition = source.partition();
            scheduler.ready.push(source);
            scheduler.shared.slots = slots;
            scheduler.shared.free_slots = free_slots;
            assigned.push(Arc::clone(worker.endpoint));
        }
        changed.scheduler().shared.waiting = self.ready.count();
        assigned
    }

    fn suits(&self, worker: &Candidate<'_>, partition: i16) -> bool {
        accepts(worker.takes, partition) && self.wanted.get(&partition).is_none_or(|wanted| worker.endpoint.is_among(wanted))
    }

    /// The partition that comes next for a worker. `last` is the one that it had before.
    fn choose_partition(&self, worker: &Candidate<'_>, shares: &CallShares, last: i16) -> Option<i16> {
        let mut suitable = self.ready.partitions().filter(|partition| self.suits(worker, *partition));
        if let picked @ Some(_) = shares.pick(suitable.clone(), worker.endpoint.tasks().map(Arc::as_ref), Instant::now()) {
            picked
        } else if self.is_mixed {
            // A partition that other workers keep taking from is always at the back of the queue.
            suitable.min_by_key(|partition| (*partition <= last, *partition))
        } else {
            suitable.next()
        }
    }

    /// The healthiest worker with a free slot for some ready partition. One that is down is chosen only if all are.
    fn choose_worker(&self, workers: &[Candidate<'_>]) -> Option<usize> {
        self.ready.partitions().find_map(|partition| {
            let suitable = workers.iter().enumerate().filter(|(_, worker)| self.suits(worker, partition));
            let best = suitable.clone().map(|(_, worker)| worker.state).min()?;
            let free = suitable.filter(|(_, worker)| worker.busy < worker.slots && worker.state <= best.max(State::Suspect));
            let (index, _) =
                free.min_by_key(|(index, worker)| (worker.state.max(State::Probing), worker.busy, *index < self.next))?;
            Some(index)
        })
    }

    /// The free slots of the other workers that could take the same calls as this one.
    fn free_slots_beside(&self, workers: &[Candidate<'_>], index: usize) -> u32 {
        let Some(own) = workers.get(index) else { return 0 };
        let is_alike = |other: &Candidate<'_>| {
            other.state <= State::Suspect
                && other.takes == own.takes
                && !(self.is_mixed && differ_in_tasks(own.endpoint, other.endpoint))
        };
        let others = workers.iter().enumerate().filter(|(at, other)| *at != index && other.busy < other.slots && is_alike(other));
        others.map(|(_, other)| other.slots - other.busy).sum()
    }
}

fn candidates(routes: &Routes) -> Vec<Candidate<'_>> {
    let now = Instant::now();
    let mut workers = Vec::new();
    for (endpoint, takes) in routes.workers() {
        let scheduler = endpoint.scheduler();
        let (busy, slots) = scheduler.load();
        workers.push(Candidate { endpoint, takes, state: scheduler.state(now), busy, slots });
    }
    #[cfg(test)]
    if IGNORES_WORKERS.get().is_some() {
        workers.truncate(1);
    }
    workers
}
