//! Takes messages without loading or storing their lanes, so that reading reaches the quiet keys after them.
//!
//! Two kinds of messages are much slower to sort than to read. Those of an absent lane need a lookup and a write. Those of a *crowd*,
//! which is a task with more ready keys than fit in memory, each need a new stored lane. When either kind arrives in bulk, it is appended
//! to the *overflow lane* instead, in which consecutive messages cost a single run. That lane is stored like any other, and `regroup`
//! moves its messages to their own lanes in the background. Two rules keep each key in order:
//!
//! 1. The overflow lane has a Bloom filter of its keys. Until it is empty, it takes every message whose key is in that filter.
//! 2. A restart loses the filter. The lane is then an ordinary former lane, and reading waits until it is regrouped. That is quick,
//!    because most of its messages only move to a new overflow lane.

use std::time::Duration;

use hqueue_metadata::Ordering;
use tokio::time::Instant;

use crate::ids::Run;
use crate::lanes::{Class, LANE_BYTES, Lane, LaneId, Lanes};
use crate::record::{self, Record};
use crate::tasks::TopicId;

/// A burst is over once the overflow lane has taken nothing for this long.
const BURST_GAP: Duration = Duration::from_secs(1);
/// Bounds how much longer a key waits if the filter has mistaken it for a stored one.
const MAX_BURST: Duration = Duration::from_secs(10);
/// The filter takes this fraction of the lanes' memory. That is precise for about fifteen times the keys that fit there.
const FILTER_SHARE: usize = 8;
/// Nearly every message of a crowd has another key. This is enough for a million of them at the smallest usual memory limit.
const CROWD_FILTER_SHARE: usize = 4;

/// Decides about the messages of one chunk.
#[derive(Clone, Copy, Debug)]
pub struct Overflow<'a> {
    record: &'a Record,
    allowance: usize,
    /// Lanes that are ready have to be loaded soon in any case, so the detour would only cost them another read.
    are_stored_keys_waiting: bool,
}

/// How a run has reached the overflow lane.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// It comes from another lane.
    pub is_moved: bool,
    pub is_in_crowd: bool,
}

impl<'a> Overflow<'a> {
    /// Returns `None` if every message has to go to its own lane.
    pub fn new(lanes: &Lanes, record: Option<&'a Record>, allowance: usize) -> Option<Self> {
        let record = record?;
        let may_begin = lanes.rules().ordering == Ordering::Key && !record::has_earlier_generation(lanes, record);
        (may_begin || lanes.overflow().is_some()).then(|| {
            let are_stored_keys_waiting = record.absent().is_mostly_waiting(lanes) && !record.keys().is_loading();
            Self { record, allowance, are_stored_keys_waiting }
        })
    }

    /// Whether a new key of this task would go straight to the record.
    pub fn is_crowded(self, lanes: &Lanes, task: TopicId) -> bool {
        let has_stored_keys = lanes.index().topics().get(task).is_some_and(|pool| pool.absent.contains_key(&Class::FIRST));
        // This stays below the quarter of the memory up to which an eviction keeps a crowd's runs.
        let has_room = |(_, lane): (LaneId, &Lane)| lane.backlog.gap().is_none() && lane.backlog.bytes() < self.allowance / 5;
        has_stored_keys && lanes.overflow().is_none_or(has_room)
    }

    /// Whether this former lane is the overflow lane of a crowd from before a restart.
    pub fn was_crowded(self, lanes: &Lanes, lane: &Lane) -> bool {
        let is_large = lane.backlog.count() > (self.allowance / LANE_BYTES) as u64;
        lane.is_unsorted() && (lanes.has_crowd() || (is_large && !self.are_stored_keys_waiting))
    }

    /// Appends a run of this key to the overflow lane, if it belongs there.
    pub fn takes(self, lanes: &mut Lanes, key: LaneId, run: Run, origin: Origin) -> bool {
        let existing = lanes.overflow().map(|(id, _)| id);
        let has_many_lookups = existing.is_some() || lanes.index().needing_lookups().len() >= record::page_size(self.allowance);
        let saves_lookup = self.are_stored_keys_waiting && has_many_lookups && self.record.keys().may_have(key);
        let saves_lane = origin.is_in_crowd && lanes.get(key).is_none();
        if !saves_lookup && !saves_lane && lane_for(lanes, key).is_none() {
            return false;
        }
        let now = lanes.rules().now;
        let id = append(lanes, existing, run, origin.is_moved);
        let unsorted = lanes.note_overflow(id, self.allowance / if saves_lane { CROWD_FILTER_SHARE } else { FILTER_SHARE });
        unsorted.add(key);
        unsorted.growth.end = now;
        unsorted.has_crowd |= saves_lane;
        true
    }
}

/// Appends a run to this lane of unsorted messages, or to a new one. Returns the lane.
pub fn append(lanes: &mut Lanes, id: Option<LaneId>, run: Run, is_moved: bool) -> LaneId {
    let add = |lane: &mut Lane| {
        lane.backlog.extend(run);
        lane.is_changed |= is_moved;
        lane.is_linked |= is_moved;
    };
    if let Some(id) = id
        && lanes.adjust(id, add).is_some()
    {
        return id;
    }
    let mut lane = Lane::unsorted();
    add(&mut lane);
    lanes.insert_unnamed(lane)
}

/// The overflow lane, if it may have messages of this key.
pub fn lane_for(lanes: &Lanes, key: LaneId) -> Option<&Lane> {
    let (_, lane) = lanes.overflow()?;
    lanes.unsorted()?.may_have(key).then_some(lane)
}

/// When to sort the overflow lane, unless that is now.
///
/// Sorting takes a core, which the puts of a burst would have to share. So it waits for the end of the burst, as long as every key in the
/// lane is waiting anyway.
pub fn postponed_until(lanes: &Lanes, record: Option<&Record>) -> Option<Instant> {
    let growth = &lanes.unsorted().filter(|unsorted| !unsorted.has_crowd)?.growth;
    let until = (growth.end + BURST_GAP).min(growth.start + MAX_BURST);
    (until > lanes.rules().now && record?.keys().has_only_waiting()).then_some(until)
}
