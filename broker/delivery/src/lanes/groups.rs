//! Decides which lanes of a parallel key or topic may lead a call.
//!
//! A group's ready lanes are its *members*, and the oldest member of each class is a *front*. The clean classes count as one, because
//! a key's messages start oldest first. Only fronts compete for calls:
//!
//! | The group | Its fronts are filed |
//! |---|---|
//! | has no call | with all other lanes |
//! | has fewer calls than its limit | as *busy* |
//! | is at its limit, has many late calls, or waits for its rate | nowhere |
//!
//! So a call costs a few steps, however many retries its group has.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::class::{Class, Classes};
use super::files::Files;
use super::naming::{Group, LaneId, LaneMap};
use super::parking::Parking;

/// An endpoint opens another connection for each late call. A group with this many gets no more calls, or one customer whose requests
/// hang would take all 256 connections.
const MAX_LATE_CALLS: u32 = 32;

/// A lane's group, the [`family`] of its class, its order, its name and its class.
type Member = (Group, Class, u64, LaneId, Class);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Standing {
    calls: u32,
    late_calls: u32,
    /// Its calls from the other set of lanes, which is the redriven or the ordinary one. In a topic's pool, these are all its calls.
    other_calls: u32,
    /// In a topic's pool: the common pool allows it no further call.
    is_closed: bool,
    /// In the common pool: the number of other pools that have lanes of it.
    followers: u32,
    /// When its last message counts as sent, while the rate limit holds it back.
    paced_since: Option<Instant>,
    classes: Classes,
    /// Its members other than the parallel lane.
    side_lanes: u32,
}

/// Something that has happened to a group.
#[derive(Clone, Copy, Debug)]
pub enum GroupEvent {
    CallBegan,
    CallIsLate,
    CallEnded {
        was_late: bool,
    },
    OtherCalls(u32),
    FollowerAdded,
    FollowerRemoved,
    /// This is its state in the common pool.
    Followed {
        calls: u32,
        is_closed: bool,
    },
    Paced(Option<Instant>),
    /// This parked lane has left memory.
    Evicted(LaneId),
    /// Its parked lanes were loaded up to this one, or all of them.
    Loaded(Option<LaneId>),
}

#[derive(Debug, Default)]
pub struct Groups {
    /// The most calls of a key.
    limit: u32,
    /// By the name of the parallel lane. A group without members, calls or a wait has no entry.
    standings: LaneMap<Standing>,
    members: BTreeSet<Member>,
    busy: Files,
    /// The number of groups with calls.
    running: usize,
    /// The number of side lanes that are filed.
    side_fronts: usize,
    paced: BTreeSet<(Instant, Group)>,
    /// Keys with a new entry, whose pace has yet to be looked up.
    new_keys: Vec<Group>,
    parking: Parking,
}

impl Groups {
    pub(super) fn new(limit: u32) -> Self {
        Self { limit, ..Self::default() }
    }

    pub const fn busy(&self) -> &Files {
        &self.busy
    }

    pub const fn parking(&self) -> &Parking {
        &self.parking
    }

    pub const fn running(&self) -> usize {
        self.running
    }

    pub const fn side_fronts(&self) -> usize {
        self.side_fronts
    }

    pub const fn limit(&self, group: Group) -> u32 {
        if group.is_key() { self.limit } else { u32::MAX }
    }

    /// Its calls from both sets of lanes.
    pub fn calls(&self, group: Group) -> u32 {
        let standing = self.standing(group);
        standing.calls + standing.other_calls
    }

    /// Its calls from this set.
    pub fn own_calls(&self, group: Group) -> u32 {
        self.standing(group).calls
    }

    /// The families of its members.
    fn classes(&self, group: Group) -> Classes {
        self.standing(group).classes
    }

    /// Its members of one class, or of all clean ones, with their order, starting at `from`.
    pub fn members(&self, group: Group, class: Class, from: u64) -> impl Iterator<Item = (u64, LaneId)> + Clone + '_ {
        self.family(group, class, from).map(|(.., order, id, _)| (*order, *id))
    }

    fn family(&self, group: Group, class: Class, from: u64) -> impl Iterator<Item = &Member> + Clone {
        let class = family(class);
        self.members
            .range((group, class, from, 0, Class::FIRST)..)
            .take_while(move |member| (member.0, member.1) == (group, class))
    }

    /// The side lanes that are needed last, if about `kept` of them stay in memory.
    pub fn surplus(&self, kept: usize) -> Vec<LaneId> {
        let crowded = self.standings.iter().filter(|(_, standing)| standing.side_lanes > 0);
        let share = kept / crowded.clone().count().max(1);
        let mut surplus = Vec::new();
        for (&parallel, standing) in crowded {
            let group = Group::of(parallel);
            let kept = share.max(self.is_open(group, standing).into());
            for class in standing.classes.iter() {
                surplus.extend(self.members(group, class, 0).map(|(_, id)| id).filter(|id| *id != parallel).skip(kept));
            }
        }
        surplus
    }

    /// The group that has waited longest for its rate, and since when.
    pub(super) fn first_paced(&self) -> Option<(Instant, Group)> {
        self.paced.first().copied()
    }

    pub(super) fn take_new_key(&mut self) -> Option<Group> {
        self.new_keys.pop()
    }

    /// What the other pools have to know about a group.
    pub(super) fn to_follow(&self, group: Group) -> GroupEvent {
        GroupEvent::Followed { calls: self.calls(group), is_closed: !self.is_open(group, &self.standing(group)) }
    }

    /// Whether the group has members or parked lanes.
    pub(super) fn has_lanes(&self, group: Group) -> bool {
        !self.classes(group).is_empty() || self.parking.has(group)
    }

    pub(super) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.standings.is_empty() && self.parking.bytes() == 0
    }

    // `idle` has the lanes without a call, to which these methods add the fronts of such groups.

    pub(super) fn set_limit(&mut self, limit: u32, idle: &mut Files) {
        let groups: Vec<_> = self.standings.iter().map(|(id, standing)| (Group::of(*id), *standing)).collect();
        for (group, standing) in &groups {
            self.file(*group, standing, idle, false);
        }
        self.limit = limit;
        for (group, standing) in &groups {
            self.file(*group, standing, idle, true);
        }
    }

    pub(super) fn set_member(&mut self, class: Class, order: u64, id: LaneId, is_member: bool, idle: &mut Files) {
        let group = Group::of(id);
        let side_lanes = u32::from(id != group.lane());
        self.change(group, idle, |groups, standing| {
            if is_member {
                groups.members.insert(member(class, order, id));
                standing.side_lanes += side_lanes;
                standing.classes = standing.classes.with(family(class));
            } else {
                groups.members.remove(&member(class, order, id));
                standing.side_lanes -= side_lanes;
                if groups.members(group, class, 0).next().is_none() {
                    standing.classes = standing.classes.without(Classes::of(family(class)));
                }
            }
        });
    }

    pub(super) fn note(&mut self, group: Group, event: GroupEvent, idle: &mut Files) {
        self.change(group, idle, |groups, standing| match event {
            GroupEvent::CallBegan => standing.calls += 1,
            GroupEvent::CallIsLate => standing.late_calls += 1,
            GroupEvent::CallEnded { was_late } => {
                standing.calls -= 1;
                standing.late_calls -= u32::from(was_late);
            }
            GroupEvent::OtherCalls(calls) => standing.other_calls = calls,
            GroupEvent::FollowerAdded => standing.followers += 1,
            GroupEvent::FollowerRemoved => standing.followers -= 1,
            GroupEvent::Followed { calls, is_closed } => {
                standing.other_calls = calls;
                standing.is_closed = is_closed;
            }
            GroupEvent::Paced(since) => standing.paced_since = since,
            GroupEvent::Evicted(id) => groups.parking.add(id),
            GroupEvent::Loaded(next) => {
                groups.parking.remove(group);
                if let Some(next) = next {
                    groups.parking.add(next);
                }
            }
        });
    }

    /// Checks that exactly these lanes are members, and that the fronts are filed. Returns how many of them are in `idle`.
    #[cfg(any(test, feature = "checks"))]
    pub(super) fn check(&self, mut members: Vec<Member>, idle: &Files) -> Result<usize, &'static str> {
        members.sort_unstable();
        if !self.members.iter().eq(&members) {
            return Err("the members of the groups differ from their ready lanes");
        }
        members.dedup_by_key(|(group, class, ..)| (*group, *class));
        members.retain(|(group, ..)| self.is_open(*group, &self.standing(*group)));
        let files = |group| if self.calls(group) == 0 { idle } else { &self.busy };
        let busy = members.iter().filter(|(group, ..)| self.calls(*group) > 0).count();
        let is_right = members.iter().all(|(group, _, order, id, class)| files(*group).contains(*class, *order, *id))
            && busy == self.busy.len()
            && members.iter().filter(|(group, .., id, _)| group.lane() != *id).count() == self.side_fronts;
        if is_right { Ok(members.len() - busy) } else { Err("the fronts of the groups are filed wrongly") }
    }

    fn standing(&self, group: Group) -> Standing {
        self.standings.get(&group.lane()).copied().unwrap_or_default()
    }

    const fn is_open(&self, group: Group, standing: &Standing) -> bool {
        standing.paced_since.is_none()
            && !standing.is_closed
            && standing.late_calls < MAX_LATE_CALLS
            && standing.calls + standing.other_calls < self.limit(group)
    }

    fn change(&mut self, group: Group, idle: &mut Files, change: impl FnOnce(&mut Self, &mut Standing)) {
        let mut standing = self.standing(group);
        self.file(group, &standing, idle, false);
        change(self, &mut standing);
        let has_lanes = !standing.classes.is_empty() || self.parking.has(group) || standing.followers > 0;
        if !has_lanes && standing.calls + standing.other_calls == 0 {
            // The pacer remembers the time.
            standing.paced_since = None;
        }
        self.file(group, &standing, idle, true);
        if standing == Standing::default() {
            self.standings.remove(&group.lane());
        } else if self.standings.insert(group.lane(), standing).is_none() && group.is_key() {
            self.new_keys.push(group);
        }
    }

    /// Adds or removes everything that follows from a group's standing.
    fn file(&mut self, group: Group, standing: &Standing, idle: &mut Files, is_filed: bool) {
        let count =
            |sum: usize, is_counted: bool| if is_filed { sum + usize::from(is_counted) } else { sum - usize::from(is_counted) };
        self.running = count(self.running, standing.calls > 0);
        match standing.paced_since {
            Some(since) if is_filed => _ = self.paced.insert((since, group)),
            Some(since) => _ = self.paced.remove(&(since, group)),
            None => {}
        }
        if !self.is_open(group, standing) {
            return;
        } else if is_filed && standing.side_lanes == 0 {
            self.parking.want(group);
        }
        for class in standing.classes.iter() {
            let Some(&(.., order, id, class)) = self.family(group, class, 0).next() else { continue };
            let files = if standing.calls + standing.other_calls == 0 { &mut *idle } else { &mut self.busy };
            files.set(class, order, id, is_filed);
            self.side_fronts = count(self.side_fronts, id != group.lane());
        }
    }
}

/// The class under which a group sorts its members of this one.
const fn family(class: Class) -> Class {
    if class.is_clean() { Class::FIRST } else { class }
}

pub(super) const fn member(class: Class, order: u64, id: LaneId) -> Member {
    (Group::of(id), family(class), order, id, class)
}
