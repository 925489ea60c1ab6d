//! Tracks the brokers that are still handing over partitions, because they accept the puts until then.

use std::collections::BTreeMap;

use hqueue_coordination::Watched;
use hqueue_metadata::{Assignment, OwnerRecord, Record, paths};

use crate::catalog::Queue;
use crate::cluster::Members;
use crate::refusal::Refusal;

/// Watches the owner node of each reassigned partition until it no longer names a third broker.
pub(super) async fn track(queue: &Queue, members: &Members, previous: &Assignment, watched: &mut Watched) -> Result<(), Refusal> {
    let assignment = queue.assignment().unwrap_or_default();
    let live = members.brokers();
    let us = members.name();
    let is_moving = |p: &i16| {
        let before = previous.broker_of(*p);
        let now = assignment.broker_of(*p);
        (before != now && before.is_some_and(|broker| live.contains_key(&**broker)))
            || (now.is_some_and(|broker| **broker == *us) && !queue.owns(*p))
            || queue.former_owners.read().contains_key(p)
    };
    let moving: Vec<_> = (0..queue.partitions()).filter(is_moving).map(|p| (p, paths::owner(queue.name.as_str(), p))).collect();
    for (_, path) in moving.iter() {
        watched.expect_node(path);
    }
    let mut owners = BTreeMap::new();
    for (partition, path) in moving {
        let owner = watched.node(&path).await?.and_then(|node| OwnerRecord::from_payload(&node.payload).ok());
        let is_former = |broker: &String| broker != us && assignment.broker_of(partition).is_none_or(|next| **next != **broker);
        owners.extend(owner.map(|owner| owner.broker).filter(is_former).map(|broker| (partition, broker)));
    }
    *queue.former_owners.write() = owners;
    Ok(())
}
