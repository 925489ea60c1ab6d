//! Sorts the messages that were read into lanes.

use hqueue_metadata::Ordering;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use smallvec::SmallVec;

use super::bodies::Bodies;
use super::event::{Chunk, Position};
use super::ids::{self, Mark, Run, id_of, ordinal};
use super::lanes::{Kind, Lane, LaneId, Lanes, Rules, key_of};
use super::pacer::Pacer;
use super::poison::condemn;
use super::read_ahead::FloodWatch;
use super::record::Record;
use super::restored::{Fate, Restored};

/// A body is kept only if its message is this close to the front of its lane, and a reload goes this far.
pub const NEAR_MESSAGES: u64 = 4096;
/// Bodies of backlogs are kept up to this many full calls, and twice as many with those of quiet lanes.
pub const CACHED_CALLS: usize = 4;

/// A dense slice and its lane. A loose lane has no name yet.
pub type Part = ((Option<LaneId>, Fate), StoredSlice);

/// How far the partition has been read.
#[derive(Debug)]
pub struct Cursor {
    pub end: Position,
    /// The number of messages that have been read.
    pub offset: u64,
    /// The last position at which everything was finished. With a filter, no other earlier position has a known running number.
    anchor: Position,
    is_filtered: bool,
    /// The last read did not reach the end of the partition.
    has_unread: bool,
    pub messages_per_run: u32,
    pub restored: Option<Box<Restored>>,
    pub flood_watch: Option<Box<FloodWatch>>,
    /// A command needs every message to be read, whether or not there is a flood.
    pub is_read_to_end: bool,
}

/// Finds or creates the lane for a message.
#[derive(Debug)]
pub struct Intake<'a> {
    pub lanes: &'a mut Lanes,
    pub record: Option<&'a Record>,
    pub pacer: Option<&'a Pacer>,
}

impl Cursor {
    pub const fn new(end: Position, offset: u64, restored: Option<Box<Restored>>) -> Self {
        Self {
            end,
            offset,
            anchor: end,
            is_filtered: true,
            has_unread: false,
            messages_per_run: 1,
            restored,
            flood_watch: None,
            is_read_to_end: false,
        }
    }

    pub fn mark(&self) -> Mark {
        Mark { after: ordinal(self.end.id), offset: self.offset }
    }

    pub fn position_at(&self, mark: Mark) -> Position {
        if mark.after == ordinal(self.end.id) {
            return self.end;
        }
        let id = id_of(mark.after);
        let counted = self.end.number.filter(|_| !self.is_filtered);
        let counted = counted.and_then(|end| end.checked_sub(self.offset.checked_sub(mark.offset)?));
        Position { id, number: self.anchor.number.filter(|_| self.anchor.id == id).or(counted) }
    }

    pub fn renumber(&mut self, number: Option<u64>) {
        self.end.number = number;
        self.anchor = self.end;
    }

    pub fn rewind(&mut self, to: Mark) {
        self.end = self.position_at(to);
        self.offset = to.offset;
    }

    /// Adds a chunk to the lanes. `unfinished` messages were there before, and a call has up to `call_bytes`.
    pub fn append(&mut self, chunk: Chunk, mut intake: Intake<'_>, bodies: &mut Bodies, unfinished: u64, call_bytes: usize) {
        let messages = chunk.messages();
        let bytes = chunk.bytes();
        let is_keyed = intake.lanes.rules.ordering == Ordering::Key;
        self.is_filtered = chunk.is_filtered;
        if unfinished == 0 {
            let counted = chunk.end.number.and_then(|end| end.checked_sub(messages.into()));
            let number = if chunk.is_filtered { chunk.expired_to.or(self.end.number) } else { counted };
            self.anchor = Position { id: self.end.id, number };
        }
        let had_unread = std::mem::replace(&mut self.has_unread, !chunk.at_end);
        self.flood_watch.take_if(|_| !is_keyed || !FloodWatch::is_needed(intake.lanes, had_unread));
        if is_keyed && self.flood_watch.is_none() && FloodWatch::is_needed(intake.lanes, self.has_unread) {
            let finished = self.offset.saturating_sub(unfinished);
            self.flood_watch = Some(Box::new(FloodWatch::new(self.offset, finished, intake.lanes.rules.now)));
        }
        let parts = split(chunk.slices, &intake.lanes.rules, self.restored.as_deref());
        if let Ok(runs @ 1..) = u32::try_from(parts.len()) {
            self.messages_per_run = (messages / runs).max(1);
        }
        let mut kept = SmallVec::with_capacity(parts.len());
        let mut cached = bodies.bytes();
        for ((id, fate), slice) in parts {
            let run = Run { start: self.mark(), first: ordinal(slice.first), count: slice.count };
            self.end.id = slice.last;
            self.offset += u64::from(run.count);
            if let Some((watch, id)) = self.flood_watch.as_mut().zip(id) {
                watch.observe(id, run.start.offset);
            }
            if fate != Fate::Unfinished {
                self.skip(run, fate, &mut intake);
                continue;
            }
            let calls = intake.add(id, &slice, |lane| {
                lane.backlog.push(run);
                cached_calls(lane, run)
            });
            if !is_keyed || cached < calls * call_bytes {
                cached += slice.bytes.len();
                kept.push(slice);
            }
        }
        bodies.keep(kept, bytes);
        self.end = Position { id: chunk.end.id.max(self.end.id), ..chunk.end };
        self.restored.take_if(|restored| restored.end() <= self.end.id);
    }

    /// Passes messages that an earlier release has finished, or has given up on.
    fn skip(&mut self, run: Run, fate: Fate, intake: &mut Intake<'_>) {
        intake.lanes.touched = self.mark();
        if fate == Fate::Dead {
            intake.add_loose(|lane| {
                lane.backlog.push(run);
                condemn(lane, run.end(), "it failed while the dead-letter queue was unavailable");
            });
        } else if let Some(restored) = &mut self.restored {
            restored.on_skipped(run.count.into());
        }
    }

    /// No message after this id has been read or finished.
    pub fn known_to(&self) -> MessageId {
        self.restored.as_ref().map_or(MessageId::MIN, |restored| restored.end()).max(self.end.id)
    }
}

/// Up to how many calls' worth of bodies the cache may hold for this run's body to be kept.
fn cached_calls(lane: &Lane, run: Run) -> usize {
    let is_near = run.start.offset < lane.backlog.head().start.offset + NEAR_MESSAGES;
    if !is_near || !lane.class.is_ready() {
        0
    } else if lane.class.is_quiet() {
        2 * CACHED_CALLS
    } else {
        CACHED_CALLS
    }
}

/// Splits slices into dense parts that each belong to one lane.
pub fn split(slices: Vec<StoredSlice>, rules: &Rules, restored: Option<&Restored>) -> SmallVec<[Part; 1]> {
    let is_keyed = rules.ordering == Ordering::Key;
    let common = (rules.ordering == Ordering::Partition).then(|| rules.naming.of_key(&[]));
    let mut parts = SmallVec::with_capacity(slices.len());
    for slice in slices {
        if is_keyed || restored.is_some() {
            let label = |message: &StoredMessage<'_>| {
                let key = key_of(message);
                let fate = restored.map_or(Fate::Unfinished, |restored| restored.fate(message.id, Some(key)));
                (if is_keyed { Some(rules.naming.of_key(key)) } else { common }, fate)
            };
            ids::split(&slice, label, &mut parts);
        } else if ids::is_dense(&slice) {
            parts.push(((common, Fate::Unfinished), slice));
        } else {
            ids::split(&slice, |_| (common, Fate::Unfinished), &mut parts);
        }
    }
    parts
}

impl Intake<'_> {
    /// Changes the lane of the messages in `slice`, which is created if it is not in memory.
    pub fn add<T: Default>(&mut self, id: Option<LaneId>, slice: &StoredSlice, change: impl FnOnce(&mut Lane) -> T) -> T {
        let Some(id) = id else { return self.add_loose(change) };
        if self.lanes.get(id).is_some() {
            return self.lanes.adjust(id, change).unwrap_or_default();
        }
        let Rules { ordering, naming, .. } = self.lanes.rules;
        let key = || slice.messages().flatten().next().map(|message| key_of(&message)).unwrap_or_default();
        let mut lane = Lane::new(if ordering == Ordering::Key { Kind::key(key()) } else { Kind::Partition }, naming.generation);
        lane.is_resolved = !self.record.is_some_and(|record| record.may_have(id));
        lane.sent = self.pacer.and_then(|pacer| pacer.sent(id));
        let result = change(&mut lane);
        self.lanes.insert(id, lane);
        result
    }

    pub fn add_loose<T>(&mut self, change: impl FnOnce(&mut Lane) -> T) -> T {
        let mut lane = Lane::new(Kind::Loose, self.lanes.rules.naming.generation);
        let result = change(&mut lane);
        let id = self.lanes.rules.naming.next_serial();
        self.lanes.insert(id, lane);
        result
    }
}
