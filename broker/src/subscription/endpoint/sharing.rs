//! Under key ordering or none, several workers take their partitions from one queue.
//!
//! A source is passed to a worker only when that worker has a free slot, so it never waits behind a long job. If the workers
//! have different tasks, they share the queue under any ordering, and a source goes only to those that it has work for.

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_delivery::Wanted;
use tokio::time::Instant;

use super::crew::{Crew, Member};
use super::ready::ReadyQueue;
use super::server::Endpoint;
use super::shares::CallShares;
use super::source::Source;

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
    pub crew: Crew,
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
    pub fn assign(&mut self, shares: &CallShares, changed: &Endpoint) -> Vec<Arc<Endpoint>> {
        let now = Instant::now();
        {
            let mut scheduler = changed.scheduler();
            if !scheduler.ready.is_empty() {
                self.ready.prepend(scheduler.take_surplus(now));
            }
        }
        self.crew.refresh(changed, now);
        let sources = self.ready.count();
        let mut assigned = Vec::new();
        while !self.ready.is_empty() && self.crew.has_free_slot() {
            let Some(index) = self.ready.partitions().find_map(|partition| self.crew.choose(partition, self.wanted(partition)))
            else {
                break;
            };
            if !self.crew.take_slot(index, now) {
                continue;
            }
            let Some(worker) = self.crew.get(index) else { break };
            let mut scheduler = worker.endpoint.scheduler();
            let partition = self.choose_partition(worker, shares, scheduler.shared.last_partition, now);
            let Some(source) = partition.and_then(|partition| self.ready.pop_partition(partition)) else { break };
            scheduler.shared.last_partition = source.partition();
            scheduler.ready.push(source);
            scheduler.shared.slots = self.crew.slots().div_ceil(sources);
            scheduler.shared.free_slots = self.crew.free_slots_beside(worker);
            assigned.push(Arc::clone(&worker.endpoint));
        }
        changed.scheduler().shared.waiting = self.ready.count();
        assigned
    }

    fn wanted(&self, partition: i16) -> &Wanted {
        self.wanted.get(&partition).unwrap_or(&Wanted::Any)
    }

    /// The partition that comes next for a worker. `last` is the one that it had before.
    fn choose_partition(&self, worker: &Member, shares: &CallShares, last: i16, now: Instant) -> Option<i16> {
        let mut suitable =
            self.ready.partitions().filter(|partition| self.crew.suits(worker, *partition, self.wanted(*partition)));
        if let picked @ Some(_) = shares.pick(suitable.clone(), worker.endpoint.tasks().map(Arc::as_ref), now) {
            picked
        } else if self.is_mixed {
            // A partition that other workers keep taking from is always at the back of the queue.
            suitable.min_by_key(|partition| (*partition <= last, *partition))
        } else {
            suitable.next()
        }
    }
}
