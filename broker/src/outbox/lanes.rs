//! Decides which queues take a step, and when. A queue has a lane only while it may have rows.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_postgres::outbox::Claim;
use tokio::time::Instant;

use super::progress::{BACKOFF, Progress};
use super::step::Step;
use crate::refusal::Refusal;

/// The shortest time between two batches of a queue. It limits the commits that the relay adds to the application's.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);
/// Beyond this number of lanes, a name gets one only if such a queue exists.
const MAX_LANES: usize = 1000;

#[derive(Debug)]
struct Lane {
    /// The running step has it, if there is one.
    progress: Option<Progress>,
    /// A copy of [`Progress::after`].
    after: i64,
    /// A sweep has found a row just above this id, which the lane had passed.
    rewind: Option<i64>,
    /// Rows have been reported since the last step began.
    has_news: bool,
    due: Instant,
    /// The queue has only parked rows, whose next turn is at this time.
    idle_until: Option<Instant>,
    failures: u32,
    cause: Option<Refusal>,
}

impl Lane {
    fn new(after: i64, claim: Option<Claim>) -> Self {
        Self {
            progress: Some(Progress::new(after, claim)),
            after,
            rewind: None,
            has_news: false,
            due: Instant::now(),
            idle_until: None,
            failures: 0,
            cause: None,
        }
    }

    fn next_step(&self) -> Instant {
        self.idle_until.filter(|_| !self.has_news).map_or(self.due, |until| until.max(self.due))
    }
}

#[derive(Debug)]
pub struct Lanes {
    lanes: BTreeMap<String, Lane>,
    /// Polls report the rows above this id.
    floor: i64,
    /// Names that got no lane have rows above this id.
    overflow: Option<i64>,
}

impl Lanes {
    pub fn new(claims: Vec<Claim>) -> Self {
        let lanes = claims.into_iter().map(|claim| (claim.queue.clone(), Lane::new(0, Some(claim)))).collect();
        Self { lanes, floor: 0, overflow: None }
    }

    /// Call this after waking the queues that a poll has reported.
    pub const fn set_floor(&mut self, floor: i64) {
        self.floor = floor;
    }

    /// Notes that a queue may have rows above the floor.
    pub fn wake(&mut self, queue: String, exists: bool) {
        self.open(queue, self.floor, exists);
    }

    /// Notes a queue's first row. It is below the floor and unknown to the lane if an administrator has updated or restored it.
    pub fn find(&mut self, queue: String, first_id: i64, exists: bool) {
        let after = first_id.saturating_sub(1);
        match self.lanes.get_mut(&queue) {
            Some(lane) if after < lane.after => {
                lane.rewind = Some(after);
                lane.has_news = true;
            }
            None if after < self.floor => self.open(queue, after, exists),
            _ => {}
        }
    }

    fn open(&mut self, queue: String, after: i64, exists: bool) {
        let after = self.overflow.map_or(after, |overflow| overflow.min(after));
        if exists || self.lanes.len() < MAX_LANES || self.lanes.contains_key(&queue) {
            self.lanes.entry(queue).or_insert_with(|| Lane::new(after, None)).has_news = true;
        } else {
            self.overflow = Some(after);
        }
    }

    /// Whether a queue can have rows that no poll will report again, but no lane.
    pub const fn has_overflowed(&self) -> bool {
        self.overflow.is_some()
    }

    pub fn next_due(&self) -> Option<Instant> {
        self.lanes.values().filter(|lane| lane.progress.is_some()).map(Lane::next_step).min()
    }

    pub fn start_due(&mut self) -> Vec<(String, Progress)> {
        let now = Instant::now();
        let start = |(queue, lane): (&String, &mut Lane)| {
            let is_due = lane.next_step() <= now;
            let mut progress = lane.progress.take_if(|_| is_due)?;
            if let Some(after) = lane.rewind.take() {
                progress.rewind(after);
            }
            lane.has_news = false;
            lane.due = now + BATCH_INTERVAL;
            Some((queue.clone(), progress))
        };
        self.lanes.iter_mut().filter_map(start).collect()
    }

    pub fn finish(&mut self, queue: &str, progress: Progress, step: Step) {
        let Some(lane) = self.lanes.get_mut(queue) else { return };
        lane.after = progress.after();
        lane.idle_until = progress.parked_until().filter(|_| step == Step::Empty);
        lane.cause = progress.parking_cause().cloned();
        lane.progress = Some(progress);
        match step {
            Step::Empty if !lane.has_news && lane.idle_until.is_none() => drop(self.lanes.remove(queue)),
            Step::Empty | Step::Moved => lane.failures = 0,
            Step::Blocked(refusal) => {
                lane.failures = lane.failures.saturating_add(1);
                lane.cause = Some(refusal);
                lane.due = Instant::now() + BACKOFF.delay(lane.failures);
            }
        }
    }

    /// Each queue, with the id above which its rows are.
    pub fn ranges(&self) -> Vec<(String, i64)> {
        self.lanes.iter().map(|(queue, lane)| (queue.clone(), lane.rewind.unwrap_or(lane.after))).collect()
    }

    pub fn cause(&self, queue: &str) -> Option<Refusal> {
        self.lanes.get(queue)?.cause.clone()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn with_step(floor: i64) -> (Lanes, Progress) {
        let mut lanes = Lanes::new(Vec::new());
        lanes.set_floor(floor);
        lanes.wake("q".to_owned(), true);
        let (_, progress) = lanes.start_due().remove(0);
        (lanes, progress)
    }

    #[tokio::test(start_paused = true)]
    async fn a_row_that_is_reported_during_an_empty_step_keeps_its_lane() {
        let (mut lanes, progress) = with_step(5);
        lanes.set_floor(9);
        lanes.wake("q".to_owned(), true);
        assert!(lanes.start_due().is_empty());
        lanes.finish("q", progress, Step::Empty);
        advance(BATCH_INTERVAL).await;
        let (queue, progress) = lanes.start_due().remove(0);
        assert_eq!(progress.after(), 5);
        lanes.finish(&queue, progress, Step::Empty);
        assert_eq!(lanes.next_due(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_row_that_is_found_during_a_step_rewinds_the_next_one() {
        let (mut lanes, progress) = with_step(5);
        lanes.find("q".to_owned(), 3, true);
        lanes.finish("q", progress, Step::Empty);
        advance(BATCH_INTERVAL).await;
        assert_eq!(lanes.start_due().remove(0).1.after(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_row_does_not_wait_for_the_turn_of_parked_ones() {
        let (mut lanes, mut progress) = with_step(5);
        progress.park(Refusal::busy("no room"));
        lanes.finish("q", progress, Step::Empty);
        advance(BATCH_INTERVAL).await;
        assert!(lanes.start_due().is_empty() && lanes.cause("q").is_some());
        lanes.wake("q".to_owned(), true);
        assert_eq!(lanes.start_due().remove(0).1.begin_turn().is_delayed, Some(false));
    }
}
