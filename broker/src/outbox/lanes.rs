//! Decides which queues take a step, and when. A queue has a lane only while it may have rows.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_postgres::outbox::Claim;
use hqueue_protocol::backoff::Backoff;
use tokio::time::Instant;

use super::step::{Progress, Step};
use crate::refusal::Refusal;

/// The shortest time between two batches of a queue. It limits the commits that the relay adds to the application's.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
/// Beyond this number of lanes, a name gets one only if such a queue exists.
const MAX_LANES: usize = 1000;

#[derive(Debug)]
struct Lane {
    /// The running step has it, if there is one.
    progress: Option<Progress>,
    /// A copy of [`Progress::after`].
    after: i64,
    /// A poll has reported rows since the last step began.
    has_news: bool,
    due: Instant,
    failures: u32,
    cause: Option<Refusal>,
}

impl Lane {
    fn new(after: i64, claim: Option<Claim>) -> Self {
        Self {
            progress: Some(Progress::new(after, claim)),
            after,
            has_news: false,
            due: Instant::now(),
            failures: 0,
            cause: None,
        }
    }
}

#[derive(Debug)]
pub struct Lanes {
    lanes: BTreeMap<String, Lane>,
    /// The floor at the time when a name first got no lane.
    overflow: Option<i64>,
}

impl Lanes {
    pub fn new(claims: Vec<Claim>) -> Self {
        Self { lanes: claims.into_iter().map(|claim| (claim.queue.clone(), Lane::new(0, Some(claim)))).collect(), overflow: None }
    }

    /// Notes that a queue may have rows above `floor`.
    pub fn wake(&mut self, queue: String, floor: i64, exists: bool) {
        if exists || self.lanes.len() < MAX_LANES || self.lanes.contains_key(&queue) {
            self.lanes.entry(queue).or_insert_with(|| Lane::new(self.overflow.unwrap_or(floor), None)).has_news = true;
        } else {
            self.overflow.get_or_insert(floor);
        }
    }

    /// Whether a queue can have rows that no poll will report again, but no lane.
    pub const fn has_overflowed(&self) -> bool {
        self.overflow.is_some()
    }

    pub fn next_due(&self) -> Option<Instant> {
        self.lanes.values().filter(|lane| lane.progress.is_some()).map(|lane| lane.due).min()
    }

    pub fn start_due(&mut self) -> Vec<(String, Progress)> {
        let now = Instant::now();
        let start = |(queue, lane): (&String, &mut Lane)| {
            let progress = lane.progress.take_if(|_| lane.due <= now)?;
            (lane.has_news, lane.due) = (false, now + BATCH_INTERVAL);
            Some((queue.clone(), progress))
        };
        self.lanes.iter_mut().filter_map(start).collect()
    }

    pub fn finish(&mut self, queue: &str, progress: Progress, step: Step) {
        let Some(lane) = self.lanes.get_mut(queue) else { return };
        (lane.after, lane.progress) = (progress.after, Some(progress));
        match step {
            Step::Empty if !lane.has_news => drop(self.lanes.remove(queue)),
            Step::Empty | Step::Moved => (lane.failures, lane.cause) = (0, None),
            Step::Blocked(refusal) => {
                (lane.failures, lane.cause) = (lane.failures.saturating_add(1), Some(refusal));
                lane.due = Instant::now() + BACKOFF.delay(lane.failures);
            }
        }
    }

    /// Each queue, with the id above which its rows are.
    pub fn ranges(&self) -> Vec<(String, i64)> {
        self.lanes.iter().map(|(queue, lane)| (queue.clone(), lane.after)).collect()
    }

    pub fn cause(&self, queue: &str) -> Option<Refusal> {
        self.lanes.get(queue)?.cause.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_row_that_is_reported_during_an_empty_step_keeps_its_lane() {
        let mut lanes = Lanes::new(Vec::new());
        lanes.wake("q".to_owned(), 5, true);
        let (queue, progress) = lanes.start_due().remove(0);
        lanes.wake("q".to_owned(), 9, true);
        assert!(lanes.start_due().is_empty());
        lanes.finish(&queue, progress, Step::Empty);
        tokio::time::advance(BATCH_INTERVAL).await;
        let (queue, progress) = lanes.start_due().remove(0);
        assert_eq!(progress.after, 5);
        lanes.finish(&queue, progress, Step::Empty);
        assert_eq!(lanes.next_due(), None);
    }
}
