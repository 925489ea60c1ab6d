//! How far the partition has been read, and with which filter.

use hqueue_metadata::Ordering;
use hqueue_protocol::id::MessageId;
use smallvec::SmallVec;

use super::intake::{CACHED_CALLS, Intake, NEAR_MESSAGES, push_run, split};
use super::overflow::{self, Origin, Overflow};
use super::passing::{BacklogWatch, has_several_tasks};
use super::restored::{Fate, Restored};
use crate::chunk::{Chunk, Position};
use crate::fail::poison::condemn;
use crate::ids::{Mark, Ordinal, Run, id_of, ordinal};
use crate::lanes::{Bodies, Lane, Lanes};
use crate::record::{self, Head, Record, Replay};

/// A read that reaches the end of the partition with fewer messages is no part of a burst.
const MIN_BURST: u32 = 64;

/// What limits the lanes and bodies that a read adds.
#[derive(Clone, Copy, Debug)]
pub struct ReadLimits {
    /// The most bytes of a call.
    pub call_bytes: usize,
    /// The memory that the lanes may take.
    pub allowance: usize,
    /// The read is for the messages behind a backlog, so the keys of that need no lanes yet.
    pub is_passing: bool,
}

/// The filter that the lanes were formed with.
#[derive(Clone, Copy, Debug)]
pub struct Filter {
    pub fingerprint: u64,
    /// The offset from which it has applied, or at which a replay has begun. Earlier offsets count differently.
    pub since: u64,
    /// The fingerprint after the next rewind.
    pub next: u64,
}

#[derive(Debug)]
pub struct Cursor {
    end: Position,
    /// The number of messages that have been read.
    offset: u64,
    /// The last position at which everything was finished. With a filter, no other earlier position has a known running number.
    anchor: Position,
    filter: Filter,
    is_filtered: bool,
    /// The last read did not reach the end of the partition.
    has_unread: bool,
    messages_per_run: u32,
    restored: Option<Box<Restored>>,
    replay: Option<Box<Replay>>,
    backlog: Option<Box<BacklogWatch>>,
    /// A command needs every message to be read.
    is_read_to_end: bool,
    /// A claim is open, and has to reach its messages however many quiet lanes come before them.
    has_claim: bool,
}

impl Cursor {
    pub const fn new(end: Position, filter: u64, restored: Option<Box<Restored>>) -> Self {
        Self {
            end,
            offset: 0,
            anchor: end,
            filter: Filter { fingerprint: filter, since: 0, next: filter },
            is_filtered: true,
            has_unread: false,
            messages_per_run: 1,
            restored,
            replay: None,
            backlog: None,
            is_read_to_end: false,
            has_claim: false,
        }
    }

    /// Continues at the end of a record.
    pub fn open(&mut self, head: &Head) {
        self.end = Position { id: id_of(head.end), number: head.number };
        self.anchor = self.end;
        self.offset = head.end_offset;
        self.filter.fingerprint = head.filter;
        self.filter.since = head.filter_offset;
        self.restored.take_if(|restored| restored.end() <= self.end.id);
    }

    pub const fn end(&self) -> Position {
        self.end
    }

    pub const fn offset(&self) -> u64 {
        self.offset
    }

    pub const fn filter(&self) -> Filter {
        self.filter
    }

    pub const fn set_next_filter(&mut self, fingerprint: u64) {
        self.filter.next = fingerprint;
    }

    /// The average in the last read.
    pub const fn messages_per_run(&self) -> u32 {
        self.messages_per_run
    }

    #[inline]
    pub fn restored(&self) -> Option<&Restored> {
        self.restored.as_deref()
    }

    pub const fn has_unread(&self) -> bool {
        self.has_unread
    }

    pub const fn read_to_end(&mut self, is_on: bool) {
        self.is_read_to_end = is_on;
    }

    pub const fn is_read_to_end(&self) -> bool {
        self.is_read_to_end
    }

    pub const fn set_has_claim(&mut self, has_claim: bool) {
        self.has_claim = has_claim;
    }

    pub const fn has_claim(&self) -> bool {
        self.has_claim
    }

    /// Whether a new cursor at its position would behave like this one.
    pub const fn is_only_position(&self) -> bool {
        self.restored.is_none() && !self.is_read_to_end
    }

    /// Set while keyed messages are piling up, so that a quiet key may be stored after them.
    pub fn backlog(&self) -> Option<&BacklogWatch> {
        self.backlog.as_deref()
    }

    /// Whether reading would pass a backlog, but has seen none.
    pub fn awaits_backlog(&self, lanes: &Lanes) -> bool {
        self.backlog.is_none() && has_several_tasks(lanes)
    }

    pub fn forget_backlog(&mut self) {
        self.backlog = None;
    }

    pub fn set_busy_partitions(&mut self, partitions: u32) {
        if let Some(backlog) = &mut self.backlog {
            backlog.partitions = partitions;
        }
    }

    /// Notes when a backlog begins and ends, and how quickly its messages finish.
    #[inline]
    pub fn watch_backlog(&mut self, lanes: &Lanes, record: Option<&Record>) {
        if lanes.rules().ordering != Ordering::Key || !BacklogWatch::is_needed(lanes, record, self.has_unread) {
            return self.forget_backlog();
        }
        let finished = self.offset.saturating_sub(record::unfinished(lanes, record));
        let now = lanes.rules().now;
        let backlog = self.backlog.get_or_insert_with(|| Box::new(BacklogWatch::new(self.offset, finished, now)));
        backlog.observe_progress(finished, now);
    }

    pub fn mark(&self) -> Mark {
        Mark { after: ordinal(self.end.id), offset: self.offset }
    }

    /// The id from which every message has yet to be read and delivered.
    pub fn unfinished_from(&self) -> Ordinal {
        let read_to = self.replay().map_or(self.mark().after, |replay| replay.after);
        read_to.max(self.restored().map_or(0, |restored| ordinal(restored.end()))).saturating_add(1)
    }

    pub fn position_at(&self, mark: Mark) -> Position {
        if mark.after == ordinal(self.end.id) {
            return self.end;
        }
        let id = id_of(mark.after);
        let counted = if self.is_filtered || mark.offset < self.filter.since { None } else { self.end.number };
        let counted = counted.and_then(|end| end.checked_sub(self.offset.checked_sub(mark.offset)?));
        let anchored = if self.anchor.id == id { self.anchor.number } else { None };
        Position { id, number: anchored.or(counted) }
    }

    pub fn renumber(&mut self, number: Option<u64>) {
        self.end.number = number;
        self.anchor = self.end;
    }

    pub fn rewind(&mut self, to: Mark) {
        self.end = self.position_at(to);
        self.offset = to.offset;
    }

    pub const fn use_next_filter(&mut self) {
        if self.filter.fingerprint != self.filter.next {
            self.filter.fingerprint = self.filter.next;
            self.filter.since = self.offset;
        }
    }

    /// The replay that waits for the lanes to be regrouped.
    #[inline]
    pub fn replay(&self) -> Option<Replay> {
        self.replay.as_deref().copied()
    }

    pub fn replay_mut(&mut self) -> Option<&mut Replay> {
        self.replay.as_deref_mut()
    }

    pub(super) fn begin_replay(&mut self, replay: Replay) {
        self.replay = Some(Box::new(replay));
    }

    pub(super) fn replay_from(&mut self, mark: Mark, number: Option<u64>) {
        self.replay = None;
        self.end.id = id_of(mark.after);
        self.renumber(number);
        self.offset = mark.offset;
        self.filter.since = mark.offset;
        self.backlog = None;
    }

    pub(super) fn forget_restored_after(&mut self, id: MessageId) {
        self.restored = self.restored.take().and_then(|restored| restored.up_to(id));
    }

    /// Adds a chunk to the lanes.
    pub fn append(&mut self, chunk: Chunk, mut intake: Intake<'_>, bodies: &mut Bodies, limits: ReadLimits) {
        let ReadLimits { call_bytes, allowance, is_passing } = limits;
        let unfinished = record::unfinished(intake.lanes, intake.record);
        let messages = chunk.messages();
        let bytes = chunk.bytes();
        let is_keyed = intake.lanes.rules().ordering == Ordering::Key;
        self.is_filtered = chunk.is_filtered;
        if unfinished == 0 {
            let counted = chunk.end.number.and_then(|end| end.checked_sub(messages.into()));
            let number = if chunk.is_filtered { chunk.missing.expired_to.or(self.end.number) } else { counted };
            self.anchor = Position { id: self.end.id, number };
        }
        self.has_unread = !chunk.at_end;
        self.watch_backlog(intake.lanes, intake.record);
        let parts = split(chunk.slices, intake.lanes.rules(), self.restored.as_deref());
        if let Ok(runs @ 1..) = u32::try_from(parts.len()) {
            self.messages_per_run = (messages / runs).max(1);
        }
        let mut kept = SmallVec::with_capacity(parts.len());
        let mut cached = bodies.bytes();
        let overflow = Overflow::new(intake.lanes, intake.record, allowance);
        // If regrouping has begun during the read, these messages have to follow those of the former lanes.
        let is_regrouping = record::has_former(intake.lanes, intake.record);
        let skips_crowds = is_passing && !self.is_read_to_end && (self.has_unread || messages >= MIN_BURST);
        let mut late = None;
        for ((id, fate), slice) in parts {
            let run = Run { start: self.mark(), first: ordinal(slice.first), count: slice.count };
            self.end.id = slice.last;
            self.offset += u64::from(run.count);
            if let Some((watch, id)) = self.backlog.as_mut().zip(id) {
                watch.observe_key(id, run.start.offset);
            }
            if fate != Fate::Unfinished {
                self.skip(run, fate, &mut intake);
                continue;
            } else if is_regrouping {
                late = Some(overflow::append(intake.lanes, late, run, false));
                continue;
            }
            let task = intake.task_of(&slice);
            let task_id = task.as_ref().map(|(topic, _)| topic.id);
            if let Some((overflow, key)) = overflow.zip(id) {
                let is_in_crowd = skips_crowds && task_id.is_some_and(|task| overflow.is_crowded(intake.lanes, task));
                if overflow.takes(intake.lanes, key, run, Origin { is_moved: false, is_in_crowd }) {
                    continue;
                }
            }
            let (calls, may_be_new) = intake.add(id, &slice, |lane| {
                push_run(lane, run, &slice, task);
                (cached_calls(lane, run), lane.may_be_new())
            });
            if let Some(id) = id.filter(|_| may_be_new && is_keyed) {
                intake.lanes.note_latecomer(task_id, id);
            }
            if !is_keyed || cached < calls * call_bytes {
                cached += slice.bytes.len();
                kept.push(slice);
            }
        }
        bodies.keep(kept, bytes);
        self.end = Position { id: chunk.end.id.max(self.end.id), ..chunk.end };
        self.restored.take_if(|restored| restored.end() <= self.end.id);
    }

    /// Passes messages that the progress in the checkpoint node calls finished or dead.
    fn skip(&mut self, run: Run, fate: Fate, intake: &mut Intake<'_>) {
        intake.lanes.touch(self.mark());
        if fate == Fate::Dead {
            intake.add_loose(|lane| {
                lane.backlog.push(run);
                condemn(lane, run.end(), "it failed while the dead-letter queue was unavailable");
            });
        } else if let Some(restored) = &mut self.restored {
            restored.on_skipped(run.count.into());
        }
    }
}

/// Up to how many calls' worth of bodies the cache may hold for this run's body to be kept.
fn cached_calls(lane: &Lane, run: Run) -> usize {
    let is_near = run.start.offset < lane.backlog.head().start.offset + NEAR_MESSAGES;
    if !is_near || !lane.class.is_ready() {
        0
    } else if lane.is_quiet() {
        2 * CACHED_CALLS
    } else {
        CACHED_CALLS
    }
}
