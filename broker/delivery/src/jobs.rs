//! Turns a job that a worker is already running into a call.

use std::collections::BTreeMap;

use hqueue_metadata::Ordering;
use hqueue_protocol::id::MessageId;

use super::calls::OpenCall;
use super::event::Request;
use super::ids::{Ordinal, Run, id_of, ordinal};
use super::lanes::{Class, Kind, Lane, LaneId};
use super::machine::Delivery;
use super::selector::take_off;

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
}

/// The next step of an adoption.
#[derive(Debug)]
pub enum Adoption {
    Read(u32),
    /// The record's pending scans have to be run.
    Load,
    /// The call has begun. Its request has no bodies.
    Done(Request),
}

impl Delivery {
    /// The next step toward a call for messages that a worker already holds. Their lanes must have been loaded.
    pub fn adopt(&mut self, ids: &[MessageId], can_read: bool) -> Result<Adoption, Unadopted> {
        let last = ids.last().filter(|_| ids.is_sorted_by(|a, b| a < b)).copied().map(ordinal).ok_or(Unadopted::Never)?;
        if self.view().is_changing() {
            return Err(Unadopted::NotYet);
        }
        let read_to = self.cursor.mark().after;
        // Each lane of the job by its next message, and the runs that were matched.
        let mut expected: BTreeMap<Ordinal, LaneId> = BTreeMap::new();
        let mut taken: Vec<(LaneId, Run)> = Vec::new();
        for id in ids.iter().copied().map(ordinal).take_while(|id| *id <= read_to) {
            let lane_id = match expected.remove(&id) {
                Some(lane) => lane,
                None => self.lane_beginning_with(id)?,
            };
            let lane = self.lanes.get(lane_id).ok_or(Unadopted::Never)?;
            if !lane.is_resolved || lane.backlog.gap().is_some_and(|gap| gap.gap_start.first <= last) {
                self.lanes.adjust(lane_id, |lane| lane.needed_to = lane.needed_to.max(last + 1));
                return Ok(Adoption::Load);
            }
            taken.push((lane_id, message_from(lane, id).ok_or(Unadopted::Never)?));
            expected.extend(message_from(lane, id + 1).map(|next| (next.first, lane_id)));
        }
        if last > read_to {
            let is_overtaking = self.policy.ordering == Ordering::Partition && self.view().unfinished() > taken.len() as u64;
            let is_near = self.cursor.offset.saturating_sub(self.lanes.touched.offset) < MAX_DISTANCE;
            let room = self.view().room_at_most().min(READ_MESSAGES);
            return if can_read && is_near && !is_overtaking && room > 0 {
                Ok(Adoption::Read(room))
            } else {
                Err(Unadopted::Never)
            };
        }
        self.begin_adopted(&taken).map(Adoption::Done).ok_or(Unadopted::Never)
    }

    fn lane_beginning_with(&mut self, id: Ordinal) -> Result<LaneId, Unadopted> {
        let is_ahead = |(lane, _): &(LaneId, Ordinal)| self.lanes.get(*lane).is_some_and(|lane| lane.backlog.may_hold(id));
        if self.calls.iter().flat_map(|call| &call.lanes).any(is_ahead) {
            return Err(Unadopted::NotYet);
        }
        let (lane_id, lane) = self.lanes.at(id).ok_or(Unadopted::Never)?;
        match lane.class {
            Class::DEAD | Class::BLOCKED => Err(Unadopted::Never),
            _ if lane.is_lent => Err(Unadopted::NotYet),
            _ if lane.kind == Kind::Loose => Ok(self.lanes.split(lane_id, id).unwrap_or(lane_id)),
            _ => Ok(lane_id),
        }
    }

    fn begin_adopted(&mut self, taken: &[(LaneId, Run)]) -> Option<Request> {
        let leader = taken.first()?.0;
        let trouble = self.lanes.get(leader)?.trouble().unwrap_or_default();
        let id = self.calls.next_id();
        let mut request = Request { call: id, attempts: trouble.attempts, suspicion: trouble.suspicion, ..Request::default() };
        for ((_, earlier), (_, later)) in taken.iter().zip(taken.iter().skip(1)) {
            request.gaps.extend((later.start.after > earlier.first).then(|| id_of(earlier.first + 1)..=id_of(later.start.after)));
        }
        let ends: BTreeMap<LaneId, Ordinal> = taken.iter().map(|(lane, message)| (*lane, message.end())).collect();
        let parts = taken.iter().map(|(_, message)| (message.first, message.end())).collect();
        let call = OpenCall { id, began: self.lanes.rules.now, parts, lanes: ends.into_iter().collect(), leader };
        take_off(&call, &mut self.lanes);
        self.calls.begin(Some(call));
        Some(request)
    }
}

/// The lane's first message from this id on, as a run of one.
fn message_from(lane: &Lane, id: Ordinal) -> Option<Run> {
    let front = lane.backlog.front();
    let run = front.get(front.partition_point(|run| run.end() <= id))?.from(id);
    Some(Run { count: 1, ..run })
}
