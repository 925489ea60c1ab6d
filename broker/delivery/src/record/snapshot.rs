//! Turns what has changed in memory into one write.

use std::collections::BTreeMap;

use hqueue_storage::delayed::Change;

use super::codec::{encode_lane, encode_piece};
use super::keys::{Token, piece_key, rows_of_lane};
use super::parked;
use super::state::Record;
use crate::ids::{Mark, Ordinal, Run};
use crate::lanes::{
    Class, Classes, ENCODED_RUN_BYTES, INLINE_RUNS, Lane, LaneId, Lanes, PIECE_RUNS, Patch, Stored, Timeline, end_of,
};

/// A table takes 7 MiB in one write. The rest is the margin of the estimate.
const MAX_WRITE_BYTES: usize = 5 << 20;

/// The changes of a write, apart from the head, and the totals for the head.
#[derive(Debug)]
pub struct Snapshot {
    pub changes: Vec<Change>,
    pub messages: u64,
    pub lanes: BTreeMap<u8, u64>,
    /// The classes with rows that have missed an event, including those of the lanes that did not fit in this write.
    pub sweeps: Classes,
    pub is_finding_former: bool,
}

/// A lane whose rows are outdated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Due {
    /// The record cannot advance beyond this point without it. `None` if it cannot advance at all.
    from: Option<Mark>,
    is_independent: bool,
    id: LaneId,
}

impl Due {
    fn is_before(self, end: Mark) -> bool {
        self.from.is_none_or(|from| from.offset < end.offset)
    }
}

/// Advances the record toward `target`, as far as one write reaches. Returns `None` if a lookup has to come first.
pub fn snapshot(record: &mut Record, lanes: &mut Lanes, target: Mark) -> Option<Snapshot> {
    let (due, end) = plan(record.end, lanes, target)?;
    record.end = end;
    let mut writer = Writer { token: record.token, epoch: record.epoch(), timeline: lanes.rules().timeline, changes: Vec::new() };
    for id in due {
        if lanes
            .get(id)
            .is_some_and(|lane| lane.kind.has_subject() && lane.stored.is_some_and(|stored| stored.place != lane.place()))
        {
            record.keys.note_progress(id);
        }
        lanes.adjust(id, |lane| writer.store(id, lane, end.next()));
    }
    // A lane that lies beyond the end is written whole once the end reaches it. So is an empty one that is kept for its key.
    let is_beyond =
        |lane: &Lane| lane.is_linked && lane.stored.is_none() && (lane.first() >= end.next() || lane.backlog.is_empty());
    lanes.adjust_where(is_beyond, |lane| lane.is_linked = false);
    let leftovers = &record.leftovers.rows;
    let mut totals: BTreeMap<u8, u64> = BTreeMap::new();
    for (class, part) in record.absent.parts.iter().chain(&leftovers.parts) {
        *totals.entry(class.number()).or_default() += part.count;
    }
    let mut messages = record.absent.messages + leftovers.messages;
    let mut sweeps = record.absent.sweeps().or(leftovers.classes());
    let mut is_finding_former = record.is_finding_former;
    for (lane, stored) in lanes.iter().filter_map(|(_, lane)| Some((lane, lane.stored?))) {
        *totals.entry(stored.class.number()).or_default() += 1;
        messages += stored.count;
        if lane.is_changed && stored.class != Class::FORMER {
            sweeps = sweeps.with(stored.class);
            is_finding_former |= lane.generation != lanes.rules().naming.generation;
        }
    }
    Some(Snapshot { changes: writer.changes, messages, lanes: totals, sweeps, is_finding_former })
}

/// Chooses the lanes of the next write, and its end.
fn plan(old: Mark, lanes: &Lanes, target: Mark) -> Option<(Vec<LaneId>, Mark)> {
    let mut end = target.max(old);
    let mut due = Vec::new();
    for (id, lane) in lanes.iter() {
        let added = lane.backlog.newest_from(old.next()).last().map(|run| run.start.max(old));
        let is_covered = lane.stored.is_some() || (!lane.backlog.is_empty() && lane.first() < old.next());
        let is_outdated = is_covered && lane.is_changed;
        if !lane.is_resolved && is_covered {
            return None;
        } else if !lane.is_resolved {
            end = end.min(added.unwrap_or(end));
        } else if is_outdated || added.is_some() {
            let from = if is_outdated { None } else { added };
            due.push((Due { from, is_independent: !lane.is_linked, id }, lane));
        }
    }
    due.retain(|(due, _)| due.is_before(end));
    end = shorten(&due, old, end);
    due.retain(|(due, _)| due.is_before(end));
    due.sort_unstable_by_key(|(due, _)| *due);
    let mut bytes = 0;
    let excess = due.iter().position(|(due, lane)| {
        let must_join = bytes == 0 || (due.from.is_none() && !due.is_independent);
        bytes += estimate(lane, end);
        bytes > MAX_WRITE_BYTES && !must_join
    });
    if let Some((first_left_out, _)) = excess.and_then(|index| due.drain(index..).next()) {
        end = first_left_out.from.unwrap_or(old);
    }
    Some((due.into_iter().map(|(due, _)| due.id).collect(), end))
}

/// Halves the span of a write until all its lanes fit. If keys are interleaved, leaving out a lane would end it much earlier.
fn shorten(due: &[(Due, &Lane)], old: Mark, end: Mark) -> Mark {
    let fits = |end| {
        let lanes = due.iter().filter(|(due, _)| due.is_before(end));
        lanes.map(|(_, lane)| estimate(lane, end)).sum::<usize>() <= MAX_WRITE_BYTES
    };
    if fits(end) {
        return end;
    }
    let runs = due.iter().flat_map(|(_, lane)| lane.backlog.newest_from(old.next()));
    let mut starts: Vec<Mark> = runs.map(|run| run.start).filter(|start| old < *start && *start < end).collect();
    // With fewer runs than lanes, leaving out lanes gets just as far.
    while starts.len() > 2 * due.len() {
        let half = starts.len() / 2;
        let middle = *starts.select_nth_unstable(half).1;
        if fits(middle) {
            return middle;
        }
        starts.truncate(half);
    }
    end
}

/// The size of a lane in a write that ends at `end`.
fn estimate(lane: &Lane, end: Mark) -> usize {
    lane.encoded_bytes(lane.backlog.newest_from(lane.backlog.paged_to()).filter(|run| run.first < end.next()).count())
}

struct Writer {
    token: Token,
    epoch: u64,
    timeline: Timeline,
    changes: Vec<Change>,
}

impl Writer {
    /// Stores a lane's messages below `limit`.
    fn store(&mut self, id: LaneId, lane: &mut Lane, limit: Ordinal) {
        let mut outdated = lane.backlog.take_outdated_pieces();
        for piece in lane.backlog.patch().into_iter().flat_map(Patch::pieces) {
            outdated.retain(|(end, _)| *end != end_of(piece));
            self.changes.push(Change::put(piece_key(self.token, id, end_of(piece)), encode_piece(piece)));
        }
        for (end, runs) in outdated {
            self.changes.push(Change::delete(piece_key(self.token, id, end), runs * ENCODED_RUN_BYTES));
        }
        let runs = self.page_out(id, lane, limit);
        let count = lane.backlog.count_below(limit);
        // Only the covered part of a loose lane counts for its place.
        let place = if lane.kind.is_loose() { lane.place().min(limit - 1) } else { lane.place() };
        let class = lane.class_to_store();
        let order = match class {
            Class::PARKED => parked::order_of(id, lane, place),
            _ if class.is_timed() => lane.order,
            _ => place,
        };
        let mut new = (count > 0).then_some(Stored { class, order, place, count, bytes: 0 });
        let keys = |stored| rows_of_lane(lane, stored);
        for (old, new) in keys(lane.stored).into_iter().zip(keys(new)) {
            if old != new
                && let Some((index, order)) = old
            {
                let bytes = lane.stored.map_or(0, |stored| stored.bytes as usize);
                self.changes.push(Change::delete(index.key(self.token, (order, id)), bytes));
            }
        }
        if let Some(stored) = &mut new {
            let value = encode_lane(lane, *stored, &runs, self.epoch, self.timeline);
            stored.bytes = u32::try_from(value.len()).unwrap_or(u32::MAX);
            for (index, order) in keys(Some(*stored)).into_iter().flatten() {
                self.changes.push(Change::put(index.key(self.token, (order, id)), value.clone()));
            }
        }
        lane.stored = new;
        lane.is_changed = false;
        lane.is_linked = false;
        lane.is_in_write = true;
    }

    /// Moves the lane's new runs into pieces if they are many. Returns those that stay in its own row.
    fn page_out(&mut self, id: LaneId, lane: &mut Lane, limit: Ordinal) -> Vec<Run> {
        let mut runs: Vec<Run> = lane.backlog.newest_from(lane.backlog.paged_to()).filter(|run| run.first < limit).collect();
        runs.reverse();
        let whole = runs.partition_point(|run| run.end() <= limit);
        if whole > INLINE_RUNS {
            for piece in runs.drain(..whole).as_slice().chunks(PIECE_RUNS) {
                let end = end_of(piece);
                self.changes.push(Change::put(piece_key(self.token, id, end), encode_piece(piece)));
                lane.backlog.add_piece(end, piece.len());
            }
        }
        runs.into_iter().map(|run| run.below(limit)).collect()
    }
}
