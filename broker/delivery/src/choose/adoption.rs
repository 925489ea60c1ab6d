//! Turns a job that a worker is already running into a call.

use std::collections::BTreeMap;

use hqueue_metadata::Ordering;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use smallvec::SmallVec;

use super::room::Room;
use crate::call::Request;
use crate::ids::{Ordinal, Run, id_of, ordinal};
use crate::lanes::{CallState, Calls, Class, Group, Kind, Lane, LaneId, Lanes, NextTurn, OpenCall, detach};
use crate::read::regroup::MAX_LINKED_BYTES;
use crate::record;
use crate::topic_runs::TopicRuns;

/// A default batch, so that the search holds no more memory than a call.
const READ_MESSAGES: u32 = 1000;
/// A job that lies further than this beyond the recorded progress is left over from before a seek.
const MAX_DISTANCE: u64 = 200_000;

/// Why a running job does not become a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unadopted {
    /// One of its messages is finished or out of reach, or it would overtake an unfinished one.
    Never,
    /// Another call is in the way, which may be about to end.
    NotYet,
    /// It depends on results that are still awaited, or the store has failed. Nothing is sent before the next `Recovery::Collect`.
    Later,
}

/// The next step of an adoption.
#[derive(Debug)]
pub enum Adoption {
    /// Only this many of the job's messages have been read.
    Unread(usize),
    /// The record's pending scans have to be run.
    Load,
    /// This message may be in a parallel lane, from which [`uncover`] has to take it.
    Hidden(Ordinal),
    /// The call has begun. Its request has no bodies.
    Done(Request),
}

/// The next step toward a call for messages that a worker already holds. Their lanes must have been loaded.
pub fn adopt(
    lanes: &mut Lanes,
    calls: &mut Calls,
    ids: &[MessageId],
    read_to: Ordinal,
    is_redelivery: bool,
) -> Result<Adoption, Unadopted> {
    if !ids.is_sorted_by(|a, b| a < b) {
        return Err(Unadopted::Never);
    }
    let last = ordinal(*ids.last().ok_or(Unadopted::Never)?);
    // Each lane of the job by its next message, and the runs that were matched.
    let mut expected: BTreeMap<Ordinal, LaneId> = BTreeMap::new();
    let mut taken: Vec<(LaneId, Run)> = Vec::new();
    for id in ids.iter().copied().map(ordinal).take_while(|id| *id <= read_to) {
        let lane_id = match expected.remove(&id) {
            Some(lane) => lane,
            None => match lane_beginning_with(lanes, calls, id, is_redelivery)? {
                Some(lane) => lane,
                None => return Ok(Adoption::Hidden(id)),
            },
        };
        let lane = lanes.get(lane_id).ok_or(Unadopted::Never)?;
        if !lane.is_resolved || lane.backlog.gap().is_some_and(|gap| gap.gap_start.first <= last) {
            lanes.adjust(lane_id, |lane| lane.needed_to = lane.needed_to.max(last + 1));
            return Ok(Adoption::Load);
        }
        taken.push((lane_id, message_from(lane, id).ok_or(Unadopted::Never)?));
        expected.extend(message_from(lane, id + 1).map(|next| (next.first, lane_id)));
    }
    if last > read_to {
        return Ok(Adoption::Unread(taken.len()));
    }
    begin_call(lanes, calls, &taken, is_redelivery).map(Adoption::Done).ok_or(Unadopted::Never)
}

/// How many messages to read in search of a job, of which `found` have been read. `None` if the search is pointless.
pub fn next_read(room: Room<'_>, found: usize) -> Option<u32> {
    let is_overtaking = room.policy.ordering == Ordering::Partition && record::unfinished(room.lanes, room.record) > found as u64;
    let is_near = room.cursor.offset().saturating_sub(room.lanes.touched().offset) < MAX_DISTANCE;
    let messages = room.left(true).min(READ_MESSAGES);
    (is_near && !is_overtaking && messages > 0).then_some(messages)
}

/// Detaches the runs of a parallel lane up to a [hidden](Adoption::Hidden) message, because a key's jobs finish and are named in any
/// order. If more of the lane is needed, the record's pending scans load it. Detached lanes may take `max_bytes`.
pub fn uncover(lanes: &mut Lanes, message: &StoredSlice, max_bytes: usize) -> Result<(), Unadopted> {
    let joined = lanes.rules().lane_of(message.messages().flatten().next().as_ref());
    let id = joined.and_then(Group::of_parallel).ok_or(Unadopted::Never)?.lane();
    let message = ordinal(message.first);
    loop {
        let lane = lanes.get(id).ok_or(Unadopted::Never)?;
        let tally = lanes.index().tally();
        if !lane.is_resolved {
            return Ok(());
        } else if lane.backlog.is_empty() || lane.first() > message {
            return Err(Unadopted::Never);
        } else if lane.class == Class::DEAD || tally.linked_bytes >= 2 * MAX_LINKED_BYTES || tally.detached_bytes > max_bytes {
            return Err(Unadopted::NotYet);
        }
        let Some(end) = lane.backlog.front().front().map(|run| run.end()) else {
            lanes.adjust(id, |lane| lane.needed_to = lane.needed_to.max(lane.first() + 1));
            return Ok(());
        };
        detach::detach(lanes, id, end.min(message + 1), false);
        if message < end {
            return Ok(());
        }
    }
}

/// Returns `None` if the message is in a parallel lane, or may be.
fn lane_beginning_with(lanes: &mut Lanes, calls: &Calls, id: Ordinal, is_redelivery: bool) -> Result<Option<LaneId>, Unadopted> {
    let is_ahead = |(lane, _): &(LaneId, Ordinal)| lanes.get(*lane).is_some_and(|lane| lane.backlog.is_known_to_hold(id));
    if calls.iter().filter(|call| call.is_redelivery == is_redelivery).flat_map(|call| &call.lanes).any(is_ahead) {
        return Err(Unadopted::NotYet);
    }
    let unsorted = lanes.overflow().filter(|(_, lane)| lane.backlog.may_hold(id));
    let Some((lane_id, lane)) = lanes.at(id).or(unsorted) else {
        return if lanes.rules().has_parallel { Ok(None) } else { Err(Unadopted::Never) };
    };
    // A redriven message that only waits must not displace a job that has already begun.
    let is_key_in_call = || calls.iter().flat_map(|call| &call.lanes).any(|(other, _)| *other == lane_id);
    match lane.class {
        Class::DEAD | Class::BLOCKED => Err(Unadopted::Never),
        Class::FORMER => Err(Unadopted::NotYet),
        _ if lane.flight.is_some() || (lane.is_lent && is_key_in_call()) => Err(Unadopted::NotYet),
        _ if lane.kind == Kind::Parallel && !lane.is_resolved => Ok(None),
        _ if lane.kind == Kind::Parallel => Ok(detach::detach(lanes, lane_id, id + 1, false).first().map(|(id, _)| *id)),
        _ => Ok(Some(detach::split(lanes, lane_id, id).unwrap_or(lane_id))),
    }
}

fn begin_call(lanes: &mut Lanes, calls: &mut Calls, taken: &[(LaneId, Run)], is_redelivery: bool) -> Option<Request> {
    let leader = taken.first()?.0;
    let trouble = lanes.get(leader)?.trouble().unwrap_or_default();
    let id = calls.next_id();
    let mut request =
        Request { call: id, attempts: trouble.attempts, suspicion: trouble.suspicion, is_redelivery, ..Request::default() };
    for ((_, earlier), (_, later)) in taken.iter().zip(taken.iter().skip(1)) {
        if later.start.after > earlier.first {
            request.gaps.push(id_of(earlier.first + 1)..=id_of(later.start.after));
        }
    }
    let ends: BTreeMap<LaneId, Ordinal> = taken.iter().map(|(lane, message)| (*lane, message.end())).collect();
    let parts = taken.iter().map(|(_, message)| (message.first, message.end())).collect();
    let call = OpenCall {
        id,
        state: CallState::Sent,
        began: lanes.rules().now,
        epoch: None,
        parts,
        topics: TopicRuns::default(),
        lanes: ends.into_iter().collect(),
        groups: SmallVec::new(),
        is_late: false,
        leader,
        next_turn: NextTurn::default(),
        is_redelivery,
    };
    calls.begin(call, lanes);
    Some(request)
}

/// The lane's first message from this id on, as a run of one.
fn message_from(lane: &Lane, id: Ordinal) -> Option<Run> {
    let front = lane.backlog.front();
    let run = front.get(front.partition_point(|run| run.end() <= id))?.from(id);
    Some(Run { count: 1, ..run })
}
