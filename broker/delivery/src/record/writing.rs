//! Decides when the record is written, and follows a write to its end.

use hqueue_metadata::Ordering;
use hqueue_storage::delayed::Change;

use super::head::{Head, MAX_DRIFT_MS, Replay, name_of};
use super::keys::head_key;
use super::snapshot::snapshot;
use super::state::{Record, RecordWrite, passed, unfinished};
use crate::endpoints::KnownEndpoints;
use crate::ids::{Mark, Ordinal};
use crate::lanes::{LANE_BYTES, Lanes, NANOS_PER_MS, Rules, Sorting};

/// The record normally ends at the last message that something has happened to. A restart would take too long to read more than this
/// many later ones again, so then it covers them too.
const MAX_UNRECORDED: u64 = 20_000;

/// Why the record is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// An interval has passed. What finishes within one interval is never written.
    Interval,
    /// The partition is about to stop or move, or a command needs its effect stored.
    Final,
    /// Lanes have to be evicted.
    Memory,
}

/// The two points between which all lanes lie.
#[derive(Clone, Copy, Debug)]
pub struct Extent {
    pub checkpoint: Mark,
    pub read: Mark,
}

/// What a head has besides the state of the record and the lanes. See [`Head`] for the fields.
#[derive(Clone, Copy, Debug)]
pub struct HeadContext<'a> {
    pub subscriber: &'a str,
    pub wall_ms: i64,
    pub checkpoint_offset: u64,
    pub filter: u64,
    pub filter_offset: u64,
    pub last_resume: i64,
    pub endpoints: &'a KnownEndpoints,
    pub replay: Option<Replay>,
}

/// Tells whether an occasion calls for a write.
#[derive(Debug, Default)]
pub struct WriteRule {
    /// Where the record would have ended an interval ago.
    earlier_end: Ordinal,
}

impl WriteRule {
    /// Returns where the write should end, if one is due.
    pub fn due(&mut self, occasion: Occasion, lanes: &Lanes, record: Option<&Record>, extent: Extent) -> Option<Mark> {
        let target = target(lanes, record, extent.read);
        let tally = lanes.index().tally();
        if record.is_some_and(|record| record.unconfirmed.is_some() || !record.has_replay_stored()) {
            return Some(target);
        }
        match occasion {
            Occasion::Interval => {
                let earlier = self.earlier_end.max(record.map_or(0, |record| record.end.after));
                self.earlier_end = target.after;
                let is_lasting = extent.checkpoint.after < earlier || tally.troubled > 0;
                (is_lasting && has_changes(lanes, record, extent)).then_some(target)
            }
            Occasion::Final => has_changes(lanes, record, extent).then_some(target),
            // Deleting their rows frees enough. Storing the new lanes too would fill the memory with finished ones again.
            Occasion::Memory if has_many_finished(lanes) => Some(target),
            Occasion::Memory => {
                let is_complete = record.is_some_and(|record| record.end.offset == extent.read.offset);
                (!is_complete || tally.outdated > 0).then_some(extent.read)
            }
        }
    }
}

/// Whether lanes that only wait for their rows to be deleted take a quarter of the lanes' memory, which is what an eviction frees.
fn has_many_finished(lanes: &Lanes) -> bool {
    let finished = lanes.iter().filter(|(_, lane)| lane.backlog.is_empty() && lane.stored.is_some()).count();
    finished * LANE_BYTES > lanes.index().tally().bytes / 4
}

/// Where the record should end.
fn target(lanes: &Lanes, record: Option<&Record>, read: Mark) -> Mark {
    let end = passed(lanes, record);
    let is_far_ahead = lanes.rules().ordering == Ordering::Key && read.offset.saturating_sub(end.offset) > MAX_UNRECORDED;
    if is_far_ahead { read } else { end }
}

/// Whether a restart would lose something that the checkpoint cannot hold.
pub fn has_changes(lanes: &Lanes, record: Option<&Record>, extent: Extent) -> bool {
    let target = target(lanes, record, extent.read);
    let is_needed = extent.checkpoint.after < target.after && unfinished(lanes, record) > 0;
    let Some(record) = record else { return is_needed };
    let is_outdated = record.is_head_outdated || target.offset > record.end.offset || lanes.index().tally().outdated > 0;
    record.unconfirmed.is_some() || !record.has_replay_stored() || (is_needed && is_outdated)
}

/// Returns a write that goes toward `target`. Until it is [confirmed](confirm), that is the same one again.
///
/// `number_at` gives the running number of the message after a point.
pub fn begin_write(
    record: &mut Record,
    lanes: &mut Lanes,
    target: Mark,
    context: HeadContext<'_>,
    number_at: impl FnOnce(Mark) -> Option<u64>,
) -> Option<RecordWrite> {
    if record.unconfirmed.is_some() {
        return record.unconfirmed.clone();
    }
    let mut snapshot = snapshot(record, lanes, target)?;
    let Rules { ordering, sorting, has_parallel, naming, timeline, now, .. } = *lanes.rules();
    let is_parallel = ordering == Ordering::Key && (has_parallel || sorting != Sorting::default());
    record.writes += 1;
    record.written_at = (timeline.time_of(now), context.wall_ms);
    record.due.follow_clock(timeline.time_of(now), context.wall_ms);
    record.is_head_outdated = false;
    let head = Head {
        format: if context.replay.is_some() { Head::REPLAY_FORMAT } else { Head::FORMAT },
        subscriber: context.subscriber.to_owned(),
        end: record.end.after,
        number: number_at(record.end),
        end_offset: record.end.offset,
        checkpoint_offset: context.checkpoint_offset,
        filter_offset: context.filter_offset,
        filter: context.filter,
        ordering: name_of(if is_parallel { Ordering::None } else { ordering }).to_owned(),
        parallel: is_parallel.then_some(sorting),
        naming,
        time: timeline.time_of(now),
        wall_ms: context.wall_ms,
        writes: record.writes,
        messages: snapshot.messages,
        lanes: snapshot.lanes,
        causes: record.causes,
        sweeps: snapshot.sweeps,
        is_finding_former: snapshot.is_finding_former,
        last_resume: context.last_resume,
        endpoints: Some(context.endpoints.to_stored()),
        replay: context.replay,
    };
    snapshot.changes.insert(0, Change::put(head_key(record.token), serde_json::to_vec(&head).unwrap_or_default()));
    record.unconfirmed = Some(RecordWrite { token: record.token, changes: snapshot.changes });
    record.unconfirmed.clone()
}

/// Notes that the latest write is durable.
pub fn confirm(record: &mut Record, lanes: &mut Lanes) {
    record.unconfirmed = None;
    lanes.adjust_where(
        |lane| lane.is_in_write,
        |lane| {
            lane.is_in_write = false;
            if let Some(patch) = lane.backlog.patch_mut() {
                patch.confirm();
            }
        },
    );
}

/// Asks for a write if the wall clock was stepped, or the record could pass messages that the filter excludes.
pub fn refresh(record: &mut Record, lanes: &Lanes, read: Mark, wall_ms: i64) {
    let Rules { timeline, now, .. } = *lanes.rules();
    let (time, written_ms) = record.written_at;
    let elapsed_ms = i64::try_from(timeline.time_of(now).saturating_sub(time) / NANOS_PER_MS).unwrap_or(i64::MAX);
    let has_drifted = wall_ms.abs_diff(written_ms.saturating_add(elapsed_ms)) > MAX_DRIFT_MS;
    record.is_head_outdated |= has_drifted || target(lanes, Some(record), read) > record.end;
}
