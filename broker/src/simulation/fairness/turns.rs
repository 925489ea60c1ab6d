//! Counts the turns for which a key without a running job waits within its task.
//!
//! Each wait is judged among the keys that really waited with it. Two whole schedules cannot be compared key by key, because a key
//! that misses a free slot by a millisecond stays a round behind for good.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::ideal::{turns_in_line, turns_of_newcomer};
use super::workload::{Job, Key, REACTION, TURN, Workload};

/// The partitions store their parts of a burst within this time, so waits that begin this close together have no order.
const PUT_TIME: Duration = Duration::from_millis(200);
/// With only one task, a partition reads no further than this many unique keys. Any later job queues behind them, as the manual says.
const READ_AHEAD: usize = 2000;

/// A period in which a key has a waiting job and no running one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Wait {
    from: Duration,
    to: Duration,
    task: usize,
    partition: i16,
    was_idle: bool,
    /// The broker treats a key's only waiting job like a newcomer's, even if the key has just had a turn.
    is_only_job: bool,
}

/// All waits of a finished run, each with the keys that had it. The unserved keys of a burst have the same one.
pub(super) type Waits = BTreeMap<Wait, Vec<Key>>;

pub(super) fn waits(run: &Workload, partition_of: impl Fn(Key) -> i16) -> Waits {
    let mut by_key = BTreeMap::<Key, Vec<&Job>>::new();
    for job in &run.jobs {
        by_key.entry(job.key).or_default().push(job);
    }
    let mut waits = Waits::new();
    for (key, mut jobs) in by_key {
        jobs.sort_by_key(|job| job.start.unwrap_or(run.end));
        let partition = partition_of(key);
        let mut busy_until = Duration::ZERO;
        for (index, job) in jobs.iter().enumerate() {
            let from = job.arrival.max(busy_until);
            let to = job.start.unwrap_or(run.end);
            let was_idle = job.arrival >= busy_until;
            let is_only_job = jobs.get(index + 1).is_none_or(|next| next.arrival > from);
            if from < to {
                waits.entry(Wait { from, to, task: run.task_of(job), partition, was_idle, is_only_job }).or_default().push(key);
            }
            busy_until = busy_until.max(to + job.length);
        }
    }
    waits
}

impl Wait {
    /// The turns that its task gave to other keys after the time to notice it. A quick job is only a part of a turn.
    pub(super) fn actual_turns(&self, run: &Workload) -> usize {
        let noticed = self.from + REACTION..self.to;
        if noticed.is_empty() {
            return 0;
        }
        let started = run.jobs.iter().filter(|job| job.start.is_some_and(|start| noticed.contains(&start)));
        let time: Duration = started.filter(|job| run.task_of(job) == self.task).map(|job| job.length.min(TURN)).sum();
        time.div_duration_f64(TURN) as usize
    }

    /// Partitions take turns however many keys they have, so each of them counts as at least as crowded as the key's own.
    pub(super) fn ideal_turns(&self, run: &Workload, all: &Waits) -> usize {
        let rivals = all.iter().filter(|(other, _)| other.task == self.task && other.from < self.to && self.from < other.to);
        let neighbours = rivals.clone().filter(|(other, _)| other.partition == self.partition);
        let has_one_task = run.jobs.iter().all(|job| run.task_of(job) == self.task);
        self.turns_among(rivals, false).max(self.turns_among(neighbours, has_one_task) * usize::from(run.partitions))
    }

    const fn is_newcomer(&self) -> bool {
        self.was_idle || self.is_only_job
    }

    /// `rivals` includes this wait.
    fn turns_among<'a>(&self, rivals: impl Iterator<Item = (&'a Self, &'a Vec<Key>)>, may_be_unread: bool) -> usize {
        let mut line = BTreeSet::<Key>::new();
        let mut newcomers = 0;
        let mut earlier_newcomers = 0;
        for (rival, keys) in rivals {
            if !rival.was_idle {
                line.extend(keys);
            }
            if rival.is_newcomer() {
                newcomers += keys.len();
                earlier_newcomers += if rival.from <= self.from + PUT_TIME { keys.len() } else { 0 };
            }
        }
        let is_unread = may_be_unread && earlier_newcomers >= READ_AHEAD;
        let as_newcomer = if self.is_newcomer() || is_unread { turns_of_newcomer(earlier_newcomers) } else { 0 };
        let in_line = if self.was_idle { 0 } else { turns_in_line(line.len(), newcomers) };
        as_newcomer.max(in_line)
    }
}
