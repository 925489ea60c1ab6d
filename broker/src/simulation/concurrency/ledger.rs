//! What the workers are running and what they could run, judged without looking into a broker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hqueue_protocol::generated::TPushFailure;
use tokio::time::Instant;

use super::sources::{Group, Limits, groups};
use crate::simulation::clients::worker::DEFERRAL;
use crate::simulation::history::{Label, SharedHistory};
use crate::simulation::slots::MAX_IDLE;

/// A checkpoint records a result after about a second, and then has to be written.
const UNRECORDED: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// These jobs ran at once.
    OverLimit(Group, Vec<Label>),
    /// The job began before an earlier one of its ordered group had finished.
    OutOfOrder(Group, Label),
    /// A broker gave up a running job that it should have adopted.
    Cancelled(Label),
    /// The worker had a free slot for `MAX_IDLE`, and the job was ready all that time.
    FreeSlot { worker: usize, ready: Label },
}

struct Run {
    label: Label,
    worker: usize,
    began: Instant,
    ends: Instant,
    /// It succeeds or becomes a dead letter.
    is_last: bool,
    /// It may no longer be next in its order. A broker then cancels it, and it stops counting toward the limits.
    may_overtake: bool,
}

impl Run {
    fn is_cancelled(&self, history: &SharedHistory) -> bool {
        history.lock().cancelled.contains(&(self.label, self.began))
    }
}

struct Unfinished {
    label: Label,
    /// When its latest attempt ends.
    tried_until: Option<Instant>,
    ready_since: Option<Instant>,
}

struct Slots {
    count: usize,
    free_since: Option<Instant>,
}

pub(super) struct Ledger {
    pub(super) limits: Limits,
    /// Differs from `limits` while a change is on its way to the brokers. Either may apply then.
    pub(super) former_limits: Limits,
    /// The first one.
    pub(super) violation: Option<Violation>,
    history: SharedHistory,
    /// Slots may be free until then. The limits apply at all times.
    paused_until: Instant,
    crashed_at: Option<Instant>,
    workers: Vec<Slots>,
    running: Vec<Run>,
    /// By number, which is the order of the puts.
    unfinished: BTreeMap<u32, Unfinished>,
}

impl Ledger {
    pub(super) fn new(limits: Limits, history: SharedHistory) -> Self {
        Self {
            limits,
            former_limits: limits,
            violation: None,
            history,
            paused_until: Instant::now(),
            crashed_at: None,
            workers: Vec::new(),
            running: Vec::new(),
            unfinished: BTreeMap::new(),
        }
    }

    /// Returns the worker's number.
    pub(super) fn add_worker(&mut self, slots: u8) -> usize {
        self.workers.push(Slots { count: slots.into(), free_since: None });
        self.workers.len() - 1
    }

    pub(super) fn add_job(&mut self, label: Label) {
        self.unfinished.insert(label.number, Unfinished { label, tried_until: None, ready_since: None });
    }

    pub(super) fn unfinished(&self) -> usize {
        self.unfinished.len()
    }

    pub(super) fn has_had_last_run(&self, label: Label) -> bool {
        !self.unfinished.contains_key(&label.number) || self.running.iter().any(|run| run.label == label && run.is_last)
    }

    pub(super) fn allow_pause(&mut self, time: Duration) {
        self.paused_until = self.paused_until.max(Instant::now() + time);
    }

    pub(super) fn note_crash(&mut self) {
        self.crashed_at = Some(Instant::now());
    }

    pub(super) fn begin(&mut self, worker: usize, label: Label, time: Duration, failure: Option<TPushFailure>) {
        tracing::info!(worker, ?label, ?time, ?failure, "a job begins");
        let began = Instant::now();
        let ends = began + time;
        let is_last = matches!(failure, None | Some(TPushFailure::REJECTED));
        self.running.push(Run { label, worker, began, ends, is_last, may_overtake: false });
        if let Some(job) = self.unfinished.get_mut(&label.number) {
            job.tried_until = job.tried_until.max(Some(ends));
        }
        self.check_slots();
        for group in groups(label) {
            self.check_limit(group, label);
        }
    }

    /// Only a job that begins can fill a slot or a group, so what is free at two checks was free between them.
    pub(super) fn check_slots(&mut self) {
        let now = Instant::now();
        self.check_cancellations();
        for run in self.running.extract_if(.., |run| run.ends <= now).filter(|run| run.is_last) {
            self.unfinished.remove(&run.label.number);
        }
        for (worker, slots) in self.workers.iter_mut().enumerate() {
            let busy = self.running.iter().filter(|run| run.worker == worker).count();
            slots.free_since = (busy < slots.count).then(|| slots.free_since.unwrap_or(now));
        }
        self.mark_ready_jobs(now);
        let is_long_ago = |since: Option<Instant>| since.is_some_and(|since| since.max(self.paused_until) + MAX_IDLE <= now);
        if let Some(worker) = self.workers.iter().position(|slots| is_long_ago(slots.free_since))
            && let Some(job) = self.unfinished.values().find(|job| is_long_ago(job.ready_since))
        {
            self.violation.get_or_insert(Violation::FreeSlot { worker, ready: job.label });
        }
    }

    /// Only a job of an ordered group may be given up: if the group has just become ordered, or if a crash may have lost the
    /// result of the job before it. See "Long jobs" in `docs/jobs.md`.
    fn check_cancellations(&mut self) {
        for run in &mut self.running {
            let is_near_crash = self.crashed_at.is_some_and(|at| (run.began..run.began + UNRECORDED).contains(&at));
            let mut ordered = groups(run.label).filter(|group| self.limits.of(*group) == 1);
            run.may_overtake |= ordered.any(|group| is_near_crash || self.former_limits.of(group) > 1);
            if run.is_cancelled(&self.history) && !run.may_overtake {
                self.violation.get_or_insert(Violation::Cancelled(run.label));
            }
        }
    }

    fn mark_ready_jobs(&mut self, now: Instant) {
        let is_full = |group: &Group| self.runs_of(*group).count() >= self.limits.of(*group);
        let mut closed: BTreeSet<Group> = self.running.iter().flat_map(|run| groups(run.label)).filter(is_full).collect();
        for job in self.unfinished.values_mut() {
            // The wait begins when a broker learns of the result, which may be at the end of a pause.
            let is_due = job.tried_until.is_none_or(|end| end.max(self.paused_until) + DEFERRAL <= now);
            let is_ready = is_due && !groups(job.label).any(|group| closed.contains(&group));
            job.ready_since = is_ready.then(|| job.ready_since.unwrap_or(now));
            closed.extend(groups(job.label).filter(|group| self.limits.of(*group) == 1));
        }
    }

    fn check_limit(&mut self, group: Group, label: Label) {
        let limit = self.limits.of(group).max(self.former_limits.of(group));
        let running: Vec<Label> =
            self.runs_of(group).filter(|run| !run.is_cancelled(&self.history)).map(|run| run.label).collect();
        let overtakes = self.unfinished.contains_key(&label.number)
            && self.unfinished.range(..label.number).any(|(_, job)| groups(job.label).any(|other| other == group));
        if running.len() > limit {
            self.violation.get_or_insert(Violation::OverLimit(group, running));
        } else if limit == 1 && overtakes {
            self.violation.get_or_insert(Violation::OutOfOrder(group, label));
        }
    }

    fn runs_of(&self, group: Group) -> impl Iterator<Item = &Run> {
        self.running.iter().filter(move |run| groups(run.label).any(|other| other == group))
    }
}
