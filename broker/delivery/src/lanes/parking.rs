//! Remembers which groups have ready lanes that are only in the record, and which of them need those next.
//!
//! A full key can have any number of due retries. They are stored in [`Class::PARKED`](super::Class::PARKED), which is sorted by group, so
//! that they neither fill the memory nor stand in the way of other keys.

use std::collections::{BTreeMap, VecDeque};

use super::naming::{Group, LaneId};

/// The memory of a group's entries, with the spare capacity of both collections.
pub(super) const GROUP_BYTES: usize = 80;

#[derive(Clone, Copy, Debug)]
struct Spot {
    /// No earlier lane of the group is absent and parked.
    from: LaneId,
    is_wanted: bool,
}

#[derive(Debug, Default)]
pub struct Parking {
    spots: BTreeMap<Group, Spot>,
    wanted: VecDeque<Group>,
}

impl Parking {
    pub fn bytes(&self) -> usize {
        self.spots.len() * GROUP_BYTES
    }

    pub fn has(&self, group: Group) -> bool {
        self.spots.contains_key(&group)
    }

    /// Where to continue loading for each group that has run out, in the order in which they did.
    pub fn wanted(&self) -> impl Iterator<Item = LaneId> + Clone + '_ {
        self.wanted.iter().filter_map(|group| Some(self.spots.get(group)?.from))
    }

    /// Notes that this lane, and maybe later ones of its group, are parked and absent.
    pub fn add(&mut self, from: LaneId) {
        let spot = self.spots.entry(Group::of(from)).or_insert(Spot { from, is_wanted: false });
        spot.from = spot.from.min(from);
    }

    pub fn remove(&mut self, group: Group) {
        if self.spots.remove(&group).is_some_and(|spot| spot.is_wanted)
            && let Some(index) = self.wanted.iter().position(|other| *other == group)
        {
            self.wanted.remove(index);
        }
    }

    pub(super) fn want(&mut self, group: Group) {
        if let Some(spot) = self.spots.get_mut(&group)
            && !std::mem::replace(&mut spot.is_wanted, true)
        {
            self.wanted.push_back(group);
        }
    }
}
