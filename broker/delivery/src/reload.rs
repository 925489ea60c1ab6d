//! Reads messages from the log again: for their bodies, or to sort them into new lanes after a change of the ordering or filter.

use std::ops::RangeInclusive;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use super::bodies::Bodies;
use super::event::Chunk;
use super::ids::{Ordinal, Run, id_of, ordinal};
use super::intake::{CACHED_CALLS, Intake, NEAR_MESSAGES, Part, split};
use super::lanes::{Class, Classes, Lane, LaneId, Lanes, Setback};
use super::record::Record;

/// Lanes between which messages have moved have to be stored in one write, where they take up to four times their memory.
pub const MAX_LINKED_BYTES: usize = 1 << 20;

/// The ids to read for `head`. They include the nearby messages of the lanes in `company`, up to `depth` from each.
pub fn range(lanes: &Lanes, head: &Lane, company: Classes, depth: u64) -> RangeInclusive<MessageId> {
    let first = head.backlog.head();
    let horizon = first.start.offset + NEAR_MESSAGES;
    let reach = |lane: &Lane| {
        let front = lane.backlog.front();
        let limit = horizon.min(lane.backlog.head().start.offset.saturating_add(depth));
        let run = front.get(front.partition_point(|run| run.start.offset < limit).checked_sub(1)?)?;
        Some(run.end().min(run.first + (limit - run.start.offset)))
    };
    let near = |class| lanes.filed(class, head.order).take_while(|(_, lane)| lane.backlog.head().start.offset < horizon);
    let end = company.iter().flat_map(near).filter_map(|(_, lane)| reach(lane)).fold(first.first + 1, Ordinal::max);
    id_of(first.first)..=id_of(end - 1)
}

/// Keeps the bodies that lanes will need soon. Returns how many of their first messages are no longer in the log.
pub fn restore(
    lanes: &mut Lanes,
    bodies: &mut Bodies,
    record: Option<&Record>,
    from: MessageId,
    chunk: Chunk,
    call_bytes: usize,
) -> u64 {
    let end = ordinal(chunk.end.id).saturating_add(1);
    let bytes = chunk.bytes();
    let parts = split(chunk.slices, &lanes.rules, None);
    let begins_here = |(_, lane): &(LaneId, &Lane)| lane.first() >= ordinal(from) && lane.flight.is_none();
    let mut lost = 0;
    let reached = lanes.by_place(ordinal(from)).take_while(|(_, lane)| lane.first() < end).filter(begins_here);
    for id in reached.filter(|(_, lane)| lane.class != Class::FORMER).map(|(id, _)| id).collect::<Vec<_>>() {
        while let Some(first) = lanes.get(id).and_then(|lane| lane.backlog.front().front()).map(|run| run.first) {
            let present = from_id(&parts, first).first().map_or(end, |(_, slice)| ordinal(slice.first));
            if present <= first {
                break;
            }
            lost += lanes.finish(id, present, |_, _| ());
        }
    }
    let has_absent_ready = record.is_some_and(|record| !record.absent.classes().and(Classes::RANKED).is_empty());
    let is_wanted = |((id, _), slice): &Part| {
        let lane = match id {
            Some(id) => lanes.get(*id),
            None => lanes.by_place(ordinal(slice.first)).next().map(|(_, lane)| lane),
        };
        let sent_to = |lane: &Lane| lane.flight.filter(|_| id.is_some()).unwrap_or(lane.first());
        // A key that waits only for a fast rate limit needs its bodies soon.
        let is_due = |lane: &Lane| id.is_none() || lane.class.is_ready() || lane.setback.is_none();
        // The lanes that are loaded next are the oldest ready ones, whose messages are in the same part of the log.
        let may_be_next = || id.zip(record).is_some_and(|(id, record)| has_absent_ready && record.may_have(id));
        lane.map_or_else(may_be_next, |lane| !lane.backlog.is_empty() && is_due(lane) && sent_to(lane) <= ordinal(slice.last))
    };
    let kept = parts.into_iter().filter(is_wanted).map(|(_, slice)| slice).collect();
    if bodies.bytes() >= 2 * CACHED_CALLS * call_bytes {
        bodies.forget_below(ordinal(from));
        bodies.shrink_to(CACHED_CALLS * call_bytes);
    }
    bodies.keep(kept, bytes);
    lost
}

/// The former lane whose first run is the oldest of all. `absent_from` is no later than any former lane that is not in memory.
pub fn next_former(lanes: &Lanes, absent_from: Ordinal) -> Option<(LaneId, &Lane)> {
    let oldest = lanes.filed(Class::FORMER, 0).next();
    oldest.filter(|(_, lane)| lane.order <= absent_from && !lane.backlog.front().is_empty())
}

/// Moves the messages of former lanes into new lanes, in id order and until those take `max_bytes`. Messages that the chunk lacks
/// are finished.
pub fn regroup(intake: &mut Intake<'_>, absent_from: Ordinal, from: MessageId, chunk: Chunk, max_bytes: usize) {
    let end = ordinal(chunk.end.id).saturating_add(1);
    let parts = split(chunk.slices, &intake.lanes.rules, None);
    while let Some((id, lane)) = next_former(intake.lanes, absent_from)
        && (ordinal(from)..end).contains(&lane.first())
    {
        let run = lane.backlog.head().below(end);
        let setback = lane.setback.clone();
        let sent = lane.sent;
        intake.lanes.update(id, |lane| {
            lane.is_linked = true;
            lane.finish_below(run.end());
        });
        for ((id, _), slice) in from_id(&parts, run.first).iter().take_while(|(_, slice)| ordinal(slice.first) < run.end()) {
            let part = run.from(ordinal(slice.first)).below(ordinal(slice.last) + 1);
            add_moved(intake, *id, slice, part, setback.as_deref().map(|setback| (setback, run.first)), sent);
        }
        let tally = intake.lanes.index().tally();
        if tally.bytes >= max_bytes || tally.linked_bytes >= MAX_LINKED_BYTES {
            return;
        }
    }
}

/// `former` is the setback of the lane that the run comes from, and that lane's first message. `sent` is that lane's pace.
fn add_moved(
    intake: &mut Intake<'_>,
    id: Option<LaneId>,
    slice: &StoredSlice,
    run: Run,
    former: Option<(&Setback, Ordinal)>,
    sent: Option<Instant>,
) {
    let dead_to = former.map_or(0, |(setback, _)| setback.dead_to);
    // The first message keeps its attempts and its wait, which must not affect others unless they are ordered after it.
    let own_to = former.filter(|(_, first)| *first == run.first).map_or(0, |(_, first)| first + 1).max(dead_to);
    for (part, is_own) in [(run.below(own_to), true), (run.from(own_to), false)] {
        if part.count == 0 {
            continue;
        }
        intake.add(id.filter(|_| part.first >= dead_to), slice, |lane| {
            if let Some((setback, _)) = former.filter(|_| is_own && lane.backlog.is_empty()) {
                let end = part.end();
                let suspect_to = setback.suspect_to.min(end);
                let deferred_to = setback.deferred_to.min(end);
                lane.setback = Some(Box::new(Setback { suspect_to, deferred_to, ..setback.clone() }));
            }
            lane.sent = lane.sent.max(sent);
            lane.backlog.push(part);
            lane.is_changed = true;
            lane.is_linked = true;
        });
    }
}

/// The parts that end at or after this id.
fn from_id(parts: &[Part], id: Ordinal) -> &[Part] {
    parts.get(parts.partition_point(|(_, slice)| ordinal(slice.last) < id)..).unwrap_or_default()
}
