//! Sums up what the workers have printed.

use std::collections::HashMap;
use std::ops::Range;

use super::worker::Event;

#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) attached: u32,
    started: usize,
    pub(super) failed: u32,
    pub(super) finished_again: u32,
    /// One finished run of each job. Further runs are not useful work.
    runs: HashMap<u32, Range<f64>>,
}

impl Tally {
    pub(super) fn add(&mut self, event: Event) {
        match event {
            Event::Attached => self.attached += 1,
            Event::Started { .. } => self.started += 1,
            Event::Failed { .. } => self.failed += 1,
            Event::Finished { job, .. } if self.runs.contains_key(&job) => self.finished_again += 1,
            Event::Finished { job, from, to } => {
                self.runs.insert(job, from..to);
            }
        }
    }

    pub(super) fn finished(&self) -> usize {
        self.runs.len()
    }

    /// The number of extra runs, including unfinished ones. It is valid once every job has finished.
    pub(super) fn repeated(&self) -> usize {
        self.started - self.finished()
    }

    /// The time at which the last job started.
    pub(super) fn backlog_end(&self) -> f64 {
        self.runs.values().map(|run| run.start).fold(0.0, f64::max)
    }

    /// The share of the workers' time that was spent in jobs, from `began` until the end of the backlog.
    pub(super) fn busy_share(&self, began: f64) -> f64 {
        let end = self.backlog_end();
        let busy: f64 = self.runs.values().map(|run| run.end.min(end) - run.start).sum();
        busy / ((end - began) * f64::from(self.attached))
    }
}

/// The time that one worker's slots spent in jobs before `end`. This includes runs that failed or never ended.
pub(super) fn busy_seconds(events: &[Event], end: f64) -> f64 {
    // A start occupies a slot until `end`, and the end of the run gives the rest of that time back.
    let rest = |at: f64| (end - at).max(0.0);
    let change = |event: &Event| match *event {
        Event::Attached => 0.0,
        Event::Started { at } => rest(at),
        Event::Failed { at } | Event::Finished { to: at, .. } => -rest(at),
    };
    events.iter().map(change).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_runs_and_time_after_the_backlog_are_not_busy_time() {
        let mut tally = Tally { attached: 2, ..Tally::default() };
        for (job, from, to) in [(0, 10.0, 30.0), (1, 10.0, 12.0), (1, 12.0, 14.0), (2, 14.0, 15.0)] {
            tally.add(Event::Started { at: from });
            tally.add(Event::Finished { job, from, to });
        }
        tally.add(Event::Started { at: 15.0 });
        assert_eq!((tally.finished(), tally.repeated(), tally.busy_share(10.0)), (3, 2, 0.75));
    }

    #[test]
    fn a_run_occupies_its_slot_until_it_ends_or_its_worker_does() {
        let finished = [Event::Started { at: 1.0 }, Event::Finished { job: 0, from: 1.0, to: 3.0 }];
        let failed = [Event::Started { at: 2.0 }, Event::Failed { at: 2.5 }];
        let killed = [Event::Started { at: 6.0 }];
        let overlapping = [Event::Started { at: 9.0 }, Event::Finished { job: 1, from: 9.0, to: 12.0 }];
        let after = [Event::Started { at: 11.0 }];
        let runs: [&[Event]; 5] = [&finished, &failed, &killed, &overlapping, &after];
        assert_eq!(runs.map(|events| busy_seconds(events, 10.0)), [2.0, 0.5, 4.0, 1.0, 0.0]);
    }
}
