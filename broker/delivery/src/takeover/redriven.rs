//! The dead letters that workers are running.
//!
//! Such a job has no epoch, so its name does not tell whether it is older than a replay. The checkpoint therefore lists it. Unlike a job
//! in `listing`, it holds nothing back while its worker is absent, because its letter stays until it succeeds.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_metadata::Progress;
use hqueue_protocol::id::MessageId;

use crate::call::CallId;

/// With a worker for each, these take 20 KB of the checkpoint. Leaving one out can only keep its letter.
const MAX_LISTED: usize = 500;

/// A worker and its message.
type Run = (u64, MessageId);

#[derive(Debug)]
pub(super) struct Redriven {
    running: BTreeMap<CallId, Run>,
    /// Their calls have ended, and their workers report to whoever owns the partition next.
    released: BTreeSet<Run>,
    /// The former owner has listed these.
    inherited: BTreeSet<Run>,
    /// Their workers may not have been heard yet, so the next owner has to know them too.
    is_passed_on: bool,
}

impl Redriven {
    pub(super) fn new(progress: &Progress) -> Self {
        let inherited = progress.redriven.iter().flat_map(|(worker, ids)| ids.iter().map(|id| (*worker, *id))).collect();
        Self { running: BTreeMap::new(), released: BTreeSet::new(), inherited, is_passed_on: true }
    }

    /// Notes who runs the letter of this call, or that nobody does. Returns whether the list has changed.
    pub(super) fn set(&mut self, call: CallId, run: Option<Run>) -> bool {
        let former = match run {
            Some(run) => self.running.insert(call, run),
            None => self.running.remove(&call),
        };
        former != run
    }

    pub(super) fn release(&mut self, call: CallId) {
        self.released.extend(self.running.get(&call));
    }

    pub(super) fn has_released(&self) -> bool {
        !self.released.is_empty()
    }

    /// Their workers have had their time to report.
    pub(super) fn forget_released(&mut self) {
        self.released.clear();
        self.stop_passing_on();
    }

    pub(super) const fn stop_passing_on(&mut self) {
        self.is_passed_on = false;
    }

    /// A replay begins, and the runs without a call may have ended before it.
    pub(super) fn forget_earlier(&mut self) {
        self.released.clear();
        self.inherited.clear();
    }

    pub(super) fn contains(&self, run: Run) -> bool {
        self.released.contains(&run) || self.inherited.contains(&run)
    }

    pub(super) fn has_message(&self, id: MessageId) -> bool {
        self.released.iter().chain(&self.inherited).any(|(_, message)| *message == id)
    }

    pub(super) fn describe(&self, progress: &mut Progress) {
        let inherited = self.inherited.iter().filter(|_| self.is_passed_on);
        let runs: BTreeSet<&Run> = self.running.values().chain(&self.released).chain(inherited).collect();
        for (worker, id) in runs.into_iter().take(MAX_LISTED) {
            progress.redriven.entry(*worker).or_default().push(*id);
        }
    }
}
