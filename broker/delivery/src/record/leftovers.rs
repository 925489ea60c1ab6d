//! Lets a stored backlog drain while the record cannot be written, as on a full disk.
//!
//! A finished lane normally stays in memory until a write has deleted its rows. Without writes, such lanes would fill the memory and stop
//! delivery. So they are dropped, and their rows become *leftovers*, which are loaded and deleted once writes succeed again.
//!
//! Memory keeps no list of them. Instead, this holds among the rows of ready classes: **every leftover is older than every absent lane.**
//! A lane is dropped only if no absent one is as old, and no lane that is as old as a leftover is evicted. To keep dropping, ready lanes
//! are loaded oldest first meanwhile.

use std::collections::BTreeSet;

use super::absent::Absent;
use crate::ids::Ordinal;
use crate::lanes::{Group, Kind, Lane, LaneId, Lanes, Stored};

#[derive(Debug, Default)]
pub struct Leftovers {
    /// The head still counts them, because a restart takes them for unfinished.
    pub(super) rows: Absent,
    /// Their places are below this.
    below: Ordinal,
}

impl Leftovers {
    /// Whether this stored lane is finished, given that it is not in memory.
    pub const fn covers(&self, stored: Stored) -> bool {
        stored.is_ready_below(self.limit())
    }

    pub(super) const fn limit(&self) -> Ordinal {
        if self.rows.is_empty() { 0 } else { self.below }
    }

    pub(super) fn add(&mut self, id: LaneId, stored: Stored) {
        self.below = self.limit().max(stored.place + 1);
        self.rows.add(id, stored);
    }
}

/// The finished lanes that can become leftovers.
pub(super) fn droppable(lanes: &Lanes, absent: &Absent) -> Vec<(LaneId, Stored)> {
    let moved = lanes.iter().filter(|(_, lane)| lane.is_linked && !lane.backlog.is_empty());
    let has_moved_aside = moved.clone().any(|(_, lane)| lane.kind == Kind::Loose);
    let moved: BTreeSet<Group> = moved.map(|(id, _)| Group::of(id)).collect();
    let limit = absent.oldest_ready().map_or(Ordinal::MAX, |(place, _)| place);
    let row_of = |(id, lane): (LaneId, &Lane)| {
        let stored = lane.stored.filter(|stored| stored.is_ready_below(limit))?;
        let is_finished = lane.backlog.is_empty() && lane.flight.is_none() && !lane.is_lent;
        let has_plain_rows =
            !lane.is_in_write && !lane.backlog.has_pieces() && lane.generation == lanes.rules().naming.generation;
        // Its row may name a message that is now unfinished in another lane. Both then have to change in one write.
        let is_linked = lane.is_linked && (has_moved_aside || moved.contains(&Group::of(id)));
        (is_finished && has_plain_rows && !is_linked).then_some((id, stored))
    };
    lanes.iter().filter_map(row_of).collect()
}
