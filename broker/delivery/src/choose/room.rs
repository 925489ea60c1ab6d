//! The rule for the next read, and for when lanes have to leave memory.
//!
//! Reading continues until enough quiet lanes are ready, so it passes whatever waits or has a backlog. `read/passing.rs` says when it
//! goes on to the end of the partition.

use hqueue_metadata::Ordering;
use tokio::time::Instant;

use super::policy::Policy;
use super::selector::Leader;
use crate::call::Capacity;
use crate::lanes::{Class, Classes, History, LANE_BYTES, Lane, Lanes, RUN_BYTES};
use crate::read::regroup::{self, MAX_LINKED_BYTES};
use crate::read::{Cursor, overflow};
use crate::record::{self, Record};

/// Reading may exceed the memory by this many messages if nothing can be evicted, so that delivery never stops for lack of it.
const MIN_READ: usize = 8;
/// A read that only has to show whether there is a backlog. It covers a trickle of jobs, and takes little of the memory for passing one.
const SHORT_READ: u32 = 8;
/// Messages that are skipped or given up are read this many at a time, however small the batches are.
const BULK_READ: u32 = 1000;
/// Even with the longest key, the lanes that one call detaches then add little more than a megabyte to a write.
const MAX_DETACHED_PER_CALL: usize = 1000;
/// Detached lanes may exceed the memory by this much, so that calls go on during a write. It is one for each of the most connections.
const DETACHED_SLACK: usize = 256 * LANE_BYTES;

/// What limits reading.
#[derive(Clone, Copy, Debug)]
pub struct Room<'a> {
    pub policy: &'a Policy,
    pub lanes: &'a Lanes,
    pub record: Option<&'a Record>,
    pub cursor: &'a Cursor,
    /// The memory that all lanes may take.
    pub allowance: usize,
    /// Messages from the oldest unfinished one to the last one read.
    pub span: u64,
}

impl Room<'_> {
    /// Whether reading goes on to the end, however many quiet lanes are ready.
    pub fn is_passing(&self) -> bool {
        self.cursor.is_read_to_end() || self.passes_from().is_some_and(|from| from <= self.lanes.rules().now)
    }

    pub fn passes_from(&self) -> Option<Instant> {
        self.cursor.backlog()?.passes_from(self.lanes)
    }

    /// Whether the subscriber works through a backlog so quickly that the broker's reads and writes could hold it up.
    pub fn is_fast(&self) -> bool {
        self.cursor.backlog().is_some_and(|backlog| backlog.is_fast(self.lanes.rules().now))
    }

    /// How many more messages fit in `--max-span`.
    #[inline]
    pub fn span_left(&self) -> u32 {
        u32::try_from(self.policy.max_span.saturating_sub(self.span)).unwrap_or(u32::MAX)
    }

    /// How many more messages may be read. Unless reading passes them, quiet lanes are not evicted, so they get only half of the memory.
    pub fn left(&self, is_passing: bool) -> u32 {
        let tally = self.lanes.index().tally();
        let mut bytes = self.allowance.saturating_sub(tally.bytes);
        if self.is_tidy() {
            bytes = bytes.max(MIN_READ * LANE_BYTES);
        }
        if !is_passing {
            bytes = bytes.min((self.allowance / 2).saturating_sub(tally.quiet_bytes));
        }
        let messages_per_run = self.cursor.messages_per_run() as usize;
        let messages = match self.lanes.rules().ordering {
            Ordering::Partition => bytes / RUN_BYTES * messages_per_run,
            Ordering::Key => bytes / (LANE_BYTES + RUN_BYTES),
            Ordering::None => bytes / (LANE_BYTES + RUN_BYTES) * messages_per_run,
        };
        self.span_left().min(u32::try_from(messages).unwrap_or(u32::MAX))
    }

    /// How many messages to read before the next call. `cached` is the size of the bodies in memory.
    pub fn wanted(&self, leader: Option<Leader<'_>>, capacity: Capacity, cached: usize) -> u32 {
        let lanes = self.lanes;
        if self.policy.ordering == Ordering::Key {
            return self.wanted_before_call(leader.is_some());
        }
        let tally = lanes.index().tally();
        let quiet = u32::try_from(tally.quiet_messages).unwrap_or(u32::MAX);
        let is_held = self.policy.ordering == Ordering::Partition
            && tally.messages > 0
            && lanes.get(lanes.rules().lane_of_key(&[])).is_some_and(|lane| !lane.backlog.is_empty());
        let wanted = match leader.map(|leader| leader.lane) {
            None if is_held || quiet > 0 => 0,
            None if self.cursor.restored().is_some() => capacity.messages.max(BULK_READ),
            None => capacity.messages,
            // A new message goes before a retry, unless it has to wait for it.
            Some(lane) if Classes::RETRIES.has(lane.class) && !is_held && quiet == 0 => capacity.messages,
            Some(lane) if lane.history() == History::Clean && (1..capacity.bytes / 2).contains(&cached) => {
                capacity.messages.saturating_sub(quiet)
            }
            Some(_) => 0,
        };
        wanted.min(self.left(self.is_passing()))
    }

    /// The same under key ordering. Passing a backlog can take seconds, so it happens in the background and no call waits for it.
    pub fn wanted_before_call(&self, can_send: bool) -> u32 {
        if can_send && self.cursor.has_unread() && self.is_passing() { 0 } else { self.wanted_by_key(can_send) }
    }

    /// How many messages are worth reading under key ordering. While there is something to send, small reads are not worth their overhead.
    pub fn wanted_by_key(&self, can_send: bool) -> u32 {
        let is_passing = self.is_passing();
        let quiet = u32::try_from(self.lanes.index().tally().quiet_lanes).unwrap_or(u32::MAX);
        let wanted = if is_passing { self.policy.window } else { self.policy.window.saturating_sub(quiet) };
        let wanted = wanted.min(self.left(is_passing));
        let window = u32::try_from(self.allowance / 2 / LANE_BYTES).unwrap_or(u32::MAX).min(self.policy.window);
        let is_small = wanted < (window / 8).max(1);
        if can_send && is_small { self.wanted_to_notice_backlog() } else { wanted }
    }

    /// With little memory, the quiet lanes fill their half before they are enough to count as a backlog. Nothing would then pass them.
    /// A short read either finds all later messages, or leaves some unread, which counts as a backlog too.
    fn wanted_to_notice_backlog(&self) -> u32 {
        if self.cursor.awaits_backlog(self.lanes) { self.left(true).min(SHORT_READ) } else { 0 }
    }

    /// How many messages to read because they have been given up. Each read waits for the letters of the previous one.
    pub fn wanted_to_give_up(&self) -> u32 {
        let is_behind = self.cursor.mark().next() < self.lanes.rules().given_up_below;
        if is_behind && self.lanes.index().count(Class::DEAD) == 0 { self.left(true).min(BULK_READ) } else { 0 }
    }

    /// How many messages of each former lane the next step of regrouping may take, if there is such a step.
    pub fn regroup_depth(&self) -> Option<u64> {
        let (_, lane) = regroup::next_lane(self.lanes, self.record)?;
        // Without the key filter, each unsorted message would need a lookup.
        if self.is_cramped() || (lane.is_unsorted() && self.record.is_some_and(|record| record.keys().is_loading())) {
            return None;
        } else if record::has_former(self.lanes, self.record) {
            return Some(u64::MAX);
        } else if overflow::postponed_until(self.lanes, self.record).is_some() && !self.cursor.is_read_to_end() {
            return None;
        }
        // The overflow lane is sorted while reading goes on, so it leaves reading a sixteenth of the memory. Its quiet keys may take more
        // than the half that new ones get, which could otherwise starve them.
        let tally = self.lanes.index().tally();
        let has_enough_ready = tally.quiet_bytes >= self.allowance / 8 * 5 && !self.is_passing();
        if has_enough_ready || self.needs_eviction() || self.lanes.index().needing_lookups().len() > 0 {
            return None;
        }
        let bytes = (self.allowance / 16 * 15).saturating_sub(tally.bytes).min(self.allowance / 8);
        Some((bytes / (LANE_BYTES + RUN_BYTES)).max(MIN_READ) as u64)
    }

    /// Whether no later message of this lane's key or name has been stored. `can_read`: the partition has grown since the last read.
    pub fn is_last_of_subject(&self, lane: &Lane, can_read: bool) -> bool {
        let has_unsorted = self.lanes.overflow().is_some() || record::has_former(self.lanes, self.record);
        lane.kind.has_subject() && lane.backlog.count() == 1 && !can_read && !self.cursor.has_unread() && !has_unsorted
    }

    /// Whether quiet lanes may be evicted too.
    pub fn evicts_quiet(&self) -> bool {
        // Reading stops at half of the memory, so more than three quarters have come from the record, as after a restart.
        let has_absent = self.record.is_some_and(|record| !record.absent().is_empty());
        let is_overloaded = has_absent && self.lanes.index().tally().quiet_bytes >= self.allowance / 4 * 3;
        self.is_passing() || self.cursor.has_claim() || is_overloaded || record::has_former(self.lanes, self.record)
    }

    /// Whether so much memory is in use that lanes should be stored and evicted. Less than a quarter of it is not worth a write.
    pub fn needs_eviction(&self) -> bool {
        let tally = self.lanes.index().tally();
        let is_full = record::is_nearly_full(self.lanes, self.allowance)
            && (tally.bytes - tally.quiet_bytes > self.allowance / 4 || self.evicts_quiet())
            && !self.is_tidy();
        is_full || self.must_store_moves()
    }

    /// Whether the memory is full, and a write of the record would free some.
    pub fn is_cramped(&self) -> bool {
        (self.lanes.index().tally().bytes >= self.allowance && self.needs_eviction()) || self.must_store_moves()
    }

    /// How many runs a call may detach. The calls of all connections share a quarter of the memory.
    pub fn detachable(&self, connections: u32) -> usize {
        (self.allowance / 4 / LANE_BYTES / connections.max(1) as usize).clamp(1, MAX_DETACHED_PER_CALL)
    }

    /// It is above what loading can reach, so that due retries alone do not stop the calls.
    pub const fn max_detached_bytes(&self) -> usize {
        self.allowance / 4 * 5 + DETACHED_SLACK
    }

    /// Whether calls have to wait for the record, because detached messages fail faster than it takes them.
    pub fn is_congested(&self) -> bool {
        let tally = self.lanes.index().tally();
        let is_over = tally.linked_bytes >= 2 * MAX_LINKED_BYTES || tally.detached_bytes > self.max_detached_bytes();
        is_over && self.needs_eviction()
    }

    fn must_store_moves(&self) -> bool {
        self.lanes.index().tally().linked_bytes >= MAX_LINKED_BYTES
            && (self.lanes.rules().has_parallel || self.lanes.overflow().is_some() || record::has_former(self.lanes, self.record))
    }

    fn is_tidy(&self) -> bool {
        self.record.is_some_and(|record| record.is_tidy(self.lanes))
    }
}
