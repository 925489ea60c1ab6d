//! Clears skipped jobs out of the way of a claim.
//!
//! The former owner went on with a key after their dead letters, which its record may not show yet. They never run, so later jobs may pass them.

use hqueue_protocol::id::MessageId;

use super::search::{Found, Scope, Search, Step};
use crate::choose::adoption::Unadopted;
use crate::fail::{poison, skips};
use crate::ids::{id_of, ordinal};
use crate::lanes::{Lane, LaneId};

/// Each job gets a lane of its own. After this many, their letters and the record get a turn to free that memory.
const JOBS_PER_TURN: u32 = 256;

#[derive(Debug, Default)]
pub(super) struct Clearing {
    /// The way is as clear as it gets for the messages up to this one.
    done_to: Option<MessageId>,
    /// The message whose way is being cleared, and its lane.
    target: Option<(MessageId, Option<LaneId>)>,
    in_turn: u32,
}

/// Sets aside the skipped jobs at the front of this message's lane. The messages of a claim must come in ascending order.
pub(super) fn clear_way(scope: &mut Scope<'_>, search: &mut Search, id: MessageId) -> Step<()> {
    if scope.lanes.skips().is_empty() || search.clearing.done_to >= Some(id) {
        return Ok(());
    }
    if let Some(lane) = lane_of(scope, search, id)? {
        while clear_first(scope, search, lane, id)? {}
    }
    search.clearing.done_to = Some(id);
    Ok(())
}

fn lane_of(scope: &Scope<'_>, search: &mut Search, id: MessageId) -> Step<Option<LaneId>> {
    if let Some((_, lane)) = search.clearing.target.filter(|(target, _)| *target == id) {
        return Ok(lane);
    }
    let slice = search.message_with_lane(scope, id)?;
    let lane = scope.lanes.rules().lane_of(slice.messages().flatten().next().as_ref());
    search.clearing.target = Some((id, lane));
    Ok(lane)
}

/// Returns false if no skipped job is in the way.
fn clear_first(scope: &mut Scope<'_>, search: &mut Search, lane_id: LaneId, id: MessageId) -> Step<bool> {
    let is_in_way = |lane: &&Lane| !lane.backlog.is_empty() && lane.first() < ordinal(id) && lane.flight.is_none();
    let Some(lane) = scope.lanes.get(lane_id).filter(is_in_way) else { return scope.read_to(id).map(|()| false) };
    let first = lane.first();
    if !lane.is_resolved || lane.backlog.front().is_empty() {
        scope.lanes.adjust(lane_id, |lane| lane.needed_to = lane.needed_to.max(first + 1));
        return Err(Found::NeedsScan(scope.pending_scans()));
    }
    if first >= lane.dead_to() {
        let slice = search.message(id_of(first))?;
        if !slice.messages().flatten().all(|message| scope.lanes.skips().covers(&message)) {
            return Ok(false);
        }
    }
    let is_cramped = scope.room().is_cramped();
    if is_cramped && search.clearing.in_turn == 0 {
        return Err(Found::Refused(Unadopted::NotYet));
    } else if is_cramped || search.clearing.in_turn == JOBS_PER_TURN {
        return Err(Found::NeedsPause);
    }
    search.clearing.in_turn += 1;
    if first >= lane.dead_to() {
        skips::condemn_front(scope.lanes, lane_id, first + 1);
    }
    poison::set_one_aside(scope.lanes, first);
    Ok(true)
}
