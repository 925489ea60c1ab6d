//! Under key ordering or none, several workers take their partitions from one queue.
//!
//! A source is passed to a worker only when that worker has a free slot, so it never waits behind a long job. If the workers
//! have different tasks, they share the queue under any ordering, and a source goes only to those that it has work for.

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_delivery::Wanted;
use tokio::time::Instant;

use super::ready::ReadyQueue;
use super::routes::{Routes, accepts};
use super::server::Endpoint;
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
    pub fn assign(&mut self, routes: &Routes, changed: &Endpoint) -> Vec<Arc<Endpoint>> {
        self.ready.prepend(changed.scheduler().take_surplus());
        let mut workers = if self.ready.is_empty() { Vec::new() } else { candidates(routes) };
        let slots = workers.iter().map(|worker| worker.slots).sum::<u32>().div_ceil(self.ready.count().max(1));
        let mut assigned = Vec::new();
        let mut skipped = ReadyQueue::default();
        while workers.iter().any(|worker| worker.busy < worker.slots)
            && let Some(source) = self.ready.pop()
        {
            let Some(worker) = self.choose(&mut workers, source.partition()) else {
                skipped.push(source);
                continue;
            };
            worker.busy += 1;
            let mut scheduler = worker.endpoint.scheduler();
            let source = if self.is_mixed { self.in_rotation(source, worker, scheduler.shared.last_partition) } else { source };
            scheduler.shared.last_partition = source.partition();
            scheduler.ready.push(source);
            scheduler.shared.slots = slots;
            assigned.push(Arc::clone(worker.endpoint));
        }
        self.ready.prepend(skipped);
        changed.scheduler().shared.waiting = self.ready.count();
        assigned
    }

    fn suits(&self, worker: &Candidate<'_>, partition: i16) -> bool {
        accepts(worker.takes, partition) && self.wanted.get(&partition).is_none_or(|wanted| worker.endpoint.is_among(wanted))
    }

    /// Exchanges a source for the one whose partition comes next for this worker. A partition that other workers keep taking
    /// from is always at the back of the queue, so a busy worker would otherwise never get to it.
    fn in_rotation(&mut self, source: Arc<dyn Source>, worker: &Candidate<'_>, last: i16) -> Arc<dyn Source> {
        let suitable = self.ready.iter().filter(|other| self.suits(worker, other.partition())).chain([&source]);
        let next = suitable.min_by_key(|other| (other.partition() <= last, other.partition())).unwrap_or(&source).clone();
        if self.ready.remove(&next) {
            self.ready.push(source);
        }
        next
    }

    /// The healthiest worker with a free slot. One that is down is chosen only if all are.
    fn choose<'a, 'b>(&mut self, workers: &'a mut [Candidate<'b>], partition: i16) -> Option<&'a mut Candidate<'b>> {
        let best = workers.iter().filter(|worker| self.suits(worker, partition)).map(|worker| worker.state).min()?;
        let is_free = |worker: &Candidate<'_>| {
            worker.busy < worker.slots && worker.state <= best.max(State::Suspect) && self.suits(worker, partition)
        };
        let free = workers.iter_mut().enumerate().filter(|(_, worker)| is_free(worker));
        let (index, worker) =
            free.min_by_key(|(index, worker)| (worker.state.max(State::Probing), worker.busy, *index < self.next))?;
        self.next = index + 1;
        Some(worker)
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
