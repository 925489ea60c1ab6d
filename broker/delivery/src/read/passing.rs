//! Decides whether reading passes a backlog of more keys than are kept ready, to find the messages behind it.
//!
//! That costs a stored lane for each key, so it has two conditions. The consumer must be slow enough not to be held up by it. And a later
//! message must have a claim to go first: because it may be of another task, or because the keys of the backlog come back for further
//! turns. Unique keys of one task are served in the order of the log in any case.

use std::time::Duration;

use tokio::time::Instant;

use crate::lanes::{LaneId, Lanes};
use crate::record::Record;

/// With fewer messages that are ready, and none unread, there is no backlog.
const MIN_MESSAGES: u64 = 64;
/// The number of keys that are watched. A quarter of them have to come back, so that a few busy keys prove nothing.
const SAMPLE: usize = 32;
/// The few messages of one order or session are closer together than this, and fit among the keys that are kept ready.
const MIN_DISTANCE: u64 = 1000;
/// Storing, loading and deleting a lane takes up to this long. A subscriber that takes less per message is fast.
const STORING_TIME: Duration = Duration::from_micros(100);
/// A subscriber counts as fast until its batches have had this long to grow. A slow one has to make up for as much to become fast.
const WARM_UP: Duration = Duration::from_millis(200);
/// A fast subscriber may stall for this long, as in a garbage collection or a cold read.
const MAX_STALL: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct BacklogWatch {
    /// Keys, with the offset at which each was read.
    sample: Vec<(LaneId, u64)>,
    returned: usize,
    /// Another sample is taken at this offset. Each lasts twice as long as the previous one, so any number of keys is noticed.
    renew_at: u64,
    period: u64,
    /// Each finished message moves this by [`STORING_TIME`].
    fast_until: Instant,
    finished: u64,
    /// How many partitions the subscriber is working on, at about the speed of this one.
    pub partitions: u32,
}

impl BacklogWatch {
    /// Messages that wait for a time are no backlog, and must not keep an old sample in use when one begins.
    pub fn is_needed(lanes: &Lanes, record: Option<&Record>, has_unread: bool) -> bool {
        has_unread
            || lanes.index().tally().ready_messages >= MIN_MESSAGES
            || record.is_some_and(|record| record.has_absent_clean(lanes))
    }

    pub fn new(offset: u64, finished: u64, now: Instant) -> Self {
        let period = 4 * MIN_DISTANCE;
        let fast_until = now + WARM_UP;
        Self { sample: Vec::new(), returned: 0, renew_at: offset + period, period, fast_until, finished, partitions: 1 }
    }

    pub fn observe_key(&mut self, key: LaneId, offset: u64) {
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
    pub fn observe_progress(&mut self, finished: u64, now: Instant) {
        let before = std::mem::replace(&mut self.finished, finished);
        let messages = u32::try_from(finished.saturating_sub(before)).unwrap_or(u32::MAX);
        if messages > 0 {
            let from = self.fast_until.max(now.checked_sub(WARM_UP).unwrap_or(now));
            let earned = STORING_TIME * messages.saturating_mul(self.partitions);
            self.fast_until = (from + earned).min(now + MAX_STALL);
        }
    }

    pub fn is_fast(&self, now: Instant) -> bool {
        now < self.fast_until
    }

    /// From when reading passes the backlog, unless the subscriber speeds up.
    pub fn passes_from(&self, lanes: &Lanes) -> Option<Instant> {
        (has_several_tasks(lanes) || self.do_keys_return()).then_some(self.fast_until)
    }

    const fn do_keys_return(&self) -> bool {
        self.returned >= SAMPLE / 4
    }
}

pub(super) fn has_several_tasks(lanes: &Lanes) -> bool {
    lanes.roster().known.as_ref().is_some_and(|tasks| tasks.len() > 1)
}
