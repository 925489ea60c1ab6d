//! The problems of single tasks.

use std::time::Duration;

use hqueue_protocol::duration;
use hqueue_protocol::generated::{TProblem, TSubscriptionStatus, TTaskStatus};
use hqueue_protocol::text::escaped;

use super::findings::{Findings, TaskFindings};
use super::sentence::with_error;
use super::subscriber::LISTED_TASKS;
use super::{Kind, Severity};

/// `waiting` has a problem for each task with jobs that wait after a failure. It counts only where the figures say nothing, as after a
/// restart or during a long backoff.
pub(super) fn problems(status: &TSubscriptionStatus, findings: &Findings, mut waiting: Vec<TProblem>) -> Vec<TProblem> {
    let has_retries = matches!(status.state.as_deref(), Some("retrying" | "failing" | "blocked"));
    if !has_retries {
        waiting.clear();
    }
    let mut failing = Vec::new();
    let mut hung = Vec::new();
    let mut skipping = Vec::new();
    for status in status.tasks.iter().flatten() {
        let Some((topic, found)) = status.topic.as_ref().and_then(|topic| findings.tasks.get_key_value(topic)) else { continue };
        let task = Task { topic, status, found };
        let stored = waiting.extract_if(.., |problem| problem.topic == status.topic).next();
        failing.extend(task.failing(has_retries, findings.acknowledges_failures, stored));
        hung.extend(task.hung());
        skipping.extend(task.skipping());
    }
    if hung.is_empty() {
        hung.extend(hung_together(status, findings));
    }
    failing.extend(waiting);
    failing.sort_by_key(Severity::of);
    [failing, hung, skipping].into_iter().flat_map(|problems| problems.into_iter().take(LISTED_TASKS)).collect()
}

/// A dependency that stops answering holds up many tasks, of which none need have half of the slots.
///
/// No single task is clearly at fault, so it is a notice with a kind of its own.
fn hung_together(status: &TSubscriptionStatus, findings: &Findings) -> Option<TProblem> {
    let has_ready = status.workload.as_ref().is_some_and(|jobs| jobs.ready > Some(0));
    let has_full_worker = status.workers.iter().flatten().any(|worker| worker.full_ms.is_some());
    let tasks = || findings.tasks.values().filter(|task| task.trend.overdue > 0 && !task.has_timeout);
    let slots = tasks().map(|task| task.slots).max().filter(|slots| *slots > 0)?;
    let overdue = tasks().map(|task| task.trend.overdue).sum::<u64>().min(slots);
    if !(has_ready && has_full_worker) || tasks().count() < 2 || overdue < slots.div_ceil(2) {
        return None;
    }
    let summary = format!("several tasks seem to hang in {overdue} of {slots} slots: their jobs take far longer than before");
    let advice = "; `jobs` lists them, so look for a dependency that they share";
    Some(TProblem { detail: Some(advice.to_owned()), ..Kind::TasksSlow.problem(summary) })
}

struct Task<'a> {
    topic: &'a [u8],
    status: &'a TTaskStatus,
    found: &'a TaskFindings,
}

impl Task<'_> {
    fn problem(&self, kind: Kind, predicate: &str) -> TProblem {
        TProblem { topic: Some(self.topic.to_vec()), ..kind.problem(format!("task {} {predicate}", escaped(self.topic))) }
    }

    fn with_last_error(&self, predicate: &str) -> TProblem {
        let problem = TProblem {
            partition: self.status.last_error_partition,
            message_i_d: self.status.last_error_i_d.clone(),
            ..self.problem(Kind::TaskFailing, predicate)
        };
        with_error(problem, self.status.last_error.as_deref(), self.status.last_error_time.clone())
    }

    fn failing(&self, has_retries: bool, acknowledges_failures: bool, stored: Option<TProblem>) -> Option<TProblem> {
        let outcomes = self.found.trend.outcomes();
        let by_share = outcomes
            .is_failing()
            .then(|| self.with_last_error(&format!("has failed in {}% of its recent attempts", outcomes.failed_percent())));
        let unfinished =
            self.status.workload.as_ref().map(|jobs| [jobs.ready, jobs.running, jobs.waiting].iter().flatten().sum());
        if has_retries && self.found.is_held && unfinished != Some(0) {
            let mut problem = by_share.or(stored).unwrap_or_else(|| self.with_last_error("keeps failing"));
            Severity::Warning.assign(&mut problem);
            let advice = "; its jobs are held during this outage, and resume by themselves once one succeeds";
            return Some(TProblem { backlog: unfinished, detail: Some(advice.to_owned()), ..problem });
        }
        let Some(mut problem) = by_share else { return stored.filter(|_| self.found.trend.recent.finished == 0) };
        if has_retries || self.status.dead_letters > Some(0) {
            return Some(problem);
        }
        // It gets no letters, they have been dealt with, or another broker stores and reports them.
        Severity::Notice.assign(&mut problem);
        (acknowledges_failures || self.status.dead > Some(0)).then_some(problem)
    }

    /// A task with a timeout has said how long it may take, and fails after that.
    fn hung(&self) -> Option<TProblem> {
        let TaskFindings { trend, slots, has_timeout, .. } = *self.found;
        let overdue = trend.overdue.min(slots);
        let has_ready = self.status.workload.as_ref().is_some_and(|jobs| jobs.ready > Some(0));
        // A single slow job matters only if others wait for its slot.
        let least = if has_ready { 1 } else { 2 };
        if has_timeout || overdue < slots.div_ceil(2).max(least) {
            return None;
        }
        let limit = duration::format(Duration::from_secs(trend.run_times.overdue_after()?.as_secs()));
        let predicate =
            format!("seems to hang in {overdue} of {slots} slots: its jobs have run for over {limit}, far longer than before");
        let advice = "; stop those that `jobs` lists with `skip --interrupt --partition N --id ID`, or give the task a `timeout` if it may take that long";
        Some(TProblem { detail: Some(advice.to_owned()), ..self.problem(Kind::TaskHung, &predicate) })
    }

    fn skipping(&self) -> Option<TProblem> {
        let is_skipping = self.found.has_expiry && self.found.trend.outcomes().is_mostly_skipped();
        is_skipping
            .then(|| self.problem(Kind::TaskSkipping, "has skipped most of its recent jobs, which were past its `expires`"))
    }
}
