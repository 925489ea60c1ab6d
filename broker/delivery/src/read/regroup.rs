//! Moves the messages of former lanes into new lanes, oldest first. Their keys are read from the log again.

use std::ops::RangeInclusive;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use super::intake::{Intake, from_id, push_run, split};
use super::overflow::{Origin, Overflow};
use super::{absence, reload};
use crate::chunk::Chunk;
use crate::ending::{How, Loss};
use crate::ids::{Ordinal, Run, id_of, ordinal};
use crate::lanes::{Class, Classes, Lane, LaneId, Lanes, Setback};
use crate::record::{Record, Replay};

/// Lanes between which messages have moved have to be stored in one write. It is due at this size, and has room for twice as much.
pub const MAX_LINKED_BYTES: usize = 2 << 20;

/// The former lane whose first run is the oldest of all, if that run is in memory. The overflow lane comes last.
pub fn next_lane<'a>(lanes: &'a Lanes, record: Option<&Record>) -> Option<(LaneId, &'a Lane)> {
    let absent_from = record.map_or(Ordinal::MAX, Record::former_from);
    let overflow = lanes.overflow();
    let mut others = lanes.filed(Class::FORMER, 0).filter(|(id, _)| overflow.is_none_or(|(overflow, _)| overflow != *id));
    let oldest = others.next().or(overflow);
    oldest.filter(|(_, lane)| lane.order <= absent_from && !lane.backlog.front().is_empty())
}

/// The messages to read for the next step, up to `depth` from each lane.
pub fn range(lanes: &Lanes, record: Option<&Record>, depth: u64) -> Option<RangeInclusive<MessageId>> {
    let (id, lane) = next_lane(lanes, record)?;
    let (first, last) = reload::range(lanes, None, (id, lane), Classes::of(Class::FORMER), depth).into_inner();
    // The step ends at the first lane that is not in memory, so reading further would be in vain.
    let limit = record.map_or(Ordinal::MAX, Record::former_from).max(lane.backlog.head().end() - 1);
    Some(first..=id_of(ordinal(last).min(limit)))
}

/// Moves messages until the lanes take `max_bytes`. Those that a replay is going to read again are left out.
pub fn apply(mut intake: Intake<'_>, from: MessageId, mut chunk: Chunk, max_bytes: usize, mut replay: Option<&mut Replay>) {
    let overflow = Overflow::new(intake.lanes, intake.record, max_bytes);
    // Without a filter, a message is missing for no reason only if the log is older than the record.
    let unexplained = if chunk.is_filtered { How::Excluded } else { How::Gone(Loss::Truncated) };
    let end = ordinal(chunk.end.id).saturating_add(1);
    let parts = split(chunk.slices, intake.lanes.rules(), None);
    while let Some((source, lane)) = next_lane(intake.lanes, intake.record)
        && (ordinal(from)..end).contains(&lane.first())
    {
        let head = lane.backlog.head().below(end);
        let part = from_id(&parts, head.first).first().filter(|(_, slice)| ordinal(slice.first) < head.end());
        let taken = part.map_or(head, |(_, slice)| head.below(ordinal(slice.last) + 1));
        let mut run = taken.from(part.map_or(Ordinal::MAX, |(_, slice)| ordinal(slice.first)));
        let is_overflow = intake.lanes.overflow().is_some_and(|(id, _)| id == source);
        let origin =
            Origin { is_moved: true, is_in_crowd: overflow.is_some_and(|overflow| overflow.was_crowded(intake.lanes, lane)) };
        let setback = lane.setback.clone();
        let sent = lane.sent;
        intake.lanes.update(source, |lane| {
            lane.is_linked = true;
            lane.finish_below(taken.end());
        });
        let absent = taken.below(run.first).below(replay.as_ref().map_or(Ordinal::MAX, |replay| replay.after + 1));
        // The overflow lane was formed under the present filter.
        let otherwise = if is_overflow { How::Gone(Loss::Expired) } else { unexplained };
        absence::discard(intake.lanes, absent, &mut chunk.missing, otherwise);
        if let Some(replay) = &mut replay {
            run = run.below(replay.after + 1);
            if run.count > 0 {
                replay.offset = replay.offset.max(run.start.offset + u64::from(run.count));
            }
        }
        if let Some(((id, _), slice)) = part
            && run.count > 0
            && (is_overflow || !overflow.zip(*id).is_some_and(|(overflow, key)| overflow.takes(intake.lanes, key, run, origin)))
        {
            add_moved(&mut intake, *id, slice, run, setback.as_deref().map(|setback| (setback, head.first)), sent);
        }
        let tally = intake.lanes.index().tally();
        if tally.bytes >= max_bytes || tally.linked_bytes >= MAX_LINKED_BYTES {
            break;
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
        let id = if part.first < dead_to { None } else { id };
        let task = intake.task_of(slice);
        let task_id = task.as_ref().map(|(topic, _)| topic.id);
        let mut may_be_new = false;
        let add = |lane: &mut Lane| {
            if is_own
                && lane.backlog.is_empty()
                && let Some((setback, _)) = former
            {
                let end = part.end();
                let suspect_to = setback.suspect_to.min(end);
                let deferred_to = setback.deferred_to.min(end);
                lane.setback = Some(Box::new(Setback { suspect_to, deferred_to, ..setback.clone() }));
            }
            lane.sent = lane.sent.max(sent);
            push_run(lane, part, slice, task);
            may_be_new = lane.may_be_new();
            lane.is_changed = true;
            lane.is_linked = true;
        };
        if is_own {
            intake.add_apart(id, slice, add);
        } else {
            intake.add(id, slice, add);
        }
        if let Some(id) = id.filter(|_| may_be_new) {
            intake.lanes.note_latecomer(task_id, id);
        }
    }
}
