//! The health and the load of the workers that share a queue, as last seen.
//!
//! Each job looks for a free worker several times. Asking every worker's scheduler would cost more than the job's delivery, so a worker
//! is asked only when it has changed, and before it gets a source.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::Wanted;
use tokio::time::Instant;

use super::routes::{Routes, accepts, differ_in_tasks};
use super::server::Endpoint;
use crate::subscription::health::State;
use crate::subscription::transport::Takes;

/// Backoffs and memory limits change without an event. They are noticed this late at most, which is as often as a slow call is checked.
const MAX_AGE: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub struct Crew {
    members: Vec<Member>,
    /// One worker for each combination of partitions and tasks.
    kinds: Vec<(Arc<Endpoint>, Takes)>,
    /// When all members were last asked.
    seen_at: Option<Instant>,
    /// Workers that are equally busy take turns, starting with this one.
    next: usize,
}

#[derive(Debug)]
pub struct Member {
    pub endpoint: Arc<Endpoint>,
    kind: usize,
    load: Load,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Load {
    state: State,
    busy: u32,
    slots: u32,
}

impl Crew {
    pub fn set_workers(&mut self, routes: &Routes) {
        *self = Self { next: self.next, ..Self::default() };
        let now = Instant::now();
        for (endpoint, takes) in routes.workers() {
            let kind = self.kinds.iter().position(|(other, its)| its == takes && !differ_in_tasks(endpoint, other));
            let kind = kind.unwrap_or_else(|| {
                self.kinds.push((Arc::clone(endpoint), takes.clone()));
                self.kinds.len() - 1
            });
            self.members.push(Member { endpoint: Arc::clone(endpoint), kind, load: Load::of(endpoint, now) });
        }
        #[cfg(test)]
        if super::sharing::IGNORES_WORKERS.get().is_some() {
            self.members.truncate(1);
        }
    }

    /// Makes the next [`refresh`](Self::refresh) ask every worker.
    pub const fn outdate(&mut self) {
        self.seen_at = None;
    }

    pub fn refresh(&mut self, changed: &Endpoint, now: Instant) {
        if self.seen_at.is_none_or(|at| now >= at + MAX_AGE) {
            self.seen_at = Some(now);
            for member in &mut self.members {
                member.load = Load::of(&member.endpoint, now);
            }
        } else if let Some(member) = self.members.iter_mut().find(|member| std::ptr::eq(&raw const *member.endpoint, changed)) {
            member.load = Load::of(changed, now);
        }
    }

    pub fn has_free_slot(&self) -> bool {
        self.members.iter().any(|member| member.load.free() > 0)
    }

    pub fn slots(&self) -> u32 {
        self.members.iter().map(|member| member.load.slots).sum()
    }

    pub fn get(&self, index: usize) -> Option<&Member> {
        self.members.get(index)
    }

    pub fn suits(&self, member: &Member, partition: i16, wanted: &Wanted) -> bool {
        self.kinds.get(member.kind).is_some_and(|(endpoint, takes)| accepts(takes, partition) && endpoint.is_among(wanted))
    }

    /// The healthiest and least busy worker with a free slot for this partition. One that is down is chosen only if all are.
    pub fn choose(&self, partition: i16, wanted: &Wanted) -> Option<usize> {
        let mut best = None;
        for (index, member) in self.members.iter().enumerate().filter(|(_, member)| member.load.free() > 0) {
            let order = (member.load.state.max(State::Probing), member.load.busy, index < self.next, index);
            if best.is_none_or(|best| order < best) && self.suits(member, partition, wanted) {
                best = Some(order);
            }
        }
        let (state, .., index) = best?;
        let is_up = |member: &Member| member.load.state <= State::Suspect && self.suits(member, partition, wanted);
        (state <= State::Suspect || !self.members.iter().any(is_up)).then_some(index)
    }

    /// Gives a worker's slot away. Returns false if the worker has changed since it was chosen.
    pub fn take_slot(&mut self, index: usize, now: Instant) -> bool {
        let Some(member) = self.members.get_mut(index) else { return false };
        let seen = std::mem::replace(&mut member.load, Load::of(&member.endpoint, now));
        if member.load.free() == 0 || member.load.state > seen.state {
            return false;
        }
        member.load.busy += 1;
        self.next = index + 1;
        true
    }

    /// The free slots of the other workers that could take the same calls as this one.
    pub fn free_slots_beside(&self, own: &Member) -> u32 {
        let is_alike =
            |other: &&Member| other.kind == own.kind && other.load.state <= State::Suspect && !std::ptr::eq(*other, own);
        self.members.iter().filter(is_alike).map(|other| other.load.free()).sum()
    }
}

impl Load {
    fn of(endpoint: &Endpoint, now: Instant) -> Self {
        let scheduler = endpoint.scheduler();
        let (busy, slots) = scheduler.load(now);
        Self { state: scheduler.state(now), busy, slots }
    }

    const fn free(self) -> u32 {
        self.slots.saturating_sub(self.busy)
    }
}
