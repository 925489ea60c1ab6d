//! The rule for the next read.
//!
//! Reading continues until enough quiet lanes are ready, so it passes whatever waits or has a backlog. In a flood with more keys than
//! that, every key looks quiet at first. Such a flood is recognised by its keys coming back, and reading then goes on to the end.

use std::time::Duration;

use hqueue_metadata::Ordering;
use tokio::time::Instant;

use super::event::Capacity;
use super::lanes::{Class, Classes, History, LANE_BYTES, LaneId, Lanes, RUN_BYTES};
use super::policy::Policy;
use super::selector::Head;

/// Reading may exceed the memory by this many messages if nothing can be evicted, so that delivery never stops for lack of it.
const MIN_READ: usize = 8;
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

/// What limits reading.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    /// The memory that all lanes may take.
    pub allowance: usize,
    /// Nothing is left to store or evict.
    pub is_tidy: bool,
    pub is_flood: bool,
    /// Messages from the oldest unfinished one to the last one read.
    pub span: u64,
    /// The average in the last read.
    pub messages_per_run: u32,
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

impl Room {
    /// How many more messages fit in `--max-span`.
    pub fn span_left(self, policy: Policy) -> u32 {
        u32::try_from(policy.max_span.saturating_sub(self.span)).unwrap_or(u32::MAX)
    }

    /// How many more messages the memory has room for. Quiet lanes are not evicted, so they get only half of it.
    pub fn memory_left(self, lanes: &Lanes) -> u32 {
        let tally = lanes.index().tally();
        let mut bytes = self.allowance.saturating_sub(tally.bytes);
        if self.is_tidy {
            bytes = bytes.max(MIN_READ * LANE_BYTES);
        }
        if !self.is_flood {
            bytes = bytes.min((self.allowance / 2).saturating_sub(tally.quiet_bytes));
        }
        let messages = match lanes.rules.ordering {
            Ordering::Partition => bytes / RUN_BYTES * self.messages_per_run as usize,
            Ordering::Key => bytes / (LANE_BYTES + RUN_BYTES),
            Ordering::None => bytes / (LANE_BYTES + RUN_BYTES) * self.messages_per_run as usize,
        };
        u32::try_from(messages).unwrap_or(u32::MAX)
    }

    pub fn left(self, policy: Policy, lanes: &Lanes) -> u32 {
        self.span_left(policy).min(self.memory_left(lanes))
    }

    /// Under key ordering, how many messages to read. While there is something to send, small reads are not worth their overhead.
    pub fn wanted_by_key(self, policy: Policy, lanes: &Lanes, can_send: bool) -> u32 {
        let quiet = u32::try_from(lanes.index().count_all(Classes::QUIET)).unwrap_or(u32::MAX);
        let wanted = if self.is_flood { policy.window } else { policy.window.saturating_sub(quiet) };
        let wanted = wanted.min(self.left(policy, lanes));
        let window = u32::try_from(self.allowance / 2 / LANE_BYTES).unwrap_or(u32::MAX).min(policy.window);
        if can_send && wanted < window / 8 { 0 } else { wanted }
    }

    /// Under the other orderings, how many messages to read: one call's worth. `cached` is the size of the bodies in memory.
    pub fn wanted_in_order(
        self,
        policy: Policy,
        lanes: &Lanes,
        head: Option<Head<'_>>,
        capacity: Capacity,
        cached: usize,
    ) -> u32 {
        let quiet = u32::try_from(lanes.index().tally().quiet_messages).unwrap_or(u32::MAX);
        let is_held = policy.ordering == Ordering::Partition
            && lanes.get(lanes.rules.naming.of_key(&[])).is_some_and(|lane| !lane.backlog.is_empty());
        let wanted = match head {
            None if is_held || quiet > 0 => 0,
            None => capacity.messages,
            // A new message goes before a retry, unless it has to wait for it.
            Some(head) if matches!(head.lane.class, Class::RETRY | Class::FAILED) && !is_held && quiet == 0 => capacity.messages,
            Some(head) if head.lane.history() == History::Clean && (1..capacity.bytes / 2).contains(&cached) => {
                capacity.messages.saturating_sub(quiet)
            }
            Some(_) => 0,
        };
        wanted.min(self.left(policy, lanes))
    }
}
