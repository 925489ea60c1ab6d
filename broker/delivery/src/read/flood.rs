//! Recognises a flood that has more keys than are kept ready. Each of them looks quiet at first, but they keep coming back.
//!
//! Without this, a quiet key waits seconds behind 30,000 messages for 3,000 keys. See the test
//! `a_flood_with_more_keys_than_memory_holds_is_recognised_and_passed`.

use std::time::Duration;

use tokio::time::Instant;

use crate::lanes::{LaneId, Lanes};

/// With fewer messages that are ready, and none unread, there is no flood.
const MIN_FLOOD: u64 = 64;
/// The number of keys that are watched. A quarter of them have to come back, so that a few busy keys prove nothing.
const SAMPLE: usize = 32;
/// The few messages of one order or session are closer together than this, and are no backlog.
const MIN_DISTANCE: u64 = 1000;
/// Sorting a flood by key costs about this much per message. For a faster consumer, it would be the bottleneck.
const SORTING_TIME: Duration = Duration::from_micros(50);
/// A consumer's speed is not judged before its batches have had time to grow.
const MIN_OBSERVATION: Duration = Duration::from_millis(100);

/// Watches whether the keys of a backlog come back.
#[derive(Debug)]
pub struct FloodWatch {
    /// Keys, with the offset at which each was read.
    sample: Vec<(LaneId, u64)>,
    returned: usize,
    /// Another sample is taken at this offset. Each lasts twice as long as the previous one, so any number of keys is noticed.
    renew_at: u64,
    period: u64,
    began: Instant,
    /// The number of messages that had been finished then.
    finished_before: u64,
}

impl FloodWatch {
    /// Messages that wait for a time are no flood, and must not keep an old sample in use when one begins.
    pub fn is_needed(lanes: &Lanes, has_unread: bool) -> bool {
        has_unread || lanes.index().tally().ready_messages >= MIN_FLOOD
    }

    pub const fn new(offset: u64, finished: u64, now: Instant) -> Self {
        let period = 4 * MIN_DISTANCE;
        Self { sample: Vec::new(), returned: 0, renew_at: offset + period, period, began: now, finished_before: finished }
    }

    pub fn observe(&mut self, key: LaneId, offset: u64) {
        if self.do_keys_return() {
            return;
        }
        if offset >= self.renew_at {
            self.period = self.period.saturating_mul(2);
            self.renew_at = offset.saturating_add(self.period);
            self.sample.clear();
            self.returned = 0;
        }
        let has_room = self.sample.len() < SAMPLE;
        match self.sample.iter_mut().find(|(other, _)| *other == key) {
            Some((_, seen)) if offset.saturating_sub(*seen) >= MIN_DISTANCE => {
                // Each key counts once.
                *seen = u64::MAX;
                self.returned += 1;
            }
            None if has_room => self.sample.push((key, offset)),
            _ => {}
        }
    }

    /// `finished` is the number of messages that have been finished by now.
    pub fn is_flood(&self, finished: u64, now: Instant) -> bool {
        let consumed = u32::try_from(finished.saturating_sub(self.finished_before)).unwrap_or(u32::MAX);
        self.do_keys_return() && now - self.began >= MIN_OBSERVATION.max(SORTING_TIME * consumed)
    }

    const fn do_keys_return(&self) -> bool {
        self.returned >= SAMPLE / 4
    }
}
