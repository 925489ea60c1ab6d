//! Sorts the messages that were read into lanes.

use std::sync::Arc;

use hqueue_metadata::Ordering;
use hqueue_protocol::stored::{DUE_HEADER, NAME_HEADER, StoredMessage, StoredSlice};
use smallvec::SmallVec;

use super::restored::{Fate, Restored};
use crate::ids::{self, Ordinal, Run, ordinal};
use crate::lanes::{Group, Kind, Lane, LaneId, Lanes, LastTask, Pacer, Rules, key_of};
use crate::record::Record;
use crate::tasks::{Topic, TopicId};

/// A body is kept only if its message is this close to the front of its lane, and a reload goes this far.
pub const NEAR_MESSAGES: u64 = 4096;
/// Bodies of backlogs are kept up to this many full calls, and twice as many with those of quiet lanes.
pub const CACHED_CALLS: usize = 4;

/// A slice of consecutive messages and their lane, which is `None` if they get a new loose lane.
pub type Part = ((Option<LaneId>, Fate), StoredSlice);

/// Finds or creates the lane for a message.
#[derive(Debug)]
pub struct Intake<'a> {
    pub lanes: &'a mut Lanes,
    pub record: Option<&'a Record>,
    pub pacer: Option<&'a Pacer>,
}

/// Splits slices into dense parts that each belong to one lane.
pub fn split(slices: Vec<StoredSlice>, rules: &Rules, restored: Option<&Restored>) -> SmallVec<[Part; 1]> {
    let is_keyed = rules.ordering == Ordering::Key;
    let common = rules.lane_of(None);
    let mut parts = SmallVec::with_capacity(slices.len());
    for slice in slices {
        if is_keyed || restored.is_some() {
            let label = |message: &StoredMessage<'_>| {
                let fate = restored.map_or(Fate::Unfinished, |restored| restored.fate(message.id, Some(key_of(message))));
                (rules.lane_of(Some(message)), fate)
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

/// The parts that end at or after this id.
pub fn from_id(parts: &[Part], id: Ordinal) -> &[Part] {
    parts.get(parts.partition_point(|(_, slice)| ordinal(slice.last) < id)..).unwrap_or_default()
}

/// Appends a run of `slice` to a lane. `task` is from [`Intake::task_of`].
pub fn push_run(lane: &mut Lane, run: Run, slice: &StoredSlice, task: Option<(Arc<Topic>, Ordinal)>) {
    if lane.kind == Kind::Key {
        lane.last_task = task.as_ref().and_then(|(first, _)| last_task(lane.last_task, slice, first));
    }
    if let Some((topic, to)) = task {
        if lane.backlog.is_empty() {
            lane.topic = Some(topic);
            lane.topic_to = to;
        } else if lane.topic_id() == Some(topic.id) && lane.topic_to >= lane.backlog.end() {
            lane.topic_to = to;
        }
    }
    lane.backlog.push(run);
}

/// Continues `last` with the messages of a slice, which begins with a job of the task `first`.
fn last_task(mut last: Option<LastTask>, slice: &StoredSlice, first: &Topic) -> Option<LastTask> {
    for message in slice.messages().flatten() {
        let task = if *message.topic == *first.name { first.id } else { TopicId::of(message.topic) };
        let is_occurrence = message.header(DUE_HEADER).is_some() && message.header(NAME_HEADER).is_some();
        if is_occurrence || last.is_none_or(|last| last.task != task) {
            last = Some(LastTask { task, from: ordinal(message.id), is_occurrence });
        }
    }
    last
}

impl Intake<'_> {
    /// If lanes are sorted by task: the task of a dense slice's first message, and the id at which another one begins.
    pub fn task_of(&self, slice: &StoredSlice) -> Option<(Arc<Topic>, Ordinal)> {
        if !self.lanes.is_sorted_by_task() {
            return None;
        }
        let mut messages = slice.messages().flatten();
        let name = messages.next()?.topic;
        let id = TopicId::of(name);
        let other = messages.find(|message| message.topic != name);
        let to = other.map_or(ordinal(slice.last) + 1, |message| ordinal(message.id));
        self.lanes.roster().knows(id).then(|| (self.lanes.index().topics().intern(id, name), to))
    }

    /// Changes the lane of the messages in `slice`, which is created if it is not in memory.
    pub fn add<T: Default>(&mut self, id: Option<LaneId>, slice: &StoredSlice, change: impl FnOnce(&mut Lane) -> T) -> T {
        let Some(id) = id else { return self.add_loose(change) };
        if self.lanes.get(id).is_some() {
            return self.lanes.adjust(id, change).unwrap_or_default();
        }
        let mut lane = self.new_lane(slice);
        lane.is_resolved = !self.record.is_some_and(|record| record.may_have(id));
        lane.sent = self.pacer.and_then(|pacer| pacer.sent(id));
        let result = change(&mut lane);
        self.lanes.insert(id, lane);
        result
    }

    /// The same for messages with a state of their own, which get a detached lane instead of joining a parallel one.
    pub fn add_apart(&mut self, id: Option<LaneId>, slice: &StoredSlice, change: impl FnOnce(&mut Lane)) {
        let Some(group) = id.and_then(Group::of_parallel) else { return self.add(id, slice, change) };
        let mut lane = self.new_lane(slice);
        lane.kind = Kind::Detached;
        change(&mut lane);
        self.lanes.insert_beside(group.lane(), lane);
    }

    pub fn add_loose<T>(&mut self, change: impl FnOnce(&mut Lane) -> T) -> T {
        let mut lane = Lane::new(Kind::Loose, self.lanes.rules().naming.generation);
        let result = change(&mut lane);
        self.lanes.insert_unnamed(lane);
        result
    }

    fn new_lane(&self, slice: &StoredSlice) -> Lane {
        let Rules { ordering, sorting, naming, .. } = *self.lanes.rules();
        if ordering == Ordering::Key
            && let Some(message) = slice.messages().flatten().next()
        {
            Lane::of(sorting.subject_of(&message), naming.generation)
        } else {
            Lane::new(Kind::Partition, naming.generation)
        }
    }
}
