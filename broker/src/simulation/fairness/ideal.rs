//! The ideal scheduler. It sees every job at once, and has no partitions, batches or network.
//!
//! A free slot goes to the task with the fewest running jobs, and within it to the key with the fewest. A key belongs to the task of
//! its oldest waiting job, and its running jobs count across tasks. Ties take turns. A key that was idle goes first for one turn.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::workload::{Job, Key, Workload};

/// The line gets a turn after this many keys that were idle, so that unique keys cannot starve it.
const MAX_PASSES: usize = 7;

#[derive(Default)]
struct KeyState {
    waiting: VecDeque<usize>,
    running: usize,
}

#[derive(Default)]
struct Task {
    /// The keys that have had no turn since they were idle.
    newcomers: VecDeque<Key>,
    /// The other keys that may start a job.
    line: VecDeque<Key>,
    passes: usize,
    running: usize,
    last_turn: usize,
}

/// Which of a task's keys goes first, if none of them has a running job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyOrder {
    OldestFirst,
    NewestFirst,
}

/// Jobs are named by their index in the workload.
struct Scheduler<'a> {
    workload: &'a Workload,
    tasks: BTreeMap<usize, Task>,
    keys: BTreeMap<Key, KeyState>,
    turns: usize,
    /// The tasks that have had no turn yet are tied. They go in the order of their numbers, except that this one goes last.
    last_in_ties: Option<usize>,
}

impl Task {
    /// The running jobs of the key that is next, and its position if it is in the line.
    fn next_key(&self, keys: &BTreeMap<Key, KeyState>) -> Option<(usize, Option<usize>)> {
        let line = self.line.iter().enumerate().map(|(position, key)| (keys[key].running, Some(position)));
        let first_unserved = line.clone().find(|(running, _)| *running == 0);
        if self.newcomers.is_empty() {
            first_unserved.or_else(|| line.min())
        } else {
            first_unserved.filter(|_| self.passes >= MAX_PASSES).or(Some((0, None)))
        }
    }

    fn take_key(&mut self, position: Option<usize>) -> Key {
        if let Some(position) = position {
            self.passes = 0;
            self.line.remove(position).unwrap()
        } else {
            self.passes += 1;
            self.newcomers.pop_front().unwrap()
        }
    }
}

impl<'a> Scheduler<'a> {
    const fn new(workload: &'a Workload) -> Self {
        Self { workload, tasks: BTreeMap::new(), keys: BTreeMap::new(), turns: 0, last_in_ties: None }
    }

    fn task_of(&mut self, job: usize) -> &mut Task {
        self.tasks.entry(self.workload.task_of(&self.workload.jobs[job])).or_default()
    }

    fn add(&mut self, job: usize) {
        let key = self.workload.jobs[job].key;
        let state = self.keys.entry(key).or_default();
        state.waiting.push_back(job);
        match (state.waiting.len(), state.running) {
            (1, 0) => self.task_of(job).newcomers.push_back(key),
            (1, _) => self.line_up_if_ready(key),
            _ => {}
        }
    }

    fn line_up_if_ready(&mut self, key: Key) {
        let state = &self.keys[&key];
        if let Some(&oldest) = state.waiting.front().filter(|_| state.running < self.workload.limit(key)) {
            self.task_of(oldest).line.push_back(key);
        }
    }

    /// Gives out a free slot.
    fn start_next(&mut self) -> Option<usize> {
        let offers = self.tasks.iter_mut().filter_map(|(number, task)| Some((task.next_key(&self.keys)?, *number, task)));
        let ((_, position), _, task) = offers.min_by_key(|((of_key, _), number, task)| {
            (task.running.max(*of_key), task.last_turn, self.last_in_ties == Some(*number))
        })?;
        self.turns += 1;
        task.last_turn = self.turns;
        task.running += 1;
        let key = task.take_key(position);
        let state = self.keys.get_mut(&key).unwrap();
        state.running += 1;
        let job = state.waiting.pop_front();
        self.line_up_if_ready(key);
        job
    }

    fn finish(&mut self, job: usize) {
        self.task_of(job).running -= 1;
        let key = self.workload.jobs[job].key;
        let state = self.keys.get_mut(&key).unwrap();
        let was_at_limit = state.running == self.workload.limit(key);
        state.running -= 1;
        if was_at_limit {
            self.line_up_if_ready(key);
        }
    }
}

/// When each job starts if it takes the time that `length` gives. `None` stands for a time after the end of the run.
pub(super) fn starts(
    workload: &Workload,
    length: impl Fn(&Job) -> Duration,
    last_in_ties: Option<usize>,
) -> Vec<Option<Duration>> {
    let mut scheduler = Scheduler { last_in_ties, ..Scheduler::new(workload) };
    let mut starts = vec![None; workload.jobs.len()];
    let mut arrivals = workload.jobs.iter().map(|job| job.arrival).zip(0..).peekable();
    let mut ends = BTreeSet::new();
    while let Some(&(now, job)) = arrivals.peek().into_iter().chain(ends.first()).min()
        && now < workload.end
    {
        if ends.remove(&(now, job)) {
            scheduler.finish(job);
        }
        while let Some((_, job)) = arrivals.next_if(|(arrival, _)| *arrival == now) {
            scheduler.add(job);
        }
        while ends.len() < workload.slots()
            && let Some(job) = scheduler.start_next()
        {
            starts[job] = Some(now);
            ends.insert((now + length(&workload.jobs[job]), job));
        }
    }
    starts
}

/// Those of the `waiting` jobs that get a slot if all slots are free.
pub(super) fn allot(workload: &Workload, waiting: impl Fn(&Job) -> bool, order: KeyOrder) -> Vec<usize> {
    let mut scheduler = Scheduler::new(workload);
    for (index, _) in workload.jobs.iter().enumerate().filter(|(_, job)| waiting(job)) {
        scheduler.add(index);
    }
    if order == KeyOrder::NewestFirst {
        for task in scheduler.tasks.values_mut() {
            task.newcomers.make_contiguous().reverse();
        }
    }
    (0..workload.slots()).map_while(|_| scheduler.start_next()).collect()
}

/// Within how many of its task's turns the newcomer in this place is served. The first place is 1.
pub(super) const fn turns_of_newcomer(place: usize) -> usize {
    place + place.div_ceil(MAX_PASSES)
}

/// How many turns a round of a line with this many keys takes, if it meets this many newcomers.
pub(super) fn turns_in_line(keys: usize, newcomers: usize) -> usize {
    keys + newcomers.min(keys * MAX_PASSES)
}
