//! The recent figures by which a task is judged. Their JSON is sent between brokers.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Fewer failures or skipped jobs than this can be chance, however few jobs a task has.
pub const MIN_SETBACKS: u64 = 3;
/// Beyond those, a task may fail once for this many successes. Rarer errors are what retries are for.
const SUCCESSES_PER_FAILURE: u64 = 10;
/// This many outcomes tell one failure in ten from one in a hundred.
const TELLING_OUTCOMES: u64 = 50;
/// Fewer runs say little about how long a task can take.
const TELLING_RUNS: u64 = 5;
/// A larger input or a slow dependency rarely makes a job take this many times as long as any before it.
const OVERDUE_FACTOR: u32 = 10;
/// Even a quick job may wait this long for a lock or a connection.
const MIN_OVERDUE: Duration = Duration::from_secs(60);
/// The longest run loses this fraction in each minute of work, which halves it in a day.
const FADING_DIVISOR: u32 = 2048;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outcomes {
    pub finished: u64,
    pub failed: u64,
    pub skipped: u64,
}

/// How long a task's successful jobs take. The brokers adopt it from each other and from the history, so it outlasts restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunTimes {
    /// A lower bound.
    pub runs: u64,
    pub longest: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskTrend {
    /// In the last four to five minutes.
    pub recent: Outcomes,
    /// In the last one to two minutes.
    pub latest: Outcomes,
    pub run_times: RunTimes,
    /// The jobs that have been running for longer than [`RunTimes::overdue_after`].
    pub overdue: u64,
}

impl Outcomes {
    const fn include(&mut self, other: Self) {
        self.finished = self.finished.saturating_add(other.finished);
        self.failed = self.failed.saturating_add(other.failed);
        self.skipped = self.skipped.saturating_add(other.skipped);
    }

    pub const fn is_failing(self) -> bool {
        self.failed >= MIN_SETBACKS + self.finished / SUCCESSES_PER_FAILURE
    }

    pub const fn is_mostly_skipped(self) -> bool {
        self.skipped >= self.finished.saturating_add(MIN_SETBACKS)
    }

    pub fn failed_percent(self) -> u64 {
        self.failed.saturating_mul(100) / self.failed.saturating_add(self.finished).max(1)
    }
}

impl RunTimes {
    /// A result that a worker brings from another broker has no time, and is ignored.
    pub fn note(&mut self, runs: u64, each: Duration) {
        if !each.is_zero() {
            self.runs = self.runs.saturating_add(runs);
            self.longest = self.longest.max(each);
        }
    }

    pub fn include(&mut self, other: Self) {
        self.runs = self.runs.max(other.runs);
        self.longest = self.longest.max(other.longest);
    }

    /// Keeps one slow run from hiding hung jobs forever.
    pub fn fade(&mut self) {
        self.longest -= self.longest / FADING_DIVISOR;
    }

    /// Returns `None` until enough jobs have succeeded.
    pub fn overdue_after(self) -> Option<Duration> {
        (self.runs >= TELLING_RUNS).then(|| self.longest.saturating_mul(OVERDUE_FACTOR).max(MIN_OVERDUE))
    }
}

impl TaskTrend {
    /// Adds the figures of another broker.
    pub fn include(&mut self, other: &Self) {
        self.recent.include(other.recent);
        self.latest.include(other.latest);
        self.run_times.include(other.run_times);
        self.overdue = self.overdue.saturating_add(other.overdue);
    }

    /// Whether it has neither recent outcomes nor overdue jobs.
    pub fn is_idle(&self) -> bool {
        self.recent == Outcomes::default() && self.latest == Outcomes::default() && self.overdue == 0
    }

    /// A busy task is judged by the shorter period, so that both a fault and its repair show sooner.
    pub const fn outcomes(&self) -> Outcomes {
        let attempts = self.latest.finished.saturating_add(self.latest.failed);
        if attempts >= TELLING_OUTCOMES { self.latest } else { self.recent }
    }
}
