//! Decides which queues take a step, and when. A *feed* is the state of one queue, and exists only while that queue may have rows.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_postgres::outbox::Claim;
use tokio::time::Instant;

use super::progress::{BACKOFF, Progress};
use super::step::Step;
use crate::refusal::Refusal;

/// The shortest time between two batches of a queue. It limits the commits that the relay adds to the application's.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);
/// Beyond this number of feeds, a name gets one only if such a queue exists.
const MAX_FEEDS: usize = 1000;

#[derive(Debug)]
struct Feed {
    /// The running step has it, if there is one.
    progress: Option<Progress>,
    /// A copy of [`Progress::after`].
    after: i64,
    /// A sweep has found a row just above this id, which the feed had passed.
    rewind: Option<i64>,
    /// Rows have been reported since the last step began.
    has_news: bool,
    due: Instant,
    /// The queue has only parked rows, whose next turn is at this time.
    idle_until: Option<Instant>,
    failures: u32,
    cause: Option<Refusal>,
}

impl Feed {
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
pub struct Feeds {
    feeds: BTreeMap<String, Feed>,
    /// Polls report the rows above this id.
    floor: i64,
    /// Names that got no feed have rows above this id.
    overflow: Option<i64>,
}

impl Feeds {
    pub fn new(claims: Vec<Claim>) -> Self {
        let feeds = claims.into_iter().map(|claim| (claim.queue.clone(), Feed::new(0, Some(claim)))).collect();
        Self { feeds, floor: 0, overflow: None }
    }

    /// Call this after waking the queues that a poll has reported.
    pub const fn set_floor(&mut self, floor: i64) {
        self.floor = floor;
    }

    /// Notes that a queue may have rows above the floor.
    pub fn wake(&mut self, queue: String, exists: bool) {
        self.open(queue, self.floor, exists);
    }

    /// Notes a queue's first row. It is below the floor and unknown to the feed if an administrator has updated or restored it.
    pub fn find(&mut self, queue: String, first_id: i64, exists: bool) {
        let after = first_id.saturating_sub(1);
        match self.feeds.get_mut(&queue) {
            Some(feed) if after < feed.after => {
                feed.rewind = Some(after);
                feed.has_news = true;
            }
            None if after < self.floor => self.open(queue, after, exists),
            _ => {}
        }
    }

    fn open(&mut self, queue: String, after: i64, exists: bool) {
        let after = self.overflow.map_or(after, |overflow| overflow.min(after));
        if exists || self.feeds.len() < MAX_FEEDS || self.feeds.contains_key(&queue) {
            self.feeds.entry(queue).or_insert_with(|| Feed::new(after, None)).has_news = true;
        } else {
            self.overflow = Some(after);
        }
    }

    /// Whether a queue can have rows that no poll will report again, but no feed.
    pub const fn has_overflowed(&self) -> bool {
        self.overflow.is_some()
    }

    pub fn next_due(&self) -> Option<Instant> {
        self.feeds.values().filter(|feed| feed.progress.is_some()).map(Feed::next_step).min()
    }

    pub fn start_due(&mut self) -> Vec<(String, Progress)> {
        let now = Instant::now();
        let start = |(queue, feed): (&String, &mut Feed)| {
            let is_due = feed.next_step() <= now;
            let mut progress = feed.progress.take_if(|_| is_due)?;
            if let Some(after) = feed.rewind.take() {
                progress.rewind(after);
            }
            feed.has_news = false;
            feed.due = now + BATCH_INTERVAL;
            Some((queue.clone(), progress))
        };
        self.feeds.iter_mut().filter_map(start).collect()
    }

    pub fn finish(&mut self, queue: &str, progress: Progress, step: Step) {
        let Some(feed) = self.feeds.get_mut(queue) else { return };
        feed.after = progress.after();
        feed.idle_until = progress.parked_until().filter(|_| step == Step::Empty);
        feed.cause = progress.parking_cause().cloned();
        feed.progress = Some(progress);
        match step {
            Step::Empty if !feed.has_news && feed.idle_until.is_none() => drop(self.feeds.remove(queue)),
            Step::Empty | Step::Moved => feed.failures = 0,
            Step::Blocked(refusal) => {
                feed.failures = feed.failures.saturating_add(1);
                feed.cause = Some(refusal);
                feed.due = Instant::now() + BACKOFF.delay(feed.failures);
            }
        }
    }

    /// Each queue, with the id above which its rows are.
    pub fn ranges(&self) -> Vec<(String, i64)> {
        self.feeds.iter().map(|(queue, feed)| (queue.clone(), feed.rewind.unwrap_or(feed.after))).collect()
    }

    pub fn cause(&self, queue: &str) -> Option<Refusal> {
        self.feeds.get(queue)?.cause.clone()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn with_step(floor: i64) -> (Feeds, Progress) {
        let mut feeds = Feeds::new(Vec::new());
        feeds.set_floor(floor);
        feeds.wake("q".to_owned(), true);
        let (_, progress) = feeds.start_due().remove(0);
        (feeds, progress)
    }

    #[tokio::test(start_paused = true)]
    async fn a_row_that_is_reported_during_an_empty_step_keeps_its_feed() {
        let (mut feeds, progress) = with_step(5);
        feeds.set_floor(9);
        feeds.wake("q".to_owned(), true);
        assert!(feeds.start_due().is_empty());
        feeds.finish("q", progress, Step::Empty);
        advance(BATCH_INTERVAL).await;
        let (queue, progress) = feeds.start_due().remove(0);
        assert_eq!(progress.after(), 5);
        feeds.finish(&queue, progress, Step::Empty);
        assert_eq!(feeds.next_due(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_row_that_is_found_during_a_step_rewinds_the_next_one() {
        let (mut feeds, progress) = with_step(5);
        feeds.find("q".to_owned(), 3, true);
        feeds.finish("q", progress, Step::Empty);
        advance(BATCH_INTERVAL).await;
        assert_eq!(feeds.start_due().remove(0).1.after(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_row_does_not_wait_for_the_turn_of_parked_ones() {
        let (mut feeds, mut progress) = with_step(5);
        progress.park(Refusal::busy("no room"));
        feeds.finish("q", progress, Step::Empty);
        advance(BATCH_INTERVAL).await;
        assert!(feeds.start_due().is_empty() && feeds.cause("q").is_some());
        feeds.wake("q".to_owned(), true);
        assert_eq!(feeds.start_due().remove(0).1.begin_turn().is_delayed, Some(false));
    }
}
