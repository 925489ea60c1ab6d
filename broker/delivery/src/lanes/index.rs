//! The ways to find a lane other than by its name, and sums over all lanes.

use std::collections::BTreeSet;

use super::class::{Class, Classes};
use super::files::Files;
use super::groups::Groups;
use super::lane::{Kind, Lane};
use super::naming::LaneId;
use crate::ids::Ordinal;

#[cfg(test)]
thread_local! {
    /// A planted fault: the first failure of a lane counts one message too many.
    pub static MISCOUNTS_FAILURES: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Sums over the lanes in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub messages: u64,
    /// The messages of the lanes that wait for nothing but a connection, or are in a call.
    pub ready_messages: u64,
    pub bytes: usize,
    /// The memory of the quiet lanes, including those in calls.
    pub quiet_bytes: usize,
    /// The messages of the quiet lanes that could be sent now.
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
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Entry {
    /// Set if the lane is free to take its next step once its class allows that.
    slot: Option<(Class, u64)>,
    has_group: bool,
    place: Option<Ordinal>,
    needs_piece: bool,
    needs_lookup: bool,
    tally: Tally,
}

#[derive(Debug, Default)]
pub struct Index {
    /// Of the ready lanes in groups, it has only the fronts of those without a call.
    filed: Files,
    groups: Option<Box<Groups>>,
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
        let is_quiet = class.is_quiet() && has_messages && !lane.is_side();
        let is_detached = lane.kind == Kind::Detached;
        let bytes = lane.bytes();
        Self {
            slot: is_filed.then_some((*class, lane.order)),
            has_group: lane.has_group(),
            place: has_messages.then(|| lane.place()),
            needs_piece: backlog.gap().is_some_and(|gap| gap.gap_start.first < lane.needed_to || (is_active && !has_next)),
            needs_lookup: !lane.is_resolved,
            tally: Tally {
                messages: backlog.count(),
                ready_messages: if class.is_ready() { backlog.count() } else { 0 },
                bytes,
                quiet_bytes: if is_quiet { bytes } else { 0 },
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

    /// The classes that have a lane.
    pub const fn classes(&self) -> Classes {
        self.filed.classes()
    }

    pub fn groups(&self) -> Option<&Groups> {
        self.groups.as_deref()
    }

    pub fn count(&self, class: Class) -> usize {
        self.filed.count(class)
    }

    pub fn count_all(&self, classes: Classes) -> usize {
        classes.and(self.classes()).iter().map(|class| self.count(class)).sum()
    }

    /// The lanes of a class with their order, starting at `from`.
    pub fn filed(&self, class: Class, from: u64) -> impl DoubleEndedIterator<Item = (u64, LaneId)> + '_ {
        self.filed.iter(class, from)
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

    /// The groups, which are created with this limit if there are none, and the files that they add to.
    pub(super) fn groups_mut(&mut self, limit: u32) -> (&mut Groups, &mut Files) {
        (self.groups.get_or_insert_with(|| Box::new(Groups::new(limit))), &mut self.filed)
    }

    /// `limit` is the most calls of a parallel key.
    pub(super) fn replace(&mut self, id: LaneId, old: &Entry, new: &Entry, limit: u32) {
        if old.slot != new.slot {
            // In this order, a group keeps its standing while its only member moves.
            self.file(id, new, true, limit);
            self.file(id, old, false, limit);
        }
        let place = |entry: &Entry| entry.place.map(|place| (place, id));
        replace_in(&mut self.places, place(old), place(new));
        replace_in(&mut self.needing_pieces, old.needs_piece.then_some(id), new.needs_piece.then_some(id));
        replace_in(&mut self.needing_lookups, old.needs_lookup.then_some(id), new.needs_lookup.then_some(id));
        self.tally.replace(&old.tally, &new.tally);
        #[cfg(test)]
        if new.tally.troubled > old.tally.troubled && MISCOUNTS_FAILURES.get() {
            self.tally.messages += 1;
        }
    }

    /// Checks that the index and the sums describe exactly these lanes.
    #[cfg(test)]
    pub(super) fn check<'a>(&self, lanes: impl Iterator<Item = (LaneId, &'a Lane)>) -> Result<(), &'static str> {
        let mut tally = Tally::default();
        let mut members = Vec::new();
        let mut listings = 0;
        for (id, lane) in lanes {
            let mut entry = Entry::of(lane);
            tally.replace(&Tally::default(), &entry.tally);
            if let Some((class, order)) = entry.slot.take_if(|(class, _)| entry.has_group && class.is_ready()) {
                members.push((super::Group::of(id), class, order, id));
            }
            let found = [
                entry.slot.map(|(class, order)| self.filed.contains(class, order, id)),
                entry.place.map(|place| self.places.contains(&(place, id))),
                entry.needs_piece.then(|| self.needing_pieces.contains(&id)),
                entry.needs_lookup.then(|| self.needing_lookups.contains(&id)),
            ];
            if found.contains(&Some(false)) {
                return Err("an index lacks a lane");
            }
            listings += found.iter().flatten().count();
        }
        listings += self.groups().map_or(Ok(members.len()), |groups| groups.check(members, &self.filed))?;
        if listings != self.filed.len() + self.places.len() + self.needing_pieces.len() + self.needing_lookups.len() {
            Err("an index has a stale entry")
        } else if tally != self.tally || self.count_all(Classes::ALL) != self.filed.len() {
            Err("a sum differs from the lanes")
        } else {
            Ok(())
        }
    }

    fn file(&mut self, id: LaneId, entry: &Entry, is_filed: bool, limit: u32) {
        let Some((class, order)) = entry.slot else { return };
        if entry.has_group && class.is_ready() {
            let (groups, idle) = self.groups_mut(limit);
            groups.set_member(class, order, id, is_filed, idle);
        } else {
            self.filed.set(class, order, id, is_filed);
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
