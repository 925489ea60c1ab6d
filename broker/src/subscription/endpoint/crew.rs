//! The health and the load of the workers that share a queue, as last seen.
//!
//! Each job looks for a free worker several times. Asking every worker's scheduler would cost more than the job's delivery, so a worker
//! is asked only when it has changed, and before it gets a source. The answers are kept in order and added up, so that no
//! question takes a walk over the workers.

use std::collections::{BTreeMap, BTreeSet};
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
    /// The index of each member, by the address of its endpoint in memory.
    indexes: BTreeMap<usize, usize>,
    kinds: Vec<Kind>,
    /// The slots of all members, and those of them that are free.
    slots: u32,
    free_slots: u32,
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

/// The workers with one combination of partitions and tasks.
#[derive(Debug)]
struct Kind {
    example: Arc<Endpoint>,
    takes: Takes,
    tally: Tally,
}

/// The loads of some members.
#[derive(Debug, Default)]
struct Tally {
    /// Those with a free slot, the best first.
    free: BTreeSet<Rank>,
    /// How many are not down, and their free slots.
    up: u32,
    free_slots_up: u32,
}

/// A member's state, its calls and its index.
type Rank = (State, u32, usize);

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
            #[cfg(test)]
            if super::sharing::IGNORES_WORKERS.get().is_some() && !self.members.is_empty() {
                break;
            }
            let kind = self.kinds.iter().position(|kind| kind.takes == *takes && !differ_in_tasks(endpoint, &kind.example));
            let kind = kind.unwrap_or_else(|| {
                self.kinds.push(Kind { example: Arc::clone(endpoint), takes: takes.clone(), tally: Tally::default() });
                self.kinds.len() - 1
            });
            let index = self.members.len();
            self.indexes.insert(Arc::as_ptr(endpoint).addr(), index);
            self.members.push(Member { endpoint: Arc::clone(endpoint), kind, load: Load::NONE });
            self.set_load(index, Load::of(endpoint, now));
        }
    }

    /// Makes the next [`refresh`](Self::refresh) ask every worker.
    pub const fn outdate(&mut self) {
        self.seen_at = None;
    }

    pub fn refresh(&mut self, changed: &Endpoint, now: Instant) {
        if self.seen_at.is_none_or(|at| now >= at + MAX_AGE) {
            self.seen_at = Some(now);
            let mut index = 0;
            while let Some(member) = self.members.get(index) {
                self.set_load(index, Load::of(&member.endpoint, now));
                index += 1;
            }
        } else if let Some(&index) = self.indexes.get(&std::ptr::from_ref(changed).addr()) {
            self.set_load(index, Load::of(changed, now));
        }
    }

    fn set_load(&mut self, index: usize, load: Load) {
        let Some(member) = self.members.get_mut(index).filter(|member| member.load != load) else { return };
        let former = std::mem::replace(&mut member.load, load);
        self.slots = self.slots - former.slots + load.slots;
        self.free_slots = self.free_slots - former.free() + load.free();
        if let Some(kind) = self.kinds.get_mut(member.kind) {
            kind.tally.replace(index, former, load);
        }
    }

    pub const fn has_free_slot(&self) -> bool {
        self.free_slots > 0
    }

    pub const fn slots(&self) -> u32 {
        self.slots
    }

    pub fn get(&self, index: usize) -> Option<&Member> {
        self.members.get(index)
    }

    pub fn suits(&self, member: &Member, partition: i16, wanted: &Wanted) -> bool {
        self.kinds.get(member.kind).is_some_and(|kind| kind.suits(partition, wanted))
    }

    /// The healthiest and least busy worker with a free slot for this partition. One that is down is chosen only if all are.
    pub fn choose(&self, partition: i16, wanted: &Wanted) -> Option<usize> {
        let free = self.kinds.iter().filter(|kind| !kind.tally.free.is_empty() && kind.suits(partition, wanted));
        let best = free.filter_map(|kind| kind.tally.best(self.next));
        let (state, _, index) = best.min_by_key(|&(state, busy, index)| (state, busy, index < self.next, index))?;
        let is_up = |kind: &Kind| kind.tally.up > 0 && kind.suits(partition, wanted);
        (state <= State::Suspect || !self.kinds.iter().any(is_up)).then_some(index)
    }

    /// Gives a worker's slot away. Returns false if the worker has changed since it was chosen.
    pub fn take_slot(&mut self, index: usize, now: Instant) -> bool {
        let Some(member) = self.members.get(index) else { return false };
        let mut load = Load::of(&member.endpoint, now);
        let is_taken = load.free() > 0 && load.state <= member.load.state;
        if is_taken {
            load.busy += 1;
            self.next = index + 1;
        }
        self.set_load(index, load);
        is_taken
    }

    /// The free slots of the other workers that could take the same calls as this one.
    pub fn free_slots_beside(&self, own: &Member) -> u32 {
        self.kinds.get(own.kind).map_or(0, |kind| kind.tally.free_slots_up - own.load.free_if_up())
    }
}

impl Kind {
    fn suits(&self, partition: i16, wanted: &Wanted) -> bool {
        accepts(&self.takes, partition) && self.example.is_among(wanted)
    }
}

impl Tally {
    fn replace(&mut self, index: usize, former: Load, load: Load) {
        if former.free() > 0 {
            self.free.remove(&former.rank(index));
        }
        if load.free() > 0 {
            self.free.insert(load.rank(index));
        }
        self.up = self.up - u32::from(former.is_up()) + u32::from(load.is_up());
        self.free_slots_up = self.free_slots_up - former.free_if_up() + load.free_if_up();
    }

    /// Of the members that are equally good, the first from index `next` on, or else the very first.
    fn best(&self, next: usize) -> Option<Rank> {
        let first @ (state, busy, _) = *self.free.first()?;
        Some(self.free.range((state, busy, next)..=(state, busy, usize::MAX)).next().copied().unwrap_or(first))
    }
}

impl Load {
    /// It counts in no sum.
    const NONE: Self = Self { state: State::Down, busy: 0, slots: 0 };

    fn of(endpoint: &Endpoint, now: Instant) -> Self {
        let scheduler = endpoint.scheduler();
        let (busy, slots) = scheduler.load(now);
        Self { state: scheduler.state(now), busy, slots }
    }

    const fn free(self) -> u32 {
        self.slots.saturating_sub(self.busy)
    }

    fn is_up(self) -> bool {
        self.state <= State::Suspect
    }

    fn free_if_up(self) -> u32 {
        if self.is_up() { self.free() } else { 0 }
    }

    fn rank(self, index: usize) -> Rank {
        (self.state.max(State::Probing), self.busy, index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tally_answers_as_a_walk_over_its_members_would() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut loads = [Load::NONE; 12];
        let mut tally = Tally::default();
        for _ in 0..5000 {
            let index = random.usize(..loads.len());
            let state = random.choice([State::Healthy, State::Probing, State::Suspect, State::Down]).unwrap();
            let load = Load { state, busy: random.u32(..3), slots: random.u32(..4) };
            tally.replace(index, std::mem::replace(&mut loads[index], load), load);

            let next = random.usize(..=loads.len());
            let free = (0..loads.len()).filter(|index| loads[*index].free() > 0);
            let best = free.min_by_key(|&i| (loads[i].state.max(State::Probing), loads[i].busy, i < next, i));
            assert_eq!(tally.best(next).map(|(.., index)| index), best);
            let up: Vec<_> = loads.iter().filter(|load| load.state != State::Down).collect();
            assert_eq!((tally.up as usize, tally.free_slots_up), (up.len(), up.iter().map(|load| load.free()).sum()));
        }
    }
}
