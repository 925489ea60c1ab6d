//! The order of the rows in [`Class::PARKED`], which lets one scan find the lanes that a group or a topic's pool needs next.
//!
//! ```text
//! behind many lanes of its group    the group's number, XOR the topic's hash if it waits for one
//! otherwise                         12 bits of the topic's hash, 5 bits of class, 47 bits of place
//! ```
//!
//! These ranges can overlap. A scan then loads some lanes that it does not need, which are evicted again.

use crate::ids::Ordinal;
use crate::lanes::{Class, Classes, Group, Lane, LaneId, Lanes, Pool, TopicPool};
use crate::tasks::TopicId;

/// Enough for every ready class.
const CLASS_BITS: u32 = 5;
const PLACE_BITS: u32 = 47;
/// Without these bits of the sequence number, a place fits until the year 2248.
const DROPPED_BITS: u32 = 11;
const MAX_PLACE: u64 = (1 << PLACE_BITS) - 1;

pub(super) fn order_of(id: LaneId, lane: &Lane, place: Ordinal) -> u64 {
    match lane.topic_id() {
        Some(topic) if !lane.is_parked => order_in_pool(topic, lane.class, place),
        topic => order_of_group(Group::of(id), topic),
    }
}

pub(super) fn order_of_group(group: Group, topic: Option<TopicId>) -> u64 {
    group.number() ^ topic.map_or(0, |topic| topic.0)
}

pub(super) fn order_in_pool(topic: TopicId, class: Class, place: Ordinal) -> u64 {
    (topic.0 << CLASS_BITS | u64::from(class.number())) << PLACE_BITS | (place >> DROPPED_BITS).min(MAX_PLACE)
}

/// The class that an order in a pool was made from.
pub(super) fn class_of(order: u64) -> Class {
    u8::try_from((order >> PLACE_BITS) % (1 << CLASS_BITS)).ok().and_then(Class::from_number).unwrap_or(Class::FIRST)
}

/// Whether some parked lanes that are not in memory may wait for more than their turn.
pub fn has_parked_obstacles(lanes: &Lanes) -> bool {
    let has_parking = |pool: &Pool| pool.groups().is_some_and(|groups| groups.parking().bytes() > 0);
    let has_obstacles = |waiting: &TopicPool| {
        let is_unserved = lanes.roster().why_unserved(waiting.topic.id).is_some();
        has_parking(&waiting.pool) || waiting.absent.keys().any(|class| is_unserved || Classes::RETRIES.has(*class))
    };
    has_parking(lanes.index().common()) || lanes.index().topics().iter().any(has_obstacles)
}
