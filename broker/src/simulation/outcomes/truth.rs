//! What has really happened to each job, and which answers that allows.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use hqueue_protocol::JobId;
use hqueue_protocol::generated::{TJobStatus, TPushFailure};
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use crate::simulation::history::{Label, SharedHistory};

/// A push or a result crosses the simulated network within this time.
const TRANSIT: Duration = Duration::from_millis(300);

/// A crash can lose this much progress. A job then runs again if the skip of an earlier job of its key was lost with it.
const UNSTORED: Duration = Duration::from_secs(3);

/// The jobs for which each state has been reported.
pub(super) type Seen = BTreeMap<String, BTreeSet<Label>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    FailsOnce,
    FailsAlways,
    /// It becomes a dead letter, and succeeds in a redrive or a replay.
    RejectedOnce,
    /// Its task skips it unless it starts promptly.
    Expiring,
    /// The filter excludes its topic at times.
    Optional,
}

impl Kind {
    pub(super) fn of(label: Label) -> Self {
        match (label.number * 7 + u32::from(label.key) * 3) % 20 {
            0 => Self::FailsOnce,
            1 => Self::FailsAlways,
            2 => Self::RejectedOnce,
            3..6 => Self::Expiring,
            6..10 => Self::Optional,
            _ => Self::Plain,
        }
    }

    pub(super) const fn topic(self) -> &'static [u8] {
        match self {
            Self::Expiring => b"expiring",
            Self::Optional => b"optional",
            _ => b"plain",
        }
    }
}

#[derive(Debug)]
struct Run {
    time: Range<Instant>,
    succeeds: bool,
}

/// A seek back.
#[derive(Debug)]
pub(super) struct Replay {
    /// It took effect within this time.
    pub(super) time: Range<Instant>,
    /// It repeats the jobs with this timestamp or a later one.
    pub(super) from_ms: i64,
}

#[derive(Debug, Default)]
pub(super) struct Truth {
    pub(super) jobs: Vec<(Label, String)>,
    /// The workers record here which runs a broker has cancelled.
    pub(super) history: SharedHistory,
    /// When the latest command that repeats jobs was certainly in effect. It is in the future while the command runs.
    pub(super) repeated: Option<Instant>,
    pub(super) crashes: Vec<Instant>,
    pub(super) replays: Vec<Replay>,
    /// Each partition that has got a new owner, from the stop of a broker until that owner has heard the workers.
    pub(super) takeovers: Vec<(i16, Range<Instant>)>,
    pub(super) has_skipped: bool,
    pub(super) has_history: bool,
    pub(super) seen: Seen,
    runs: BTreeMap<Label, Vec<Run>>,
}

impl Truth {
    pub(super) fn run(&mut self, label: Label, time: Duration) -> Option<TPushFailure> {
        let runs = self.runs.entry(label).or_default();
        let failure = match Kind::of(label) {
            Kind::FailsAlways => Some(TPushFailure::FAILED),
            Kind::FailsOnce if runs.is_empty() => Some(TPushFailure::FAILED),
            Kind::RejectedOnce if runs.is_empty() => Some(TPushFailure::REJECTED),
            _ => None,
        };
        runs.push(Run { time: Instant::now()..Instant::now() + time, succeeds: failure.is_none() });
        failure
    }

    /// A seek back voids earlier pushes of the jobs that it repeats. The history still shows such a run if an owner has seen it end.
    fn may_be_void(&self, label: Label, run: &Run) -> bool {
        let spans = |replay: &&Replay| run.time.start < replay.time.end + TRANSIT && replay.time.start < run.time.end;
        let (partition, id) = self.place(label);
        let is_replayed = self.replays.iter().filter(spans).any(|replay| replay.from_ms <= id.timestamp);
        is_replayed && self.takeovers.iter().any(|(moved, time)| *moved == partition && time.contains(&run.time.end))
    }

    fn place(&self, label: Label) -> (i16, MessageId) {
        let (_, job) = self.jobs.iter().find(|(other, _)| *other == label).unwrap();
        let Ok(JobId::Stored { partition, id }) = job.parse() else { panic!("{job} is not the id of a stored job") };
        (partition, id)
    }

    /// Checks an answer that has just arrived.
    pub(super) fn check(&mut self, label: Label, asked: Instant, status: &TJobStatus) {
        let history = self.history.lock();
        let all = self.runs.get(&label).map_or(&[][..], Vec::as_slice);
        let has_ended = |succeeds| all.iter().any(|run| run.succeeds == succeeds && run.time.end <= Instant::now());
        // A worker drops the result of a cancelled run.
        let reported = || all.iter().filter(|run| !history.cancelled.contains(&(label, run.time.start)));
        let known_success =
            reported().rfind(|run| run.succeeds && run.time.end + TRANSIT < asked && !self.may_be_void(label, run));
        let is_near_crash =
            |run: &Run| self.crashes.iter().any(|at| run.time.start < *at + TRANSIT && *at < run.time.end + UNSTORED);
        let is_finished = known_success.is_some_and(|run| self.repeated < Some(run.time.start - TRANSIT) && !is_near_crash(run));
        let is_running = reported().any(|run| run.time.start < asked && Instant::now() < run.time.end);
        let is_skipped = match status.reason.as_deref() {
            Some("expires") => Kind::of(label) == Kind::Expiring,
            Some("filtered") => Kind::of(label) == Kind::Optional,
            reason => reason == Some("seek") && self.has_skipped,
        };
        // Without a history, the broker may know only how a replay has ended.
        let is_success_forgotten = known_success.is_none() || !(self.has_history || is_finished);
        let is_recovering = status.reason.as_deref() == Some("recovering");
        let state = status.state.clone().unwrap();
        let is_true = match state.as_str() {
            "succeeded" => has_ended(true) && status.attempts > Some(0) && status.finished_at_ms.is_some(),
            "dead" => has_ended(false) && known_success.is_none() && Kind::of(label) != Kind::FailsOnce,
            "skipped" if status.reason.as_deref() == Some("interrupted") => self.has_skipped,
            "skipped" => is_skipped && is_success_forgotten,
            "running" => !is_finished || is_recovering,
            "retrying" => !all.is_empty() && (is_recovering || !(is_finished || is_running)),
            "queued" => is_recovering || !(is_finished || is_running),
            other => other == "unknown",
        };
        let ago = |at: Instant| Instant::now().checked_duration_since(at);
        let runs: Vec<_> = all.iter().map(|run| (ago(run.time.start), ago(run.time.end), run.succeeds)).collect();
        assert!(is_true, "{label:?} of kind {:?}, which ran {runs:?} ago, is said to be {status:?}", Kind::of(label));
        drop(history);
        self.seen.entry(state).or_default().insert(label);
    }
}
