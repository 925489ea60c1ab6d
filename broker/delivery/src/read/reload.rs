//! Reads messages from the log again, because their bodies were dropped.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::RangeInclusive;

use hqueue_protocol::id::MessageId;

use super::absence;
use super::depth::ReloadDepth;
use super::intake::{CACHED_CALLS, NEAR_MESSAGES, Part, from_id, split};
use crate::chunk::Chunk;
use crate::ending::{How, Loss};
use crate::ids::{Mark, Run, id_of, ordinal};
use crate::lanes::{Bodies, Class, Classes, Lane, LaneId, Lanes};
use crate::record::Record;

/// A read ends before a gap of this many messages that are cached or that no lane needs, which cost about as much as another read.
const MAX_GAP: u64 = 512;

/// The ids to read for `head`. They include the nearby messages of its group and of the lanes in `company`, up to `depth` from each.
///
/// A message that `cached` has does not extend the read. When a worker gives jobs back, the backlog behind them is still there.
pub fn range(
    lanes: &Lanes,
    cached: Option<&Bodies>,
    (id, head): (LaneId, &Lane),
    company: Classes,
    depth: u64,
) -> RangeInclusive<MessageId> {
    let first = head.backlog.head();
    let horizon = first.start.offset + NEAR_MESSAGES;
    let is_near = |(_, lane): &(LaneId, &Lane)| lane.backlog.head().start.offset < horizon;
    let near_in = |(_, pool)| company.iter().flat_map(move |class| lanes.filed_in(pool, class, head.order).take_while(is_near));
    let others = lanes.pools_for(None).flat_map(near_in);
    let near = [(id, head)].into_iter().chain(lanes.siblings(id, head).take_while(is_near)).chain(others);
    let mut fronts: Vec<_> = near.map(|(_, lane)| front(lane, depth, horizon).peekable()).collect();
    let firsts = fronts.iter_mut().enumerate().filter_map(|(index, runs)| Some(Reverse((runs.peek()?.start.offset, index))));
    let mut next: BinaryHeap<_> = firsts.collect();
    let mut end = Mark { after: first.first, offset: first.start.offset + 1 };
    while let Some(Reverse((offset, index))) = next.pop()
        && offset <= end.offset + MAX_GAP
        && let Some(runs) = fronts.get_mut(index)
    {
        // The missing bodies that follow each other in a lane are read together, however far apart they are.
        for run in runs.by_ref() {
            let missing = cached.map_or(run, |bodies| bodies.missing(run));
            if missing.count > 0 {
                end = end.max(run.from(missing.end()).start);
            }
            if missing.count < run.count {
                break;
            }
        }
        next.extend(runs.peek().map(|run| Reverse((run.start.offset, index))));
    }
    id_of(first.first)..=id_of(end.after)
}

/// A lane's first `depth` messages, as far as they lie before the offset `horizon`.
fn front(lane: &Lane, mut depth: u64, horizon: u64) -> impl Iterator<Item = Run> {
    lane.backlog.front().iter().map_while(move |run| {
        let count = u64::from(run.count).min(depth).min(horizon.saturating_sub(run.start.offset));
        depth -= count;
        (count > 0).then(|| run.below(run.first + count))
    })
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
    let lost_of = |run: Run| run.below(from_id(&parts, run.first).first().map_or(end, |(_, slice)| ordinal(slice.first)));
    let begins_here = |(_, lane): &(LaneId, &Lane)| lane.first() >= ordinal(from) && lane.flight.is_none();
    let reached = lanes.by_place(ordinal(from)).take_while(|(_, lane)| lane.first() < end).filter(begins_here);
    for id in reached.filter(|(_, lane)| lane.class != Class::FORMER).map(|(id, _)| id).collect::<Vec<_>>() {
        // Its later messages may be gone too, so they are not sent from the cache.
        if let Some(lane) = lanes.get(id).filter(|lane| lane.backlog.front().front().is_some_and(|run| lost_of(*run).count > 0)) {
            bodies.forget(lane.backlog.loaded());
        }
        while let Some(&run) = lanes.get(id).and_then(|lane| lane.backlog.front().front()) {
            let lost = lost_of(run);
            if lost.count == 0 {
                break;
            }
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
