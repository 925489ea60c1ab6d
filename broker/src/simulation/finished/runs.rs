//! The runs of ordered jobs, and the guarantees that they must satisfy.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

use crate::simulation::history::Label;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// The job has never run, or not since the latest seek. A run that continues through the seek counts.
    Skipped(Label),
    /// The previous job of its key has run after it. If this job were the newest, the key would end with an older one's effect.
    Stale(Label),
    /// The job ran again without `mayHaveRun`.
    Unannounced(Label),
}

#[derive(Debug, Default)]
pub(super) struct Runs {
    count: usize,
    /// When the latest run of each job starts and ends.
    latest: BTreeMap<Label, Range<Instant>>,
    /// When the subscriber was last moved back to the beginning.
    pub(super) latest_seek: Option<Instant>,
    /// While this is set, every job defers itself after this time, which is not counted as a run.
    pub(super) defers_after: Option<Duration>,
    /// Replaces the random time of each run.
    pub(super) run_time: Option<Duration>,
    pub(super) repeats: Vec<Label>,
    unannounced: Option<Label>,
}

impl Runs {
    pub(super) const fn count(&self) -> usize {
        self.count
    }

    pub(super) fn add(&mut self, label: Label, time: Duration, may_have_run: bool) {
        let now = Instant::now();
        if self.latest.insert(label, now..now + time).is_some() {
            self.repeats.push(label);
            if !may_have_run {
                self.unannounced.get_or_insert(label);
            }
        }
        self.count += 1;
    }

    /// Checks what holds after any fault. The jobs of each key are given in their order.
    pub(super) fn check(&self, jobs: impl Iterator<Item = Label>) -> Result<(), Violation> {
        let mut previous = BTreeMap::new();
        for label in jobs {
            let latest =
                self.latest.get(&label).filter(|run| Some(run.end) >= self.latest_seek).ok_or(Violation::Skipped(label))?;
            if previous.insert(label.key, latest.start) > Some(latest.start) {
                return Err(Violation::Stale(label));
            }
        }
        self.unannounced.map_or(Ok(()), |label| Err(Violation::Unannounced(label)))
    }
}
