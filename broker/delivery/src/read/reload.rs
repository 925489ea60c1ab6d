//! Reads messages from the log again, because their bodies were dropped.

use std::ops::RangeInclusive;

use hqueue_protocol::id::MessageId;

use super::absence;
use super::depth::ReloadDepth;
use super::intake::{CACHED_CALLS, NEAR_MESSAGES, Part, from_id, split};
use crate::chunk::Chunk;
use crate::ending::{How, Loss};
use crate::ids::{Mark, id_of, ordinal};
use crate::lanes::{Bodies, Class, Classes, Lane, LaneId, Lanes};
use crate::record::Record;

/// A read ends before a gap of this many messages that no lane needs, which cost about as much as another read.
const MAX_GAP: u64 = 512;

/// The ids to read for `head`. They include the nearby messages of its group and of the lanes in `company`, up to `depth` from each.
pub fn range(lanes: &Lanes, (id, head): (LaneId, &Lane), company: Classes, depth: u64) -> RangeInclusive<MessageId> {
    let first = head.backlog.head();
    let horizon = first.start.offset + NEAR_MESSAGES;
    let is_near = |(_, lane): &(LaneId, &Lane)| lane.backlog.head().start.offset < horizon;
    let near_in = |(_, pool)| company.iter().flat_map(move |class| lanes.filed_in(pool, class, head.order).take_while(is_near));
    let others = lanes.pools_for(None).flat_map(near_in);
    let near = [(id, head)].into_iter().chain(lanes.siblings(id, head).take_while(is_near)).chain(others);
    let mut spans: Vec<_> =
        near.filter_map(|(_, lane)| Some((lane.backlog.head().start, reach(lane, depth, horizon)?))).collect();
    spans.sort_unstable();
    let mut end = Mark { after: first.first, offset: first.start.offset + 1 };
    for (from, to) in spans {
        if from.offset > end.offset + MAX_GAP {
            break;
        }
        end = end.max(to);
    }
    id_of(first.first)..=id_of(end.after)
}

/// The point after a lane's first `depth` messages, or after its last one before the offset `horizon`.
fn reach(lane: &Lane, mut depth: u64, horizon: u64) -> Option<Mark> {
    let mut end = None;
    for run in lane.backlog.front() {
        let count = u64::from(run.count).min(depth).min(horizon.saturating_sub(run.start.offset));
        if count == 0 {
            break;
        }
        depth -= count;
        end = Some(run.from(run.first + count).start);
    }
    end
}

/// Keeps the bodies that lanes will need soon, and ends those of their first messages that are no longer in the log.
pub fn restore(
    lanes: &mut Lanes,
    bodies: &mut Bodies,
    record: Option<&Record>,
    from: MessageId,
    mut chunk: Chunk,
    call_bytes: usize,
    depth: &mut ReloadDepth,
) {
    let end = ordinal(chunk.end.id).saturating_add(1);
    let bytes = chunk.bytes();
    let parts = split(chunk.slices, lanes.rules(), None);
    let begins_here = |(_, lane): &(LaneId, &Lane)| lane.first() >= ordinal(from) && lane.flight.is_none();
    let reached = lanes.by_place(ordinal(from)).take_while(|(_, lane)| lane.first() < end).filter(begins_here);
    for id in reached.filter(|(_, lane)| lane.class != Class::FORMER).map(|(id, _)| id).collect::<Vec<_>>() {
        while let Some(&run) = lanes.get(id).and_then(|lane| lane.backlog.front().front()) {
            let present = from_id(&parts, run.first).first().map_or(end, |(_, slice)| ordinal(slice.first));
            if present <= run.first {
                break;
            }
            let lost = run.below(present);
            lanes.finish(id, lost.end(), |_, _| ());
            absence::discard(lanes, lost, &mut chunk.missing, How::Gone(Loss::Expired));
        }
    }
    let has_absent_ready = record.is_some_and(|record| record.has_absent_clean(lanes));
    let is_served = |lane: &Lane| lanes.unserved(lane).is_none();
    let is_wanted = |((id, _), slice): &Part| {
        let lane = match id {
            Some(id) => lanes.get(*id),
            None => lanes.by_place(ordinal(slice.first)).next().map(|(_, lane)| lane),
        };
        let sent_to = |lane: &Lane| id.and(lane.flight).unwrap_or(lane.first());
        // A key that waits only for a fast rate limit needs its bodies soon.
        let is_due = |lane: &Lane| id.is_none() || (is_served(lane) && (lane.class.is_ready() || lane.setback.is_none()));
        // The lanes that are loaded next are the oldest ready ones, whose messages are in the same part of the log.
        let may_be_next = || id.zip(record).is_some_and(|(id, record)| has_absent_ready && record.may_have(id));
        let is_next = |lane: &Lane| {
            let earlier = lane.backlog.front().partition_point(|run| run.end() <= ordinal(slice.first));
            sent_to(lane) <= ordinal(slice.last) && (earlier as u64) < depth.latest()
        };
        lane.map_or_else(may_be_next, |lane| !lane.backlog.is_empty() && is_due(lane) && is_next(lane))
    };
    // A detached lane has another name than the one that its messages joined.
    let begins_lane = |(_, slice): &Part| {
        let mut beginning = lanes.by_place(ordinal(slice.first)).take_while(|(_, lane)| lane.first() <= ordinal(slice.last));
        beginning.any(|(_, lane)| lane.class.is_ready() && lane.flight.is_none() && is_served(lane))
    };
    let kept = parts.into_iter().filter(|part| is_wanted(part) || begins_lane(part)).map(|(_, slice)| slice).collect();
    if bodies.bytes() >= 2 * CACHED_CALLS * call_bytes {
        depth.on_bodies_dropped();
        bodies.forget_below(ordinal(from));
        bodies.shrink_to(CACHED_CALLS * call_bytes);
    }
    bodies.keep(kept, bytes);
}
