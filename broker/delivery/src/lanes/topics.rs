//! The ready lanes of each topic. Only the endpoints that take a topic choose from its pool.
//!
//! Under key ordering, every lane of a subscriber with tasks waits in the pool of its first message's task, so that the tasks can share
//! the calls. A lane learns its topic when its messages are read. If it has several topics, it returns to the common pool when the first
//! has run out, until `choose/label.rs` has looked at its next message.
//!
//! Any other lane moves here only when an endpoint turns out not to take its first message.
//!
//! A group can have members in several pools. The common pool counts its calls and keeps its pace, and the others follow that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::changed::{ChangedPools, PoolChanges, Stock};
use super::class::Class;
use super::groups::GroupEvent;
use super::naming::{Group, LaneId};
use super::pool::{Pool, Slot};
use super::turns::LeaderChoice;
use crate::tasks::{Roster, Topic, TopicId, Unserved};

/// `status` and `jobs` name this many unknown topics and as many paused ones, so their first lanes stay in memory.
const LISTED: usize = 20;
/// Producers choose the topics, so only this many that no worker has get a pool. That takes a quarter of a megabyte.
const MAX_UNKNOWN: usize = 256;
/// The memory of a pool without lanes: two tables of counts, its topic and the first nodes of its trees.
const POOL_BYTES: usize = 1024;
/// A topic's pool has no limit of its own.
const NO_LIMIT: u32 = u32::MAX;

#[derive(Debug)]
pub struct TopicPool {
    pub topic: Arc<Topic>,
    pub pool: Pool,
    /// For each class with lanes that are only in the record: the stored order and the name at which they may begin.
    pub absent: BTreeMap<Class, (u64, LaneId)>,
}

#[derive(Debug, Default)]
pub struct TopicPools {
    pools: BTreeMap<TopicId, Box<TopicPool>>,
    changes: PoolChanges,
    /// The pools that have absent or parked lanes.
    partly_stored: BTreeSet<TopicId>,
    /// The pools in which each group has members or parked lanes.
    followers: BTreeSet<(Group, TopicId)>,
}

impl TopicPools {
    pub fn len(&self) -> usize {
        self.pools.len()
    }

    pub fn is_empty(&self) -> bool {
        self.pools.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.pools.len() * POOL_BYTES + self.followers.len() * super::parking::GROUP_BYTES
    }

    pub fn get(&self, topic: TopicId) -> Option<&TopicPool> {
        self.pools.get(&topic).map(|pool| &**pool)
    }

    pub fn iter(&self) -> impl Iterator<Item = &TopicPool> + Clone {
        self.pools.values().map(|pool| &**pool)
    }

    /// The lanes of a pool share one copy of its topic's name.
    pub fn intern(&self, id: TopicId, name: &[u8]) -> Arc<Topic> {
        self.get(id).map_or_else(|| Arc::new(Topic { id, name: name.into() }), |waiting| Arc::clone(&waiting.topic))
    }

    pub fn has_room_for(&self, topic: TopicId, roster: &Roster) -> bool {
        let named = roster.paused.len() + roster.known.as_ref().map_or(0, BTreeSet::len);
        self.pools.len() < named + MAX_UNKNOWN
            || self.pools.contains_key(&topic)
            || roster.why_unserved(topic) != Some(Unserved::NoWorker)
    }

    /// The pools that some endpoint chooses from.
    pub fn served<'a>(&'a self, roster: &'a Roster) -> impl Iterator<Item = &'a TopicPool> + Clone {
        self.iter().filter(|pool| roster.why_unserved(pool.topic.id).is_none())
    }

    pub(super) fn take_changed(&mut self) -> ChangedPools {
        std::mem::replace(&mut self.changes.since_bid, ChangedPools::none())
    }

    /// The roster decides which pools are served.
    pub(super) fn note_new_roster(&mut self) {
        self.changes = PoolChanges::default();
    }

    pub fn stock(&self) -> Option<&Stock> {
        self.changes.stock.as_deref()
    }

    pub(super) fn set_stock(&mut self, stock: Stock) {
        match &mut self.changes.stock {
            Some(old) => **old = stock,
            None => self.changes.stock = Some(Box::new(stock)),
        }
    }

    /// Whether some pool has lanes that are only in the record.
    pub fn is_partly_stored(&self) -> bool {
        !self.partly_stored.is_empty()
    }

    /// The first few pools that are not served for this reason.
    pub fn listed<'a>(&'a self, roster: &'a Roster, why: Unserved) -> impl Iterator<Item = &'a TopicPool> + Clone {
        self.iter().filter(move |pool| roster.why_unserved(pool.topic.id) == Some(why)).take(LISTED)
    }

    pub(super) fn followers_of(&self, group: Group) -> impl Iterator<Item = TopicId> + '_ {
        self.followers.range((group, TopicId(0))..=(group, TopicId(u64::MAX))).map(|(_, topic)| *topic)
    }

    pub(super) fn take_turn(&mut self, topic: TopicId, turn: LeaderChoice) {
        if let Some(waiting) = self.get_mut(topic) {
            waiting.pool.take_turn(turn);
        }
    }

    // `limit` is the most calls of a parallel key.

    /// Adds or removes a lane.
    pub(super) fn file(&mut self, topic: &Arc<Topic>, (id, slot): (LaneId, Slot), is_filed: bool, common: &mut Pool, limit: u32) {
        self.open(topic).pool.file(id, slot, is_filed, NO_LIMIT);
        if slot.is_member {
            self.review(topic.id, Group::of(id), common, limit);
        }
        self.close_if_empty(topic.id);
    }

    /// Applies an event about a group's parked lanes.
    pub(super) fn note(&mut self, topic: TopicId, group: Group, event: GroupEvent, common: &mut Pool, limit: u32) {
        let Some(pool) = self.get_mut(topic) else { return };
        pool.pool.note(group, event, NO_LIMIT);
        self.review(topic, group, common, limit);
        self.review_stored(topic);
    }

    /// Sets where the absent lanes of a class begin.
    pub(super) fn set_absent(&mut self, topic: TopicId, class: Class, from: Option<(u64, LaneId)>) {
        let Some(pool) = self.get_mut(topic) else { return };
        match from {
            Some(from) => pool.absent.insert(class, from),
            None => pool.absent.remove(&class),
        };
        self.review_stored(topic);
    }

    /// Passes on a change of a group's calls or pace.
    pub(super) fn follow(&mut self, group: Group, common: &Pool) {
        let Some(groups) = common.groups() else { return };
        for (_, topic) in self.followers.range((group, TopicId(0))..=(group, TopicId(u64::MAX))) {
            self.changes.note(*topic, self.pools.len());
            if let Some(pool) = self.pools.get_mut(topic) {
                pool.pool.note(group, groups.to_follow(group), NO_LIMIT);
                // Only the common pool looks up a key's pace.
                while pool.pool.take_new_key().is_some() {}
            }
        }
    }

    pub(super) fn follow_all(&mut self, common: &Pool) {
        let groups: BTreeSet<Group> = self.followers.iter().map(|(group, _)| *group).collect();
        for group in groups {
            self.follow(group, common);
        }
    }

    fn open(&mut self, topic: &Arc<Topic>) -> &mut TopicPool {
        let new = || Box::new(TopicPool { topic: Arc::clone(topic), pool: Pool::default(), absent: BTreeMap::new() });
        self.changes.note(topic.id, self.pools.len());
        self.pools.entry(topic.id).or_insert_with(new)
    }

    fn get_mut(&mut self, topic: TopicId) -> Option<&mut TopicPool> {
        self.changes.note(topic, self.pools.len());
        self.pools.get_mut(&topic).map(|pool| &mut **pool)
    }

    fn review_stored(&mut self, topic: TopicId) {
        let has_parked = |pool: &Pool| pool.groups().is_some_and(|groups| groups.parking().bytes() > 0);
        if self.get(topic).is_some_and(|waiting| !waiting.absent.is_empty() || has_parked(&waiting.pool)) {
            self.partly_stored.insert(topic);
        } else {
            self.partly_stored.remove(&topic);
            self.close_if_empty(topic);
        }
    }

    fn close_if_empty(&mut self, topic: TopicId) {
        if self.get(topic).is_some_and(|pool| pool.pool.is_empty() && pool.absent.is_empty()) {
            self.pools.remove(&topic);
        }
    }

    /// Makes a pool follow a group for as long as it has lanes of it.
    fn review(&mut self, topic: TopicId, group: Group, common: &mut Pool, limit: u32) {
        self.changes.note(topic, self.pools.len());
        let Some(pool) = self.pools.get_mut(&topic) else { return };
        if pool.pool.groups().is_some_and(|groups| groups.has_lanes(group)) {
            if self.followers.insert((group, topic)) {
                common.note(group, GroupEvent::FollowerAdded, limit);
                self.follow(group, common);
            }
        } else if self.followers.remove(&(group, topic)) {
            pool.pool.note(group, GroupEvent::Followed { calls: 0, is_closed: false }, NO_LIMIT);
            common.note(group, GroupEvent::FollowerRemoved, limit);
        }
    }
}
