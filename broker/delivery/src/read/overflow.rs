//! Takes the messages of stored keys without loading their lanes, so that reading reaches the quiet keys after them.
//!
//! A message whose key may have an absent lane needs a lookup, and then a write of that lane. When such messages arrive faster than that,
//! they are appended to the *overflow lane* instead, in which consecutive ones cost a single run. It is stored like any lane, and
//! `regroup` moves its messages to their own lanes in the background. Three rules keep each key in order:
//!
//! 1. While the overflow lane has messages, it takes every message whose key is in the record's key filter.
//! 2. A key never leaves that filter. So a key that is not in it has no message in the overflow lane.
//! 3. If the filter is replaced, as in a restart, the lane becomes an ordinary former lane, and reading waits until it is regrouped.
//!    That is quick, because most of its messages only move to a new overflow lane.

use std::time::Duration;

use hqueue_metadata::Ordering;
use tokio::time::Instant;

use crate::ids::Run;
use crate::lanes::{Lane, LaneId, Lanes};
use crate::record::{self, Record};

/// A burst is over once the overflow lane has taken nothing for this long.
const BURST_GAP: Duration = Duration::from_secs(1);
/// Bounds how much longer a key waits if the filter has mistaken it for a stored one.
const MAX_BURST: Duration = Duration::from_secs(10);

/// Decides about the messages of one chunk.
#[derive(Clone, Copy, Debug)]
pub struct Overflow<'a> {
    record: &'a Record,
    /// An overflow lane begins once this many lookups are waiting.
    max_lookups: usize,
}

impl<'a> Overflow<'a> {
    /// Returns `None` if every message has to go to its own lane.
    pub fn new(lanes: &Lanes, record: Option<&'a Record>, allowance: usize) -> Option<Self> {
        let record = record?;
        // Lanes that are ready have to be loaded soon in any case, so the detour would only cost them another read.
        let may_begin = lanes.rules().ordering == Ordering::Key
            && record.absent().is_mostly_waiting(lanes)
            && !record.keys().is_loading()
            && !record::has_earlier_generation(lanes, record);
        (may_begin || lanes.overflow().is_some()).then(|| Self { record, max_lookups: record::page_size(allowance) })
    }

    /// Appends a run of this key to the overflow lane, if it belongs there. `is_moved` means that it comes from another lane.
    pub fn takes(self, lanes: &mut Lanes, key: LaneId, run: Run, is_moved: bool) -> bool {
        if !self.record.keys().may_have(key) {
            return false;
        }
        let existing = lanes.overflow().map(|(id, _)| id);
        if existing.is_none() && lanes.index().needing_lookups().len() < self.max_lookups {
            return false;
        }
        let id = append(lanes, existing, run, is_moved);
        lanes.note_overflow(id);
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
pub fn lane_for<'a>(lanes: &'a Lanes, record: Option<&Record>, key: LaneId) -> Option<&'a Lane> {
    let (_, lane) = lanes.overflow()?;
    record?.keys().may_have(key).then_some(lane)
}

/// When to sort the overflow lane, unless that is now.
///
/// Sorting takes a core, which the puts of a burst would have to share. So it waits for the end of the burst, as long as every key in the
/// lane is waiting anyway.
pub fn postponed_until(lanes: &Lanes, record: Option<&Record>) -> Option<Instant> {
    let growth = lanes.overflow_growth()?;
    let until = (growth.end + BURST_GAP).min(growth.start + MAX_BURST);
    (until > lanes.rules().now && record?.keys().has_only_waiting()).then_some(until)
}
