//! An operator's commands about one message, wherever it is in its lane.
//!
//! Only the front of a lane can be dead. So a later message leaves for a loose lane, which stays in the call if the message was in one.

use hqueue_protocol::stored::StoredMessage;

use super::poison::{SKIPPED, condemn};
use crate::ids::{Ordinal, ordinal};
use crate::lanes::{Calls, Class, Kind, Lane, LaneId, Lanes, detach};

/// What it takes to condemn a message of a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    Ready,
    /// The lane's first message has to be loaded.
    Front,
    /// The message's piece has to be loaded into the lane's patch.
    Piece,
    /// The lane has to be stored before it can have another patch.
    Write,
}

/// The current lane that has the message, or has a gap where it would be.
pub fn holder<'a>(lanes: &'a Lanes, message: &StoredMessage<'_>) -> Option<(LaneId, &'a Lane)> {
    let id = ordinal(message.id);
    let joined = lanes.rules().lane_of(Some(message)).and_then(|name| Some((name, lanes.get(name)?)));
    let holder = lanes.at(id).into_iter().chain(joined).find(|(_, lane)| lane.backlog.may_hold(id));
    holder.filter(|(_, lane)| lane.is_resolved && lane.class != Class::FORMER)
}

pub fn reach(lane: &Lane, message: Ordinal) -> Reach {
    let backlog = &lane.backlog;
    let is_in_patch = backlog.patch().is_some_and(|patch| patch.can_remove(message));
    if backlog.front().is_empty() {
        Reach::Front
    } else if message == lane.first() || message >= backlog.paged_to() || message < lane.dead_to() || is_in_patch {
        Reach::Ready
    } else if lane.is_in_write || backlog.patch().is_some_and(|patch| !patch.ids().is_empty()) {
        Reach::Write
    } else {
        Reach::Piece
    }
}

/// Condemns an ordinary message, or asks for the part of its lane that is missing.
pub fn interrupt(lanes: &mut Lanes, calls: &mut Calls, message: &StoredMessage<'_>) {
    let Some((id, lane)) = holder(lanes, message) else { return };
    let at = ordinal(message.id);
    match reach(lane, at) {
        Reach::Ready => _ = condemn_alone(lanes, calls, false, id, at),
        Reach::Front => _ = lanes.adjust(id, |lane| lane.needed_to = lane.needed_to.max(lane.first() + 1)),
        Reach::Piece => _ = lanes.adjust(id, |lane| lane.backlog.search(at)),
        Reach::Write => {}
    }
}

/// Condemns a message that is [within reach](Reach::Ready), and no other. Returns the lane that has it now.
pub fn condemn_alone(lanes: &mut Lanes, calls: &mut Calls, is_redelivery: bool, id: LaneId, message: Ordinal) -> Option<LaneId> {
    let lane = lanes.get(id)?;

    let mut parts = vec![id];
    let mut own = id;
    if message >= lane.dead_to() {
        if lane.kind.is_loose() {
            parts.extend(detach::split(lanes, id, message + 1));
            own = detach::split(lanes, id, message).unwrap_or(id);
        } else if message > lane.first() {
            own = take_out(lanes, id, message)?;
        }
        lanes.update(own, |lane| condemn(lane, message + 1, SKIPPED));
    }
    if own != id {
        parts.push(own);
    }
    let mut calls = calls.iter_mut().filter(|call| call.is_redelivery == is_redelivery);
    if let Some(call) = calls.find(|call| call.lanes.iter().any(|(other, _)| *other == id)) {
        call.lanes.retain(|(other, _)| *other != id);
        call.lanes.extend(parts.into_iter().filter_map(|part| Some((part, lanes.get(part)?.flight?))));
    }
    // The record has to cover it, or a restart would send it.
    let run = lanes.get(own)?.backlog.run_of(message)?;
    lanes.touch(run.from(message + 1).start);
    Some(own)
}

/// Moves a message from behind the front of its lane into a loose one.
fn take_out(lanes: &mut Lanes, id: LaneId, message: Ordinal) -> Option<LaneId> {
    let aside = lanes.update(id, |lane| {
        let mut aside = Lane::new(Kind::Loose, lane.generation);
        aside.backlog.push(lane.backlog.remove(message)?);
        aside.flight = lane.flight.filter(|to| message < *to).map(|_| message + 1);
        aside.is_changed = true;
        aside.is_linked = true;
        lane.is_linked = true;
        Some(aside)
    })??;
    Some(lanes.insert_unnamed(aside))
}

/// Ends the wait of a message, as a `resume` does.
pub fn resume(lanes: &mut Lanes, message: Ordinal) {
    let Some((id, _)) = lanes.at(message).filter(|(_, lane)| lane.is_waiting() && lane.flight.is_none()) else { return };
    detach::split(lanes, id, message + 1);
    let own = detach::split(lanes, id, message).unwrap_or(id);
    lanes.update(own, |lane| lane.setback().resume(message));
}
