//! Decides which jobs go next, and in which calls.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::backlog::Backlog;
use super::requests::patience_before_repeat;
use crate::partition_of_key;
use crate::put::{Job, PutArgs, owner_of};

/// A healthy partition answers sooner, even under load.
pub(super) const SLOW_AFTER: Duration = Duration::from_millis(500);
/// About as long as a failover takes.
const AVOID_FOR: Duration = Duration::from_secs(5);
/// Twice a chunk of a bulk enqueue. A larger call saves nothing.
const CALL_JOBS: usize = 2000;
const CALL_BYTES: usize = 2 << 20;
/// Fewer jobs without a key wait for the previous batch, so that more of them share the cost of a call.
const FEW_JOBS: usize = 100;
/// Enough for single requests to share a sync. A frozen owner must leave room on the connection for the others.
const CALLS_PER_OWNER: usize = 64;

/// A key, and whether its job is delayed. Jobs for which both are equal are stored in order.
pub(super) type OrderKey = (Bytes, bool);

pub(super) fn order_key(job: &Job) -> Option<OrderKey> {
    Some((job.key.clone()?, job.options.as_ref().is_some_and(|options| options.is_delayed())))
}

/// What lets the broker recognize a repeat: a sequence number, an idempotency key or a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Way {
    Numbered,
    Tagged,
    /// A job that cannot be repeated has to wait for its reply on a silent connection. The others should not wait with it.
    Named {
        is_repeatable: bool,
    },
}

impl Way {
    pub(super) fn of(job: &Job, now: Instant) -> Self {
        match &job.options {
            None => Self::Numbered,
            Some(options) if options.naming.is_none() => Self::Tagged,
            Some(_) => Self::Named { is_repeatable: patience_before_repeat(job, now).is_some() },
        }
    }
}

/// A batch for one partition, or requests for the partitions of one owner.
pub(super) struct Call {
    id: u64,
    pub(super) way: Way,
    /// For requests, the owner's first partition.
    pub(super) partition: i16,
    pub(super) began: Instant,
    pub(super) jobs: Vec<Job>,
    bytes: usize,
    /// A key and name is in a call only once, so that a repeat cannot undo a later job.
    names: HashSet<(Option<Bytes>, String)>,
}

#[derive(Default)]
pub(super) struct Calls {
    last_id: u64,
    /// The calls that have not ended, by way, partition and id.
    running: BTreeMap<(Way, i16, u64), Instant>,
    /// The call that has the jobs of each key. Two calls could overtake each other.
    keys: HashMap<OrderKey, u64>,
    last_pick: Option<i16>,
}

impl Calls {
    /// Takes the jobs that can be sent now.
    pub(super) fn plan(&mut self, backlog: &mut Backlog, owners: &[String]) -> Vec<Call> {
        let now = Instant::now();
        backlog.failed_at.retain(|_, at| now - *at < AVOID_FOR);
        let slow = self.running.iter().filter(|(_, began)| now - **began >= SLOW_AFTER).map(|((_, partition, _), _)| *partition);
        let avoided: HashSet<i16> = slow.chain(backlog.failed_at.keys().copied()).collect();
        let count = u16::try_from(owners.len()).unwrap_or(u16::MAX);
        let is_worth_waiting =
            |last: &i16| *last < count.cast_signed() && avoided.is_empty() && !self.has_room(Way::Numbered, *last);
        let mut picked = self.last_pick.filter(|last| backlog.due_count() < FEW_JOBS && is_worth_waiting(last));
        let mut planned = Vec::new();
        backlog.offer(now, |mut job| {
            let partition = match (&job.key, job.tries.partition) {
                (Some(key), _) => partition_of_key(key, count),
                (None, Some(partition)) if job.tries.repeatable_until.is_some() => partition,
                (None, _) => *picked.get_or_insert_with(|| self.pick(owners, &avoided)),
            };
            job.tries.partition = Some(partition);
            let shares_call = |other: &i16| owner_of(owners, *other) == owner_of(owners, partition);
            let partition = job.options.as_ref().and_then(|_| (0..partition).find(shares_call)).unwrap_or(partition);
            self.add(&mut planned, job, partition, now)
        });
        planned
    }

    /// Returns the job if it has to wait.
    fn add(&mut self, planned: &mut Vec<Call>, job: Job, partition: i16, now: Instant) -> Option<Job> {
        let way = Way::of(&job, now);
        let key = order_key(&job);
        let bytes = PutArgs::message_len(&job.message) + job.options.as_deref().map_or(0, PutArgs::extra_for);
        let open = planned.iter_mut().rfind(|call| call.partition == partition && call.way == way);
        let open = open.filter(|call| call.jobs.len() < CALL_JOBS && call.bytes + bytes <= CALL_BYTES);
        let name = job.options.as_ref().and_then(|options| Some((job.key.clone(), options.naming.as_ref()?.name.clone())));
        let open = open.filter(|call| name.as_ref().is_none_or(|name| !call.names.contains(name)));
        let id = open.as_ref().map_or(self.last_id + 1, |call| call.id);
        let earlier = key.as_ref().and_then(|key| self.keys.get(key)).copied();
        if earlier.is_some_and(|earlier| earlier != id) || (open.is_none() && !self.has_room(way, partition)) {
            return Some(job);
        }
        if !job.ticket.begin_try(now) {
            return None;
        }
        self.keys.extend(key.filter(|_| earlier.is_none()).map(|key| (key, id)));
        if let Some(call) = open {
            call.bytes += bytes;
            call.names.extend(name);
            call.jobs.push(job);
        } else {
            self.last_id = id;
            self.running.insert((way, partition, id), now);
            planned.push(Call { id, way, partition, began: now, jobs: vec![job], bytes, names: HashSet::from_iter(name) });
        }
        None
    }

    /// A partition has one batch at a time, so that the jobs behind it are not tied to it.
    fn has_room(&self, way: Way, partition: i16) -> bool {
        let limit = if way == Way::Numbered { 1 } else { CALLS_PER_OWNER };
        self.running.range((way, partition, 0)..(way, partition, u64::MAX)).count() < limit
    }

    /// Takes the partitions in turn. It prefers one whose owner has no avoided partition, and then one that is not avoided itself.
    fn pick(&mut self, owners: &[String], avoided: &HashSet<i16>) -> i16 {
        let count = i16::try_from(owners.len()).unwrap_or(i16::MAX).max(1);
        // Processes that enqueue only one job must not all choose the same partition.
        let first = self.last_pick.map_or_else(|| fastrand::i16(0..count), |last| (last + 1) % count);
        let in_turn = (first..count).chain(0..first);
        let faults = |partition: &i16| {
            let owner = owner_of(owners, *partition);
            let has_bad_owner = avoided.iter().any(|other| owner_of(owners, *other) == owner);
            [owner.is_empty(), avoided.contains(partition), has_bad_owner, !self.has_room(Way::Numbered, *partition)]
        };
        let chosen = in_turn.clone().find(|partition| !faults(partition).contains(&true)).or_else(|| in_turn.min_by_key(faults));
        *self.last_pick.insert(chosen.unwrap_or_default())
    }

    pub(super) fn are_running(&self) -> bool {
        !self.running.is_empty()
    }

    pub(super) fn end(&mut self, call: &Call) {
        self.running.remove(&(call.way, call.partition, call.id));
        self.keys.retain(|_, id| *id != call.id);
    }

    /// A batch ends when the sender has returned all its parts.
    pub(super) fn end_batches(&mut self, is_idle: impl Fn(i16) -> bool) {
        self.running.retain(|(way, partition, call), _| {
            let has_ended = *way == Way::Numbered && is_idle(*partition);
            if has_ended {
                self.keys.retain(|_, id| id != call);
            }
            !has_ended
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::put::Waiter;
    use crate::tasks::Task;
    use crate::tasks::put::JobPut;

    #[test]
    fn an_overdue_call_turns_jobs_away_from_all_partitions_of_its_owner() {
        let owners = ["frozen", "frozen", "healthy"].map(str::to_owned);
        let running = [((Way::Numbered, 0, 0), Instant::now() - SLOW_AFTER)].into();
        let mut calls = Calls { running, last_pick: Some(0), ..Calls::default() };
        let waiter = Waiter::new(1, Duration::MAX);
        let (inbox, arrivals) = tokio::sync::mpsc::unbounded_channel();
        inbox.send(vec![JobPut::of(&Task::new("t").job(&())).unwrap().to_job(waiter.ticket(0))]).unwrap();
        assert_eq!(calls.plan(&mut Backlog::new(arrivals), &owners)[0].partition, 2);
    }
}
