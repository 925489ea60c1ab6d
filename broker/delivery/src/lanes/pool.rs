//! Lanes that compete with each other for calls.

use super::class::{Class, Classes};
use super::files::Files;
use super::groups::{GroupEvent, Groups};
use super::naming::{Group, LaneId};
use super::turns::{LeaderChoice, Turns};

/// The *common* pool has every lane that is not ready or has no topic. `topics.rs` has the other pools.
#[derive(Debug, Default)]
pub struct Pool {
    /// Of the ready lanes in groups, it has only the fronts of those without a call.
    files: Files,
    groups: Option<Box<Groups>>,
    turns: Turns,
}

/// Where a lane is filed in its pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) class: Class,
    pub(super) order: u64,
    /// It is ready, and belongs to a group.
    pub(super) is_member: bool,
}

/// What a pool could send. `ShareOffer` describes the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Readiness {
    pub key_calls: u32,
    pub is_fresh: bool,
}

impl Pool {
    pub const fn files(&self) -> &Files {
        &self.files
    }

    pub fn groups(&self) -> Option<&Groups> {
        self.groups.as_deref()
    }

    /// The classes that have a lane, including the fronts of groups with calls.
    #[inline]
    pub fn classes(&self) -> Classes {
        self.files.classes().or(self.groups().map(|groups| groups.busy().classes()).unwrap_or_default())
    }

    /// Returns `None` if no lane of these classes is ready.
    pub fn readiness(&self, open: Classes) -> Option<Readiness> {
        let idle = open.and(self.files.classes());
        let key_calls = if idle.is_empty() { self.fewest_calls(open)? } else { 0 };
        Some(Readiness { key_calls, is_fresh: !idle.and(Classes::FRESH.with(Class::SUSPECT)).is_empty() })
    }

    /// The fewest calls of a ready key, among those that have any.
    fn fewest_calls(&self, open: Classes) -> Option<u32> {
        let groups = self.groups()?;
        let mut fewest = None;
        for (_, id) in open.and(groups.busy().classes()).iter().flat_map(|class| groups.busy().iter(class, 0)) {
            let calls = groups.calls(Group::of(id));
            if calls == 1 {
                return Some(1);
            }
            fewest = Some(calls.min(fewest.unwrap_or(u32::MAX)));
        }
        fewest
    }

    pub const fn turns(&self) -> Turns {
        self.turns
    }

    pub(super) fn take_turn(&mut self, turn: LeaderChoice) {
        self.turns.take(turn);
    }

    pub fn has_lanes(&self) -> bool {
        !self.files.classes().is_empty() || self.groups().is_some_and(Groups::has_members)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.classes().is_empty() && self.groups().is_none_or(Groups::is_empty)
    }

    // `limit` is the most calls of a parallel key.

    /// Adds or removes a lane.
    pub(super) fn file(&mut self, id: LaneId, slot: Slot, is_filed: bool, limit: u32) {
        if slot.is_member {
            let (groups, idle) = self.groups_mut(limit);
            groups.set_member(slot.class, slot.order, id, is_filed, idle);
        } else {
            self.files.set(slot.class, slot.order, id, is_filed);
        }
    }

    pub(super) fn note(&mut self, group: Group, event: GroupEvent, limit: u32) {
        let (groups, idle) = self.groups_mut(limit);
        groups.note(group, event, idle);
    }

    pub(super) fn set_limit(&mut self, limit: u32) {
        if let Some(groups) = &mut self.groups {
            groups.set_limit(limit, &mut self.files);
        }
    }

    pub(super) fn take_new_key(&mut self) -> Option<Group> {
        self.groups.as_mut()?.take_new_key()
    }

    /// Checks that it has exactly these lanes.
    #[cfg(any(test, feature = "checks"))]
    pub(super) fn check(&self, mut lanes: Vec<(LaneId, Slot)>) -> Result<(), &'static str> {
        let members = lanes.extract_if(.., |(_, slot)| slot.is_member);
        let members: Vec<_> = members.map(|(id, slot)| super::groups::member(slot.class, slot.order, id)).collect();
        let fronts = self.groups().map_or(Ok(members.len()), |groups| groups.check(members, &self.files))?;
        if !lanes.iter().all(|(id, slot)| self.files.contains(slot.class, slot.order, *id)) {
            Err("a pool lacks a lane")
        } else if fronts + lanes.len() != self.files.len() || self.files.count_all(Classes::ALL) != self.files.len() {
            Err("a pool has a stale entry")
        } else {
            Ok(())
        }
    }

    fn groups_mut(&mut self, limit: u32) -> (&mut Groups, &mut Files) {
        (self.groups.get_or_insert_with(|| Box::new(Groups::new(limit))), &mut self.files)
    }
}
