//! Moves messages into loose lanes, where each has its own state.

use smallvec::SmallVec;

use super::lane::{Kind, Lane};
use super::naming::LaneId;
use super::set::Lanes;
use crate::ids::{Ordinal, Run};

/// Moves the messages of a loose lane from `at` on into a lane of their own, which is returned.
pub fn split(lanes: &mut Lanes, id: LaneId, at: Ordinal) -> Option<LaneId> {
    let front = lanes.get(id).filter(|lane| lane.kind.is_loose() && lane.first() < at && at < lane.backlog.end())?;
    let mut rest = offshoot(front, front.kind, front.backlog.head().from(at));
    rest.flight = front.flight.filter(|to| *to > at);
    rest.setback = front.setback.clone();
    if let Some(setback) = &mut rest.setback {
        setback.trouble = None;
    }
    lanes.update(id, |front| {
        front.backlog.truncate(at);
        front.flight = front.flight.map(|to| to.min(at));
        front.is_linked = rest.is_linked;
    });
    Some(lanes.insert_beside(id, rest))
}

/// Gives each run of a parallel lane below `to` a detached lane, as far as they are loaded. Returns these with their ends.
pub fn detach(lanes: &mut Lanes, id: LaneId, to: Ordinal, is_sent: bool) -> SmallVec<[(LaneId, Ordinal); 1]> {
    let detached = lanes.update(id, |lane| {
        let runs = lane.backlog.front().iter().take_while(|run| run.first < to);
        let detached: SmallVec<[Lane; 1]> = runs.map(|run| offshoot(lane, Kind::Detached, run.below(to))).collect();
        lane.is_linked |= lane.stored.is_some();
        lane.finish_below(to);
        detached
    });
    let insert = |mut lane: Lane| {
        let end = lane.backlog.end();
        lane.flight = is_sent.then_some(end);
        (lanes.insert_beside(id, lane), end)
    };
    detached.into_iter().flatten().map(insert).collect()
}

fn offshoot(source: &Lane, kind: Kind, run: Run) -> Lane {
    let mut lane = Lane::new(kind, source.generation);
    lane.key = source.key.clone();
    lane.topic = source.topic.clone();
    lane.topic_to = source.topic_to;
    // Messages that a worker gives back keep their key's place in the line.
    lane.round = source.round;
    lane.wait_end = source.wait_end;
    lane.backlog.push(run);
    lane.is_changed = true;
    // Otherwise the record does not cover these messages yet.
    lane.is_linked = source.is_linked || source.stored.is_some();
    lane
}
