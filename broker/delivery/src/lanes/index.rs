//! The ways to find a lane other than by its name, and sums over all lanes.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::class::{Class, Classes};
use super::groups::{GroupEvent, Groups};
use super::lane::{Kind, Lane};
use super::naming::{Group, LaneId};
use super::pool::{Pool, Slot};
use super::topics::TopicPools;
use super::turns::LeaderChoice;
use crate::ids::Ordinal;
use crate::tasks::{Topic, TopicId};

#[cfg(any(test, feature = "checks"))]
thread_local! {
    /// A planted fault: the first failure of a lane counts one message too many.
    pub static MISCOUNTS_FAILURES: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Sums over the lanes in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub messages: u64,
    /// The messages of the lanes that wait for nothing but an endpoint, or are in a call.
    pub ready_messages: u64,
    pub bytes: usize,
    /// The memory of the quiet lanes, including those in calls.
    pub quiet_bytes: usize,
    /// The quiet lanes that could be sent now, and their messages.
    pub quiet_lanes: usize,
    pub quiet_messages: u64,
    pub lanes_in_flight: usize,
    pub detached_in_flight: usize,
    pub detached_bytes: usize,
    /// Lanes whose first message has failed or waits for a time.
    pub troubled: usize,
    /// Lanes whose rows are outdated.
    pub outdated: usize,
    /// The encoded size of the lanes that have to be stored together.
    pub linked_bytes: usize,
}

/// What the index holds of one lane.
#[derive(Debug, Default)]
pub(super) struct Entry {
    /// Set if the lane is free to take its next step once its class allows that.
    slot: Option<Slot>,
    /// The pool of that slot, unless it is the common one.
    topic: Option<Arc<Topic>>,
    place: Option<Ordinal>,
    needs_piece: bool,
    needs_lookup: bool,
    tally: Tally,
}

#[derive(Debug, Default)]
pub struct Index {
    common: Pool,
    topics: TopicPools,
    places: BTreeSet<(Ordinal, LaneId)>,
    needing_pieces: BTreeSet<LaneId>,
    needing_lookups: BTreeSet<LaneId>,
    tally: Tally,
}

impl Tally {
    const fn replace(&mut self, old: &Self, new: &Self) {
        *self = Self {
            messages: self.messages + new.messages - old.messages,
            ready_messages: self.ready_messages + new.ready_messages - old.ready_messages,
            bytes: self.bytes + new.bytes - old.bytes,
            quiet_bytes: self.quiet_bytes + new.quiet_bytes - old.quiet_bytes,
            quiet_lanes: self.quiet_lanes + new.quiet_lanes - old.quiet_lanes,
            quiet_messages: self.quiet_messages + new.quiet_messages - old.quiet_messages,
            lanes_in_flight: self.lanes_in_flight + new.lanes_in_flight - old.lanes_in_flight,
            detached_in_flight: self.detached_in_flight + new.detached_in_flight - old.detached_in_flight,
            detached_bytes: self.detached_bytes + new.detached_bytes - old.detached_bytes,
            troubled: self.troubled + new.troubled - old.troubled,
            outdated: self.outdated + new.outdated - old.outdated,
            linked_bytes: self.linked_bytes + new.linked_bytes - old.linked_bytes,
        };
    }
}

impl Entry {
    pub(super) fn of(lane: &Lane) -> Self {
        let Lane { backlog, class, .. } = lane;
        let has_messages = !backlog.is_empty();
        // A lane that is not ready can wait for its pieces until it is.
        let is_active = !class.is_timed() && *class != Class::BLOCKED;
        let sent_to = lane.flight.unwrap_or(0);
        let has_next = backlog.front().back().is_some_and(|run| run.end() > sent_to);
        let awaits_call = if *class == Class::DEAD { lane.is_first_in_call() } else { lane.flight.is_some() };
        let is_free = has_messages && lane.is_resolved && !awaits_call && !(lane.is_lent && class.is_ready());
        let is_filed = is_free && (has_next || !is_active || *class == Class::FORMER);
        let is_quiet = lane.is_quiet();
        let is_detached = lane.kind == Kind::Detached;
        let bytes = lane.bytes();
        Self {
            slot: is_filed.then_some(Slot { class: *class, order: lane.order, is_member: lane.has_group() && class.is_ready() }),
            topic: if is_filed && class.is_ready() { lane.topic.clone() } else { None },
            place: has_messages.then(|| lane.place()),
            needs_piece: backlog.gap().is_some_and(|gap| gap.gap_start.first < lane.needed_to || (is_active && !has_next))
                || lane.searches_from().is_some(),
            needs_lookup: !lane.is_resolved,
            tally: Tally {
                messages: backlog.count(),
                ready_messages: if class.is_ready() { backlog.count() } else { 0 },
                bytes,
                quiet_bytes: if is_quiet { bytes } else { 0 },
                quiet_lanes: (is_quiet && is_filed).into(),
                quiet_messages: if is_quiet && is_filed { backlog.count() } else { 0 },
                lanes_in_flight: lane.flight.is_some().into(),
                detached_in_flight: (is_detached && lane.flight.is_some()).into(),
                detached_bytes: if is_detached { bytes } else { 0 },
                troubled: (has_messages && (class.is_timed() || lane.trouble().is_some())).into(),
                outdated: (lane.is_changed && (lane.stored.is_some() || lane.is_linked)).into(),
                linked_bytes: if lane.is_linked { lane.encoded_bytes(backlog.unpaged_runs()) } else { 0 },
            },
        }
    }
}

impl Index {
    pub const fn tally(&self) -> &Tally {
        &self.tally
    }

    pub const fn common(&self) -> &Pool {
        &self.common
    }

    pub const fn topics(&self) -> &TopicPools {
        &self.topics
    }

    /// The pool of the ready lanes that wait for this topic, or for none.
    pub fn pool(&self, topic: Option<TopicId>) -> Option<&Pool> {
        topic.map_or(Some(&self.common), |topic| self.topics.get(topic).map(|waiting| &waiting.pool))
    }

    /// The pools that may have lanes of this group.
    pub fn pools_of(&self, group: Group) -> impl Iterator<Item = Option<TopicId>> + '_ {
        self.topics.followers_of(group).map(Some).chain([None])
    }

    pub(super) fn take_turn(&mut self, topic: Option<TopicId>, turn: LeaderChoice) {
        match topic {
            Some(topic) => self.topics.take_turn(topic, turn),
            None => self.common.take_turn(turn),
        }
    }

    // The next five are about the common pool.

    /// The classes that have a lane.
    pub const fn classes(&self) -> Classes {
        self.common.files().classes()
    }

    pub fn groups(&self) -> Option<&Groups> {
        self.common.groups()
    }

    pub fn count(&self, class: Class) -> usize {
        self.common.files().count(class)
    }

    pub fn count_all(&self, classes: Classes) -> usize {
        self.common.files().count_all(classes)
    }

    /// The lanes of a class with their order, starting at `from`.
    pub fn filed(&self, class: Class, from: u64) -> impl DoubleEndedIterator<Item = (u64, LaneId)> + '_ {
        self.common.files().iter(class, from)
    }

    /// All lanes that have messages, by age, starting at `from`.
    pub fn by_place(&self, from: Ordinal) -> impl Iterator<Item = (Ordinal, LaneId)> + '_ {
        self.places.range((from, 0)..).copied()
    }

    pub fn oldest(&self) -> Option<(Ordinal, LaneId)> {
        self.places.first().copied()
    }

    pub fn needing_pieces(&self) -> impl Iterator<Item = LaneId> + '_ {
        self.needing_pieces.iter().copied()
    }

    pub fn needing_lookups(&self) -> impl ExactSizeIterator<Item = LaneId> + '_ {
        self.needing_lookups.iter().copied()
    }

    pub(super) fn take_new_key(&mut self) -> Option<Group> {
        self.common.take_new_key()
    }

    pub(super) const fn topics_mut(&mut self) -> &mut TopicPools {
        &mut self.topics
    }

    // `limit` is the most calls of a parallel key.

    pub(super) fn set_limit(&mut self, limit: u32) {
        self.common.set_limit(limit);
        self.topics.follow_all(&self.common);
    }

    pub(super) fn note(&mut self, topic: Option<TopicId>, group: Group, event: GroupEvent, limit: u32) {
        if let Some(topic) = topic {
            self.topics.note(topic, group, event, &mut self.common, limit);
        } else {
            self.common.note(group, event, limit);
            self.topics.follow(group, &self.common);
        }
    }

    pub(super) fn replace(&mut self, id: LaneId, old: &Entry, new: &Entry, limit: u32) {
        if old.slot != new.slot || old.topic != new.topic {
            // In this order, a group keeps its standing while its only member moves.
            self.file(id, new, true, limit);
            self.file(id, old, false, limit);
        }
        let place = |entry: &Entry| entry.place.map(|place| (place, id));
        replace_in(&mut self.places, place(old), place(new));
        replace_in(&mut self.needing_pieces, old.needs_piece.then_some(id), new.needs_piece.then_some(id));
        replace_in(&mut self.needing_lookups, old.needs_lookup.then_some(id), new.needs_lookup.then_some(id));
        self.tally.replace(&old.tally, &new.tally);
        #[cfg(any(test, feature = "checks"))]
        if new.tally.troubled > old.tally.troubled && MISCOUNTS_FAILURES.get() {
            self.tally.messages += 1;
        }
    }

    /// Checks that the index and the sums describe exactly these lanes.
    #[cfg(any(test, feature = "checks"))]
    pub(super) fn check<'a>(&self, lanes: impl Iterator<Item = (LaneId, &'a Lane)>) -> Result<(), &'static str> {
        let mut tally = Tally::default();
        let topics = self.topics.iter().map(|waiting| Some(waiting.topic.id));
        let mut slots: std::collections::BTreeMap<_, _> = topics.chain([None]).map(|topic| (topic, Vec::new())).collect();
        let mut listings = 0;
        for (id, lane) in lanes {
            let entry = Entry::of(lane);
            tally.replace(&Tally::default(), &entry.tally);
            slots.entry(entry.topic.map(|topic| topic.id)).or_default().extend(entry.slot.map(|slot| (id, slot)));
            let found = [
                entry.place.map(|place| self.places.contains(&(place, id))),
                entry.needs_piece.then(|| self.needing_pieces.contains(&id)),
                entry.needs_lookup.then(|| self.needing_lookups.contains(&id)),
            ];
            if found.contains(&Some(false)) {
                return Err("an index lacks a lane");
            }
            listings += found.iter().flatten().count();
        }
        for (topic, slots) in slots {
            self.pool(topic).ok_or("a topic has no pool")?.check(slots)?;
        }
        if listings != self.places.len() + self.needing_pieces.len() + self.needing_lookups.len() {
            Err("an index has a stale entry")
        } else if tally != self.tally {
            Err("a sum differs from the lanes")
        } else {
            Ok(())
        }
    }

    fn file(&mut self, id: LaneId, entry: &Entry, is_filed: bool, limit: u32) {
        let Some(slot) = entry.slot else { return };
        match &entry.topic {
            Some(topic) => self.topics.file(topic, (id, slot), is_filed, &mut self.common, limit),
            None => self.common.file(id, slot, is_filed, limit),
        }
    }
}

fn replace_in<T: Ord>(set: &mut BTreeSet<T>, old: Option<T>, new: Option<T>) {
    if old != new {
        if let Some(old) = old {
            set.remove(&old);
        }
        set.extend(new);
    }
}
