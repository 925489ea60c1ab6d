//! The lanes in memory. Every change of a lane goes through [`Lanes`], which keeps the index up to date.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::Ordering;
use tokio::time::Instant;

use super::changed::{ChangedPools, Stock};
use super::class::{Class, Classes, Rules};
use super::groups::GroupEvent;
use super::index::{Entry, Index};
use super::lane::{Kind, Lane};
use super::latecomers::Latecomers;
use super::naming::{Group, LaneId, LaneMap};
use super::pool::Pool;
use super::skips::Skips;
use super::sorting::Sorting;
use super::turns::LeaderChoice;
use super::unsorted::Unsorted;
use super::wait_end::WaitEnd;
use crate::ending::{How, Loss};
use crate::ids::{Mark, Ordinal, Run, Span};
use crate::tasks::{Roster, TaskList, TopicId, Unserved};

/// The map keeps room for this many lanes, so that single messages do not allocate it again and again.
const MIN_CAPACITY: usize = 3;
static EVERY_TOPIC: Roster = Roster { paused: BTreeSet::new(), known: None, partial: BTreeSet::new() };

#[derive(Debug)]
pub struct Lanes {
    map: LaneMap<Box<Lane>>,
    index: Index,
    rules: Rules,
    roster: Option<Arc<Roster>>,
    skips: Skips,
    /// No later message is finished, has failed or waits for a time. So the record can end here without losing anything.
    touched: Mark,
    /// Messages that have left without a call, and are not in the account yet.
    discarded: Vec<(How, Span)>,
    /// The messages below this id were read before a truncation, which explains why they are gone.
    truncated_below: Ordinal,
    overflow: Option<Box<Unsorted>>,
    latecomers: Latecomers,
    /// That of the partition's earlier lanes, which have held back the unread messages too.
    partition_wait_end: WaitEnd,
    /// Rises with every change.
    revision: u64,
}

impl Lanes {
    pub fn new(rules: Rules, start: Mark) -> Self {
        Self {
            map: LaneMap::default(),
            index: Index::default(),
            rules,
            roster: None,
            skips: Skips::default(),
            touched: start,
            discarded: Vec::new(),
            truncated_below: 0,
            overflow: None,
            latecomers: Latecomers::default(),
            partition_wait_end: WaitEnd::NONE,
            revision: 0,
        }
    }

    /// An empty set with the same roster.
    pub fn emptied(&self, rules: Rules, start: Mark) -> Self {
        Self { roster: self.roster.clone(), ..Self::new(rules, start) }
    }

    /// Drops every lane, and keeps the roster and the skips.
    pub fn reset(&mut self, rules: Rules, start: Mark) {
        *self = Self { skips: std::mem::take(&mut self.skips), ..self.emptied(rules, start) };
    }

    pub const fn skips(&self) -> &Skips {
        &self.skips
    }

    pub const fn skips_mut(&mut self) -> &mut Skips {
        &mut self.skips
    }

    #[inline]
    pub fn roster(&self) -> &Roster {
        self.roster.as_deref().unwrap_or(&EVERY_TOPIC)
    }

    /// The topic that a lane waits for, if that is not being sent, and why.
    pub fn unserved<'a>(&self, lane: &'a Lane) -> Option<(Unserved, &'a [u8])> {
        let topic = lane.topic.as_ref().filter(|_| lane.flight.is_none())?;
        Some((self.roster().why_unserved(topic.id)?, &topic.name))
    }

    pub fn set_roster(&mut self, roster: Option<Arc<Roster>>) {
        self.roster.clone_from(&roster);
        self.index.topics_mut().note_new_roster();
        self.revision += 1;
        let roster = roster.as_deref().unwrap_or(&EVERY_TOPIC);
        self.adjust_where(|lane| lane.topic_id().is_some_and(|topic| roster.restricts(topic) != lane.is_restricted), |_| ());
    }

    /// Whether every lane waits in the pool of its task.
    #[inline]
    pub fn is_sorted_by_task(&self) -> bool {
        self.rules.ordering == Ordering::Key && self.roster().known.is_some()
    }

    pub fn take_turn(&mut self, pool: Option<TopicId>, turn: LeaderChoice) {
        self.index.take_turn(pool, turn);
    }

    /// The topics' pools that have changed since the last call.
    pub fn take_changed_pools(&mut self) -> ChangedPools {
        self.index.topics_mut().take_changed()
    }

    pub fn set_stock(&mut self, stock: Stock) {
        self.index.topics_mut().set_stock(stock);
    }

    pub const fn latecomers(&self) -> &Latecomers {
        &self.latecomers
    }

    pub fn note_latecomer(&mut self, task: Option<TopicId>, id: LaneId) {
        self.latecomers.add(task, id);
    }

    pub const fn index(&self) -> &Index {
        &self.index
    }

    pub const fn rules(&self) -> &Rules {
        &self.rules
    }

    pub const fn touched(&self) -> Mark {
        self.touched
    }

    /// Makes the record cover the messages up to here.
    pub fn touch(&mut self, to: Mark) {
        self.touched = self.touched.max(to);
    }

    /// Says how messages have ended that the caller takes out of their lane.
    pub fn note_discarded(&mut self, how: How, run: Run) {
        self.discarded.push((how, Span::of(run)));
    }

    pub const fn has_discarded(&self) -> bool {
        !self.discarded.is_empty()
    }

    pub fn take_discarded(&mut self) -> Vec<(How, Span)> {
        std::mem::take(&mut self.discarded)
    }

    pub const fn truncated_below(&self) -> Ordinal {
        self.truncated_below
    }

    pub fn note_truncation(&mut self, below: Ordinal) {
        self.truncated_below = self.truncated_below.max(below);
        self.touch_below(below);
    }

    pub const fn partition_wait_end(&self) -> WaitEnd {
        self.partition_wait_end
    }

    pub const fn revision(&self) -> u64 {
        self.revision
    }

    pub fn len(&self) -> usize {
        self.map.len()
    }

    pub fn get(&self, id: LaneId) -> Option<&Lane> {
        self.map.get(&id).map(|lane| &**lane)
    }

    pub fn iter(&self) -> impl Iterator<Item = (LaneId, &Lane)> + Clone {
        self.map.iter().map(|(id, lane)| (*id, &**lane))
    }

    /// The lanes of a class in their order, starting at `from`.
    pub fn filed(&self, class: Class, from: u64) -> impl Iterator<Item = (LaneId, &Lane)> {
        self.filed_in(self.index.common(), class, from)
    }

    /// The same for any pool.
    pub fn filed_in<'a>(&'a self, pool: &'a Pool, class: Class, from: u64) -> impl Iterator<Item = (LaneId, &'a Lane)> {
        pool.files().iter(class, from).filter_map(|(_, id)| Some((id, self.get(id)?)))
    }

    /// The pools that an endpoint with these tasks chooses from, each with its topic.
    #[inline]
    pub fn pools_for<'a>(&'a self, tasks: Option<&TaskList>) -> impl Iterator<Item = (Option<TopicId>, &'a Pool)> {
        let served = self.index.topics().served(self.roster());
        let taken = served.filter(move |waiting| tasks.is_none_or(|tasks| tasks.contains_key(&waiting.topic.id)));
        [(None, self.index.common())].into_iter().chain(taken.map(|waiting| (Some(waiting.topic.id), &waiting.pool)))
    }

    /// The pool of a lane that is filed.
    #[inline]
    pub fn pool_of(&self, lane: &Lane) -> &Pool {
        let topic = if lane.class.is_ready() { lane.topic_id() } else { None };
        self.index.pool(topic).unwrap_or(self.index.common())
    }

    /// The later members of a ready lane's group that have its class.
    pub fn siblings<'a>(&'a self, id: LaneId, lane: &'a Lane) -> impl Iterator<Item = (LaneId, &'a Lane)> + Clone {
        let groups = self.pool_of(lane).groups().filter(|_| lane.has_group());
        let members = groups.into_iter().flat_map(move |groups| groups.members(Group::of(id), lane.class, lane.order + 1));
        members.filter_map(|(_, id)| Some((id, self.get(id)?)))
    }

    /// The lanes that have messages, oldest first, starting at `from`.
    pub fn by_place(&self, from: Ordinal) -> impl Iterator<Item = (LaneId, &Lane)> {
        self.index.by_place(from).filter_map(|(_, id)| Some((id, self.get(id)?)))
    }

    pub fn oldest(&self) -> Option<&Lane> {
        self.get(self.index.oldest()?.1)
    }

    /// The lane that begins with this message, or the loose lane that has it.
    pub fn at(&self, message: Ordinal) -> Option<(LaneId, &Lane)> {
        // A lane whose first run is not loaded can have the same place as another.
        let mut candidates = self.by_place(message).take_while(|(_, lane)| lane.first() <= message);
        candidates.find(|(_, lane)| !lane.backlog.front().is_empty() || lane.trouble().is_some())
    }

    /// The lane that takes messages in place of their own lanes, while it has any. `read/overflow.rs` has its rules.
    pub fn overflow(&self) -> Option<(LaneId, &Lane)> {
        let id = self.overflow.as_ref()?.lane;
        let lane = self.get(id)?;
        (!lane.backlog.is_empty()).then_some((id, lane))
    }

    pub fn unsorted(&self) -> Option<&Unsorted> {
        self.overflow().and(self.overflow.as_deref())
    }

    pub fn has_crowd(&self) -> bool {
        self.unsorted().is_some_and(|unsorted| unsorted.has_crowd)
    }

    /// Notes that this is the overflow lane. If it is a new one, its filter gets this many bytes.
    pub fn note_overflow(&mut self, id: LaneId, filter_bytes: usize) -> &mut Unsorted {
        self.overflow.take_if(|unsorted| unsorted.lane != id);
        self.overflow.get_or_insert_with(|| Box::new(Unsorted::new(id, filter_bytes, self.rules.now)))
    }

    /// Makes an ordinary former lane of the overflow lane.
    pub fn end_overflow(&mut self) {
        self.overflow = None;
    }

    pub fn insert(&mut self, id: LaneId, lane: Lane) {
        self.rules.has_parallel |= matches!(lane.kind, Kind::Parallel | Kind::Detached | Kind::Named);
        self.map.insert(id, Box::new(lane));
        self.refile(id, Some(Entry::default()), |_| ());
    }

    /// Inserts a lane that belongs to no key, and returns its new name.
    pub fn insert_unnamed(&mut self, lane: Lane) -> LaneId {
        let id = self.rules.naming.next_serial().into();
        self.insert(id, lane);
        id
    }

    /// Inserts a loose lane whose messages come from `source`, and returns its new name.
    pub fn insert_beside(&mut self, source: LaneId, lane: Lane) -> LaneId {
        let id = Group::of(source).member(self.rules.naming.next_serial());
        self.insert(id, lane);
        id
    }

    pub fn remove(&mut self, id: LaneId) -> Option<Box<Lane>> {
        let lane = self.map.remove(&id)?;
        self.revision += 1;
        self.index.replace(id, &Entry::of(&lane), &Entry::default(), self.rules.limit);
        self.shrink();
        Some(lane)
    }

    /// Changes a lane in a way that the record has to follow.
    pub fn update<T>(&mut self, id: LaneId, change: impl FnOnce(&mut Lane) -> T) -> Option<T> {
        self.adjust(id, |lane| {
            lane.is_changed = true;
            change(lane)
        })
    }

    /// Adds messages to a lane, or changes what only memory has of it.
    pub fn adjust<T>(&mut self, id: LaneId, change: impl FnOnce(&mut Lane) -> T) -> Option<T> {
        self.refile(id, None, change)
    }

    /// Adjusts every lane that `is_concerned`.
    pub fn adjust_where(&mut self, is_concerned: impl Fn(&Lane) -> bool, mut change: impl FnMut(&mut Lane)) {
        let ids: Vec<LaneId> = self.iter().filter(|(_, lane)| is_concerned(lane)).map(|(id, _)| id).collect();
        for id in ids {
            self.adjust(id, &mut change);
        }
    }

    /// Finishes a lane's messages below `limit`, as far as they are loaded, and then calls `after` with their number.
    pub fn finish(&mut self, id: LaneId, limit: Ordinal, after: impl FnOnce(&mut Lane, u64)) -> u64 {
        let finished = self.update(id, |lane| {
            let (count, end) = lane.finish_below(limit).unwrap_or_default();
            after(lane, count);
            (count, end)
        });
        let (count, end) = finished.unwrap_or_default();
        self.touched = self.touched.max(end);
        count
    }

    pub fn note(&mut self, group: Group, event: GroupEvent) {
        self.note_in(None, group, event);
    }

    /// The same for an event about parked lanes, of which each pool has its own.
    pub fn note_in(&mut self, topic: Option<TopicId>, group: Group, event: GroupEvent) {
        self.index.note(topic, group, event, self.rules.limit);
        self.revision += 1;
    }

    /// Sets where the absent lanes of one class of a topic's pool begin.
    pub fn set_absent(&mut self, topic: TopicId, class: Class, from: Option<(u64, LaneId)>) {
        self.index.topics_mut().set_absent(topic, class, from);
    }

    /// A parallel key that has become active since the last call, and whose pace is not known here.
    pub(super) fn take_new_key(&mut self) -> Option<Group> {
        self.index.take_new_key()
    }

    /// Sets the most calls of a parallel key.
    pub fn set_limit(&mut self, limit: u32) {
        if std::mem::replace(&mut self.rules.limit, limit) != limit {
            self.index.set_limit(limit);
        }
    }

    /// Sets the time between two messages of a key.
    pub fn set_interval(&mut self, interval: Option<Duration>) {
        if self.rules.interval != interval {
            self.rules.interval = interval;
            self.adjust_where(|lane| lane.sent.is_some(), |_| ());
            self.advance(self.rules.now);
        }
    }

    /// Removes the messages after `end`, which are going to be read again.
    pub fn rewind(&mut self, end: Mark) {
        self.adjust_where(|lane| lane.backlog.end() > end.next(), |lane| lane.backlog.truncate(end.next()));
        self.rules.expired_below = self.rules.expired_below.min(end.next());
    }

    /// Makes former lanes of all present ones. New lanes follow this ordering.
    pub fn begin_generation(&mut self, ordering: Ordering, sorting: Sorting) {
        self.rules.sorting = sorting;
        self.rules.ordering = ordering;
        self.rules.naming.generation += 1;
        self.overflow = None;
        self.adjust_where(|_| true, |_| ());
    }

    /// Moves the time forward, which makes the lanes that were waiting for it ready.
    pub fn advance(&mut self, now: Instant) {
        self.rules.now = self.rules.now.max(now);
        if self.overflow.is_some() && self.overflow().is_none() {
            self.end_overflow();
        }
        while let Some((due, group)) = self.next_paced()
            && due <= self.rules.now
        {
            self.note(group, GroupEvent::Paced(None));
        }
        for class in self.index.classes().and(Classes::TIMED).iter() {
            let time = self.rules.timeline.time_of(self.rules.now);
            let due: Vec<_> = self.index.filed(class, 0).take_while(|(due, _)| *due <= time).collect();
            for (_, id) in due {
                self.adjust(id, |_| ());
            }
        }
    }

    /// When the next lane stops waiting.
    pub fn next_due(&self) -> Option<Instant> {
        let firsts = self.index.classes().and(Classes::TIMED).iter().filter_map(|class| self.index.filed(class, 0).next());
        let lane = firsts.min().map(|(time, _)| self.rules.timeline.instant_of(time));
        lane.into_iter().chain(self.next_paced().map(|(due, _)| due)).min()
    }

    /// Finishes the messages below this id. Those in a call, or not in memory, follow when the call ends or they are loaded.
    pub fn commit(&mut self, below: Ordinal) {
        self.rules.finished_below = self.rules.finished_below.max(below);
        self.review_below(below);
    }

    /// Finishes the messages that the log has lost. Those in a call, or not in memory, follow when the call ends or they are loaded.
    pub fn expire(&mut self, below: Ordinal) {
        self.rules.expired_below = self.rules.expired_below.max(below);
        self.touch_below(below);
        self.review_below(below);
    }

    /// Makes dead letters of the messages below this id, with the same exceptions.
    pub fn give_up(&mut self, below: Ordinal) {
        self.rules.given_up_below = below;
        self.review_below(below);
    }

    /// Makes the record end here, because the later messages are read again. No lane may have any of them.
    pub fn replay_from(&mut self, mark: Mark) {
        self.touched = mark;
        self.rules.expired_below = self.rules.expired_below.min(mark.next());
        // The write that moves the record's end back has to delete every row that names a later message.
        self.adjust_where(|lane| lane.backlog.is_empty() && lane.stored.is_some(), |lane| lane.is_linked = true);
    }

    /// Frees the indexes of an idle subscriber. Returns false if there are lanes.
    pub fn release_if_empty(&mut self) -> bool {
        if self.map.is_empty() && self.index.common().is_empty() && self.index.topics().is_empty() {
            self.map = LaneMap::default();
            self.index = Index::default();
            self.latecomers = Latecomers::default();
        }
        self.map.is_empty()
    }

    /// Checks the index, and that every lane lies between the checkpoint and the read position.
    #[cfg(any(test, feature = "checks"))]
    pub fn check(&self, checkpoint: Ordinal, read_to: Ordinal) -> Result<(), &'static str> {
        for (_, lane) in self.iter() {
            if lane.backlog.front().front().is_some_and(|run| run.first <= checkpoint) {
                return Err("the checkpoint has passed an unfinished message");
            } else if !lane.backlog.is_empty() && lane.backlog.end() > read_to.saturating_add(1) {
                return Err("a lane has a message that was not read");
            } else if !lane.backlog.is_consistent() || !lane.backlog.loaded().is_sorted_by(|a, b| a.end() <= b.first) {
                return Err("a backlog is miscounted or out of order");
            }
        }
        self.index.check(self.iter())
    }

    /// The next group whose wait for its rate ends, and when.
    fn next_paced(&self) -> Option<(Instant, Group)> {
        let (since, group) = self.index.groups()?.first_paced()?;
        Some((self.rules.interval.map_or(self.rules.now, |interval| since + interval), group))
    }

    /// Keeps a rewind from taking these messages out of their lanes, because no read would find them again.
    fn touch_below(&mut self, limit: Ordinal) {
        let lanes = self.by_place(0).take_while(|(_, lane)| lane.first() < limit);
        let end = lanes.filter_map(|(_, lane)| lane.backlog.mark_below(limit)).max();
        self.touch(end.unwrap_or_default());
    }

    fn review_below(&mut self, limit: Ordinal) {
        let ids: Vec<LaneId> = self.by_place(0).take_while(|(_, lane)| lane.first() < limit).map(|(id, _)| id).collect();
        for id in ids {
            self.adjust(id, |_| ());
        }
    }

    fn refile<T>(&mut self, id: LaneId, old: Option<Entry>, change: impl FnOnce(&mut Lane) -> T) -> Option<T> {
        let lane = self.map.get_mut(&id)?;
        let old = old.unwrap_or_else(|| Entry::of(lane));
        let result = change(lane);
        let Rules { finished_below, expired_below, .. } = self.rules;
        if !lane.is_first_in_call() && lane.first() < finished_below.max(expired_below) {
            lane.finish_below(finished_below);
            for run in lane.backlog.front_below(expired_below) {
                let parts = [(Loss::Truncated, run.below(self.truncated_below)), (Loss::Expired, run.from(self.truncated_below))];
                let parts = parts.into_iter().filter(|(_, part)| part.count > 0);
                self.discarded.extend(parts.map(|(why, part)| (How::Gone(why), Span::of(part))));
            }
            let (_, end) = lane.finish_below(expired_below).unwrap_or_default();
            lane.needed_to = lane.needed_to.max(finished_below).max(expired_below);
            self.touched = self.touched.max(end);
        }
        if lane.first() < self.rules.given_up_below {
            lane.give_up(&self.rules);
        }
        lane.review_topic(self.roster.as_deref().unwrap_or(&EVERY_TOPIC));
        self.rules.has_parallel |= lane.topic.is_some() && self.rules.ordering == Ordering::Key;
        lane.classify(&self.rules);
        if (lane.class.is_timed() || lane.trouble().is_some())
            && let Some(head) = lane.backlog.front().front()
        {
            self.touched = self.touched.max(head.from(head.first + 1).start);
        }
        self.revision += 1;
        if lane.wait_end > self.partition_wait_end && lane.kind == Kind::Partition && lane.backlog.is_empty() {
            self.partition_wait_end = lane.wait_end;
        }
        if lane.is_vacant() {
            self.index.replace(id, &old, &Entry::default(), self.rules.limit);
            self.map.remove(&id);
            self.shrink();
        } else {
            self.index.replace(id, &old, &Entry::of(lane), self.rules.limit);
        }
        Some(result)
    }

    fn shrink(&mut self) {
        if self.map.capacity() > 8 * self.map.len().max(MIN_CAPACITY) {
            self.map.shrink_to(2 * self.map.len().max(MIN_CAPACITY));
        }
    }
}
