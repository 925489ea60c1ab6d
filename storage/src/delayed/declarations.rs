//! What the workers that are attached to this broker say about the schedules of one queue.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use parking_lot::Mutex;

use super::name::{NameDigest, PutName};

/// A schedule in the code of a worker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeclaredSchedule {
    name: NameDigest,
    task: Vec<u8>,
}

impl DeclaredSchedule {
    #[must_use]
    pub fn new(name: &PutName, task: Vec<u8>) -> Self {
        Self { name: name.digest(), task }
    }
}

/// What one worker has said in its registration.
#[derive(Debug)]
pub struct WorkerCode<'a> {
    pub tasks: Vec<&'a [u8]>,
    /// `None` if it does not say.
    pub schedules: Option<&'a [DeclaredSchedule]>,
    /// A mark can lead to a schedule's deletion, so it takes the right to store that schedule.
    pub may_mark: bool,
}

impl WorkerCode<'_> {
    fn facts(&self) -> impl Iterator<Item = Fact> {
        let tasks = self.tasks.iter().map(|task| Fact::Runs { task: task.to_vec(), lists_schedules: self.schedules.is_some() });
        let schedules = self.schedules.into_iter().flatten().cloned();
        tasks.chain(schedules.map(|schedule| Fact::Declares { schedule, may_mark: self.may_mark }))
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fact {
    Runs { task: Vec<u8>, lists_schedules: bool },
    Declares { schedule: DeclaredSchedule, may_mark: bool },
}

/// What the workers say about one stored schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A worker declares it, so it runs and gets a mark.
    Marked,
    /// It runs, because a worker may still want it.
    Wanted,
    /// Every worker that has its task runs without it.
    Dropped,
    NoWorker,
}

/// The methods that change it return whether a verdict may have changed.
#[derive(Debug, Default)]
pub struct Declarations(Mutex<Facts>);

#[derive(Debug, Default)]
struct Facts {
    /// Of how many workers each is true.
    workers: BTreeMap<Fact, usize>,
    may_suspend: bool,
    version: u64,
}

impl Facts {
    const fn note(&mut self, has_changed: bool) -> bool {
        if has_changed {
            self.version += 1;
        }
        has_changed
    }
}

impl Declarations {
    pub fn add(&self, worker: &WorkerCode<'_>) -> bool {
        let mut facts = self.0.lock();
        let before = facts.workers.len();
        for fact in worker.facts() {
            *facts.workers.entry(fact).or_default() += 1;
        }
        let has_changed = facts.workers.len() != before;
        facts.note(has_changed)
    }

    /// Undoes [`add`](Self::add).
    pub fn remove(&self, worker: &WorkerCode<'_>) -> bool {
        let mut facts = self.0.lock();
        let before = facts.workers.len();
        for fact in worker.facts() {
            if let Entry::Occupied(mut workers) = facts.workers.entry(fact) {
                *workers.get_mut() -= 1;
                if *workers.get() == 0 {
                    workers.remove();
                }
            }
        }
        let has_changed = facts.workers.len() != before;
        facts.note(has_changed)
    }

    /// No schedule is marked or suspended unless this allows it.
    pub fn allow_suspension(&self, is_allowed: bool) -> bool {
        let mut facts = self.0.lock();
        let has_changed = std::mem::replace(&mut facts.may_suspend, is_allowed) != is_allowed;
        facts.note(has_changed)
    }

    /// Rises whenever a verdict may have changed. It is 0 before the first worker.
    pub(super) fn version(&self) -> u64 {
        self.0.lock().version
    }

    /// The names of the schedules that are declared, in any partition.
    pub(super) fn names(&self) -> Vec<NameDigest> {
        let name = |fact: &Fact| match fact {
            Fact::Declares { schedule, .. } => Some(schedule.name),
            Fact::Runs { .. } => None,
        };
        self.0.lock().workers.keys().filter_map(name).collect()
    }

    pub(super) fn verdict(&self, name: NameDigest, task: &[u8]) -> Verdict {
        let facts = self.0.lock();
        let holds = |fact: Fact| facts.workers.contains_key(&fact);
        let declares = |may_mark| holds(Fact::Declares { schedule: DeclaredSchedule { name, task: task.to_vec() }, may_mark });
        let runs = |lists_schedules| holds(Fact::Runs { task: task.to_vec(), lists_schedules });
        let verdict = if declares(true) {
            Verdict::Marked
        } else if declares(false) || runs(false) {
            Verdict::Wanted
        } else if runs(true) {
            Verdict::Dropped
        } else {
            return Verdict::NoWorker;
        };
        if facts.may_suspend { verdict } else { Verdict::Wanted }
    }
}
