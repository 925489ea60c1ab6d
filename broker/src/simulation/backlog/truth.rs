//! What has really happened to each job, and which figures that allows. `subscription/worker/backlog/workload.rs` gives the bounds.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use hqueue_protocol::generated::{TSubscriptionStatus, TWorkload};
use tokio::time::Instant;

pub(super) const TASKS: [&str; 3] = ["mail", "export", "sync"];
pub(super) const TTL: Duration = Duration::from_secs(60);
/// No retry waits longer.
pub(super) const BACKOFF: Duration = Duration::from_secs(4);
/// A push or a result crosses the simulated network within this time.
pub(super) const TRANSIT: Duration = Duration::from_millis(400);
/// A dead letter is stored, or an expired message noticed, within this time.
const DELAY: Duration = Duration::from_secs(2);
/// Workers report their results to a new owner within this time.
pub(super) const RECOVERY: Duration = Duration::from_secs(8);
/// The totals of the tasks are counted again within this time.
pub(super) const RECOUNT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Job {
    pub(super) task: usize,
    pub(super) key: u8,
    pub(super) put: Range<Instant>,
    /// Its runs since a seek last made it unfinished.
    pub(super) runs: Vec<Run>,
    pub(super) is_skipped: bool,
    /// A seek may or may not have made the run or the skip void.
    pub(super) is_in_doubt: bool,
}

#[derive(Debug)]
pub(super) struct Run {
    pub(super) time: Range<Instant>,
    pub(super) has_failed: bool,
    /// It is a success or a last attempt.
    pub(super) is_last: bool,
}

/// How many answers with a backlog had bounds so close that one wrong job, or a few seconds, would have been noticed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Checks {
    pub(super) lags: usize,
    pub(super) tasks: usize,
    pub(super) ages: usize,
}

#[derive(Debug, Default)]
pub(super) struct Truth {
    pub(super) jobs: Vec<Job>,
    /// When the latest seek ended. It is in the future while one runs.
    pub(super) seek: Option<Instant>,
    /// The same for the latest change of owners.
    pub(super) takeover: Option<Instant>,
    /// When workers last started after a time without any. A broker may not have counted by task until then.
    pub(super) workers_started: Option<Instant>,
    pub(super) checks: Checks,
}

impl Job {
    fn has_ended(&self) -> bool {
        !self.is_in_doubt
            && (self.is_skipped || self.runs.last().is_some_and(|run| run.is_last && run.time.end < self.put.start + TTL))
    }

    fn is_certainly_unfinished(&self, during: &Range<Instant>) -> bool {
        let has_ended = self.runs.iter().any(|run| run.is_last && run.time.end <= during.end);
        self.put.end < during.start && during.end < self.put.start + TTL && !(has_ended || self.is_skipped || self.is_in_doubt)
    }

    fn may_be_unfinished(&self, during: &Range<Instant>) -> bool {
        let is_known = |run: &Run| run.time.end + TRANSIT + if run.has_failed { DELAY } else { Duration::ZERO } < during.start;
        let has_ended = self.is_skipped || self.runs.last().is_some_and(|run| run.is_last && is_known(run));
        // A job that is running when it expires may still finish.
        let is_running = self.runs.last().is_some_and(|run| during.start < run.time.end + TRANSIT + DELAY);
        let is_stored = during.start < self.put.end + TTL + DELAY;
        self.put.start <= during.end && (is_stored || is_running) && (!has_ended || self.is_in_doubt)
    }

    /// The earliest time since which it can have been ready, unless it was running throughout.
    fn may_be_due_since(&self, during: &Range<Instant>) -> Option<Instant> {
        let is_running = |run: &Run| run.time.start + TRANSIT < during.start && during.end < run.time.end;
        let is_ready = self.may_be_unfinished(during) && (self.is_in_doubt || !self.runs.last().is_some_and(is_running));
        is_ready.then_some(self.put.start)
    }
}

impl Truth {
    pub(super) fn add_run(&mut self, job: usize, run: Run) {
        // A push from before a seek can go on until it is cancelled.
        self.jobs[job].is_in_doubt |= self.seek.is_some_and(|at| run.time.start < at + DELAY);
        self.jobs[job].runs.push(run);
    }

    /// Checks an answer that has just arrived.
    pub(super) fn check(&mut self, asked: Instant, status: &TSubscriptionStatus) {
        let during = asked..Instant::now();
        let is_recent = |event: Option<Instant>, time| event.is_some_and(|at| asked < at + time);
        if status.lag_partial == Some(true) || is_recent(self.seek, TRANSIT) {
            return;
        }
        let lag = usize::try_from(status.lag_messages.unwrap()).unwrap();
        let bounds = self.bounds(&during, |_| true);
        assert!(lag >= *bounds.start(), "the lag is below {bounds:?}: {status:?}");
        if is_recent(self.takeover, RECOVERY) {
            return;
        }
        assert!(bounds.contains(&lag), "the lag is not in {bounds:?}: {status:?}");
        assert_eq!(status.workload.as_ref().map_or(0, total), lag, "{status:?}");
        self.checks.lags += usize::from(is_exact(&bounds));
        self.check_age(&during, status);
        let has_expired =
            |job: &Job| (job.put.start + TTL..job.put.end + TTL + RECOUNT).contains(&during.end) && !job.has_ended();
        if !(is_recent(self.takeover, RECOVERY + RECOUNT)
            || is_recent(self.seek.max(self.workers_started), RECOUNT)
            || self.jobs.iter().any(has_expired))
        {
            self.check_tasks(&during, status);
        }
    }

    fn bounds(&self, during: &Range<Instant>, is_counted: impl Fn(&Job) -> bool) -> RangeInclusive<usize> {
        let jobs = self.jobs.iter().filter(|job| is_counted(job));
        jobs.clone().filter(|job| job.is_certainly_unfinished(during)).count()
            ..=jobs.filter(|job| job.may_be_unfinished(during)).count()
    }

    fn check_tasks(&mut self, during: &Range<Instant>, status: &TSubscriptionStatus) {
        for (task, name) in TASKS.into_iter().enumerate() {
            let row = status.tasks.iter().flatten().find(|row| row.topic.as_deref() == Some(name.as_bytes()));
            // The figures are missing until the jobs have been counted.
            let Some(workload) = row.and_then(|row| row.workload.as_ref()) else { continue };
            let bounds = self.bounds(during, |job| job.task == task);
            assert!(bounds.contains(&total(workload)), "the jobs of {name} are not in {bounds:?}: {status:?}");
            self.checks.tasks += usize::from(is_exact(&bounds));
        }
    }

    fn check_age(&mut self, during: &Range<Instant>, status: &TSubscriptionStatus) {
        let seconds = status.workload.as_ref().and_then(|workload| workload.ready_seconds).map_or(0.0, f64::from);
        let age = Duration::from_secs_f64(seconds);
        // The wait of an earlier job of its key restarts a job's age.
        let may_have_waited = |job: &Job| {
            let mut runs = self.jobs.iter().filter(|other| other.key == job.key).flat_map(|other| &other.runs);
            runs.any(|run| run.has_failed && job.put.start < run.time.end + BACKOFF + DELAY)
        };
        let is_ready = |job: &&Job| job.is_certainly_unfinished(during) && job.runs.is_empty() && !may_have_waited(job);
        let at_least = self.jobs.iter().filter(is_ready).map(|job| during.start - job.put.end).max().unwrap_or_default();
        let due = self.jobs.iter().filter_map(|job| job.may_be_due_since(during)).min();
        let at_most = due.map(|due| during.end - due).unwrap_or_default() + Duration::from_millis(2);
        assert!(age <= at_most, "the ready age is above {at_most:?}: {status:?}");
        // A job can be in a call for a while before it starts.
        if status.in_flight == Some(0) {
            assert!(age + Duration::from_millis(2) >= at_least, "the ready age is below {at_least:?}: {status:?}");
            self.checks.ages += usize::from(!at_least.is_zero() && at_most < at_least + DELAY);
        }
    }
}

fn is_exact(bounds: &RangeInclusive<usize>) -> bool {
    *bounds.start() > 0 && bounds.start() == bounds.end()
}

fn total(workload: &TWorkload) -> usize {
    [workload.ready, workload.running, workload.waiting].into_iter().flatten().sum::<i64>().try_into().unwrap()
}
