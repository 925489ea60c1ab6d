//! What the workers are running and what they could run, judged without looking into a broker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hqueue_protocol::generated::TPushFailure;
use tokio::time::Instant;

use super::attempts::Attempts;
use super::policies::Tasks;
use super::run::Run;
use super::sources::{Group, Limits, Ordering, topic};
use super::violation::Violation;
use crate::simulation::clients::worker::DEFERRAL;
use crate::simulation::history::{Label, SharedHistory};
use crate::simulation::slots::{MAX_IDLE, RECOVERY};

/// A checkpoint records a result after about a second, and then has to be written.
const UNRECORDED: Duration = Duration::from_secs(2);
/// The pushes that were sent before a crash have begun after this long.
const IN_FLIGHT: Duration = Duration::from_secs(1);
/// A new owner waits this long for a worker that has gone. It outlasts two failovers in a row.
pub(super) const WORKER_TIMEOUT: Duration = Duration::from_secs(15);

struct Unfinished {
    label: Label,
    /// When its latest attempt ends.
    tried_until: Option<Instant>,
    /// How long it waits after that.
    wait: Duration,
    ready_since: Option<Instant>,
}

struct Slots {
    tasks: Tasks,
    /// 0 once the worker is leaving.
    count: usize,
    free_since: Option<Instant>,
}

pub(super) struct Referee {
    pub(super) limits: Limits,
    /// Differs from `limits` while a change is on its way to the brokers. Either may apply then.
    pub(super) former_limits: Limits,
    /// The first one.
    pub(super) violation: Option<Violation>,
    pub(super) attempts: Attempts,
    /// The paused tasks, each with whether all brokers must know of its pause.
    pub(super) paused_tasks: BTreeMap<&'static str, bool>,
    history: SharedHistory,
    /// Slots may be free until then. The limits apply at all times.
    paused_until: Instant,
    /// When the latest series of pauses began. Results may have waited for a broker since then.
    paused_since: Instant,
    crashed_at: Option<Instant>,
    worker_lost_at: Option<Instant>,
    /// When an unfinished job of each group last began.
    advanced_at: BTreeMap<Group, Instant>,
    workers: Vec<Slots>,
    running: Vec<Run>,
    /// By number, which is the order of the puts.
    unfinished: BTreeMap<u32, Unfinished>,
}

impl Referee {
    pub(super) fn new(limits: Limits, history: SharedHistory) -> Self {
        Self {
            limits,
            former_limits: limits,
            violation: None,
            attempts: Attempts::default(),
            paused_tasks: BTreeMap::new(),
            history,
            paused_until: Instant::now(),
            paused_since: Instant::now(),
            crashed_at: None,
            worker_lost_at: None,
            advanced_at: BTreeMap::new(),
            workers: Vec::new(),
            running: Vec::new(),
            unfinished: BTreeMap::new(),
        }
    }

    /// Returns the worker's number.
    pub(super) fn add_worker(&mut self, slots: u8, tasks: Tasks) -> usize {
        self.workers.push(Slots { tasks, count: slots.into(), free_since: None });
        self.workers.len() - 1
    }

    pub(super) fn close_slots(&mut self, worker: usize) {
        self.workers[worker].count = 0;
    }

    pub(super) fn lose_worker(&mut self, worker: usize) {
        let now = Instant::now();
        self.check_slots();
        for run in self.running.extract_if(.., |run| run.worker == worker) {
            self.attempts.abandon(run);
            if self.attempts.may_be_dead(run.label) {
                self.unfinished.remove(&run.label.number);
            }
        }
        let has_new_owner = now < self.paused_until + UNRECORDED;
        self.allow_pause(if has_new_owner { WORKER_TIMEOUT + RECOVERY } else { RECOVERY });
        self.worker_lost_at = Some(now);
        self.doubt_recent_results();
    }

    pub(super) fn add_job(&mut self, label: Label) {
        self.history.lock().sent.insert(label, Instant::now());
        self.unfinished.insert(label.number, Unfinished { label, tried_until: None, wait: DEFERRAL, ready_since: None });
    }

    pub(super) fn unfinished(&self) -> usize {
        self.unfinished.len()
    }

    fn has_had_last_run(&self, label: Label) -> bool {
        !self.unfinished.contains_key(&label.number) || self.running.iter().any(|run| run.label == label && run.is_last())
    }

    pub(super) fn allow_pause(&mut self, mut time: Duration) {
        let now = Instant::now();
        if self.paused_until + UNRECORDED < now {
            self.paused_since = now;
        }
        if self.worker_lost_at >= Some(self.paused_since) {
            time += WORKER_TIMEOUT;
        }
        self.paused_until = self.paused_until.max(now + time);
    }

    /// Call this after `allow_pause`.
    pub(super) fn note_crash(&mut self) {
        self.crashed_at = Some(Instant::now());
        self.doubt_recent_results();
    }

    fn doubt_recent_results(&mut self) {
        self.attempts.add_gap(self.paused_since - UNRECORDED..Instant::now() + IN_FLIGHT);
    }

    /// Returns how long the run takes, and whether it fails.
    pub(super) fn begin(&mut self, worker: usize, label: Label, last_attempt: Option<bool>) -> (Duration, Option<TPushFailure>) {
        let policy = self.workers[worker].tasks.policy(label).unwrap_or_default();
        let (time, failure) = policy.outcome(label, self.has_had_last_run(label));
        tracing::info!(worker, ?label, ?time, ?failure, last_attempt, "a job begins");
        let began = Instant::now();
        let run = Run { label, worker, policy, last_attempt, began, ends: began + time, failure, may_overtake: false };
        self.running.push(run);
        if let Some(job) = self.unfinished.get_mut(&label.number) {
            job.tried_until = job.tried_until.max(Some(run.ends));
            job.wait = policy.backoff.filter(|_| failure == Some(TPushFailure::FAILED)).unwrap_or(DEFERRAL);
        }
        self.check_slots();
        if let Err(violation) = self.check_task(&run) {
            self.violation.get_or_insert(violation);
        }
        self.attempts.add(run);
        for group in self.limits.ordering.groups(label) {
            self.check_limit(group, label);
            if self.unfinished.contains_key(&label.number) {
                self.advanced_at.insert(group, began);
            }
        }
        (time, failure)
    }

    /// Call this when the queue is drained.
    pub(super) fn check_ends(&mut self, dead_letters: &[Label]) {
        let history = self.history.lock();
        let is_lost = |label: &&Label| !history.consumed.contains_key(label) && !dead_letters.contains(label);
        if let Some(label) = dead_letters.iter().find(|label| !self.attempts.may_be_dead(**label)) {
            self.violation.get_or_insert(Violation::EarlyDeadLetter(*label));
        } else if let Some(label) = history.sent.keys().find(is_lost) {
            self.violation.get_or_insert(Violation::Lost(*label));
        }
    }

    fn check_task(&self, run: &Run) -> Result<(), Violation> {
        let tasks = &self.workers[run.worker].tasks;
        if tasks.policy(run.label).is_none() {
            Err(Violation::UnknownTask(run.label))
        } else if self.paused_tasks.get(topic(run.label)) == Some(&true) {
            Err(Violation::Paused(run.label))
        } else if run.last_attempt.is_some() != tasks.is_listed() {
            Err(Violation::LastAttempt(run.label, run.last_attempt))
        } else {
            self.attempts.check(run)
        }
    }

    /// Only a job that begins can fill a slot or a group, so what is free at two checks was free between them.
    pub(super) fn check_slots(&mut self) {
        let now = Instant::now();
        self.check_cancellations(now);
        for run in self.running.iter().filter(|run| run.decided() <= now && run.is_last()) {
            self.unfinished.remove(&run.label.number);
        }
        self.running.retain(|run| now < run.ends);
        for (worker, slots) in self.workers.iter_mut().enumerate() {
            let busy = self.running.iter().filter(|run| run.worker == worker).count();
            slots.free_since = (busy < slots.count).then(|| slots.free_since.unwrap_or(now));
        }
        self.mark_ready_jobs(now);
        let is_long_ago = |since: Option<Instant>| since.is_some_and(|since| since.max(self.paused_until) + MAX_IDLE <= now);
        let is_free = |worker: &usize| is_long_ago(self.workers[*worker].free_since);
        for job in self.unfinished.values().filter(|job| is_long_ago(job.ready_since)) {
            let takes_job = |slots: &Slots| slots.count > 0 && slots.tasks.policy(job.label).is_some();
            let mut takers = (0..self.workers.len()).filter(|worker| takes_job(&self.workers[*worker]));
            // If the workers have the same tasks, an ordered partition waits for the one that it is assigned to.
            let is_assigned = self.limits.ordering == Ordering::Partition
                && self.workers.iter().all(|slots| slots.count == 0 || takes_job(slots));
            let may_wait = is_assigned && !takers.clone().all(|worker| is_free(&worker));
            if !may_wait && let Some(worker) = takers.find(is_free) {
                self.violation.get_or_insert(Violation::FreeSlot { worker, ready: job.label });
            }
        }
    }

    /// Before its timeout, only a job of an ordered group may be given up: if the group has just become ordered, or if a crash may
    /// have lost the result of the job before it. See "Long jobs" in `docs/job-rules.md`.
    fn check_cancellations(&mut self, now: Instant) {
        for run in &mut self.running {
            let is_near_crash = self.crashed_at.is_some_and(|at| (run.began..run.began + UNRECORDED).contains(&at));
            let mut ordered = self.limits.ordering.groups(run.label).filter(|group| self.limits.of(*group) == 1);
            run.may_overtake |= ordered.any(|group| is_near_crash || self.former_limits.of(group) > 1);
            if run.may_overtake {
                self.attempts.abandon(*run);
            } else if !run.is_cancelled(&self.history) {
                if run.times_out() && run.ends <= now && self.paused_until < run.decided() && self.workers[run.worker].count > 0 {
                    self.violation.get_or_insert(Violation::NotCancelled(run.label));
                }
            } else if !run.times_out() || now < run.decided() {
                self.violation.get_or_insert(Violation::Cancelled(run.label));
            }
        }
    }

    /// The ordered groups that have not advanced since results were lost. Each may have to repeat a job whose task cannot run now.
    fn doubtful_groups(&self) -> impl Iterator<Item = Group> {
        let do_tasks_differ = !self.paused_tasks.is_empty() || self.workers.iter().any(|slots| slots.tasks.is_listed());
        let lost_until = self.crashed_at.max(self.worker_lost_at).filter(|_| do_tasks_differ).map(|at| at + IN_FLIGHT);
        let halted = self.advanced_at.iter().filter(move |(_, at)| Some(**at) < lost_until);
        halted.map(|(group, _)| *group).filter(|group| self.limits.of(*group) == 1)
    }

    fn mark_ready_jobs(&mut self, now: Instant) {
        let is_full = |group: &Group| self.runs_of(*group).count() >= self.limits.of(*group);
        let mut closed: BTreeSet<Group> =
            self.running.iter().flat_map(|run| self.limits.ordering.groups(run.label)).filter(is_full).collect();
        closed.extend(self.doubtful_groups());
        for job in self.unfinished.values_mut() {
            // The wait begins when a broker learns of the result, which may be at the end of a pause.
            let is_due = job.tried_until.is_none_or(|end| end.max(self.paused_until) + job.wait <= now);
            let is_paused = self.paused_tasks.contains_key(topic(job.label));
            let is_ready = is_due && !is_paused && !self.limits.ordering.groups(job.label).any(|group| closed.contains(&group));
            job.ready_since = is_ready.then(|| job.ready_since.unwrap_or(now));
            closed.extend(self.limits.ordering.groups(job.label).filter(|group| self.limits.of(*group) == 1));
        }
    }

    fn check_limit(&mut self, group: Group, label: Label) {
        let limit = self.limits.of(group).max(self.former_limits.of(group));
        let counts = |run: &&Run| Instant::now() < run.decided() && !run.is_cancelled(&self.history);
        let running: Vec<Label> = self.runs_of(group).filter(counts).map(|run| run.label).collect();
        let overtakes = self.unfinished.contains_key(&label.number)
            && self
                .unfinished
                .range(..label.number)
                .any(|(_, job)| self.limits.ordering.groups(job.label).any(|other| other == group));
        if running.len() > limit {
            self.violation.get_or_insert(Violation::OverLimit(group, running));
        } else if limit == 1 && overtakes {
            self.violation.get_or_insert(Violation::OutOfOrder(group, label));
        }
    }

    fn runs_of(&self, group: Group) -> impl Iterator<Item = &Run> {
        self.running.iter().filter(move |run| self.limits.ordering.groups(run.label).any(|other| other == group))
    }
}
