//! What memory knows about the overflow lane, apart from its messages. `read/overflow.rs` has the rules.

use std::ops::Range;

use tokio::time::Instant;

use super::bloom::Bloom;
use super::naming::{Group, LaneId};

/// This is precise for the tasks of any usual application.
const TOPIC_WORDS: usize = 32;

#[derive(Debug)]
pub struct Unsorted {
    pub(super) lane: LaneId,
    /// The lanes that its messages will join.
    keys: Bloom,
    /// The same for the lanes of topics, so that no number of keys holds up the jobs without one.
    topics: Bloom,
    /// The times of its first and its latest append.
    pub growth: Range<Instant>,
    /// It has taken jobs that wait for nothing but their turn.
    pub has_crowd: bool,
}

impl Unsorted {
    pub fn new(lane: LaneId, filter_bytes: usize, now: Instant) -> Self {
        Self {
            lane,
            keys: Bloom::new(filter_bytes / size_of::<u64>()),
            topics: Bloom::new(TOPIC_WORDS),
            growth: now..now,
            has_crowd: false,
        }
    }

    pub fn add(&mut self, id: LaneId) {
        let filter = if is_topic(id) { &mut self.topics } else { &mut self.keys };
        filter.insert(id);
    }

    pub fn may_have(&self, id: LaneId) -> bool {
        if is_topic(id) { self.topics.has(id) } else { self.keys.has(id) }
    }

    pub fn bytes(&self) -> usize {
        self.keys.bytes() + self.topics.bytes()
    }
}

fn is_topic(id: LaneId) -> bool {
    Group::of_parallel(id).is_some_and(|group| !group.is_key())
}
