//! Frees the memory of what the record has.

use std::collections::BTreeSet;

use super::leftovers;
use super::loading::{Sizes, loaded_pools, page_size, runs_to_keep};
use super::parked;
use super::state::Record;
use crate::lanes::{Class, Group, GroupEvent, LANE_BYTES, Lane, LaneId, Lanes};
use crate::tasks::TopicId;

/// The waiting lanes with the largest backlogs stay, because `status` lists this many.
const LISTED: usize = 20;

/// Shortens long backlogs, and then evicts the lanes that are needed last, until five eighths of the memory are in use.
/// That leaves room for many messages before the next write. `is_complete` means that a write would store nothing more.
pub fn evict(record: &mut Record, lanes: &mut Lanes, evicts_quiet: bool, allowance: usize, is_complete: bool) {
    let count = lanes.len();
    let keep = |lane: &Lane| runs_to_keep(lane, count, allowance);
    // The state of an unsorted job is only known while its run is in memory.
    let has_crowd = lanes.has_crowd();
    let stays_whole = |lane: &Lane| has_crowd && lane.is_unsorted() && lane.backlog.bytes() < allowance / 4;
    lanes.adjust_where(
        |lane| !lane.is_in_write && !stays_whole(lane) && lane.backlog.can_trim(keep(lane)),
        |lane| lane.backlog.trim(keep(lane), lane.needed_to.max(lane.flight.unwrap_or(0))),
    );
    evict_lanes(record, lanes, evicts_quiet, allowance);
    record.tidy_at = (is_complete && is_nearly_full(lanes, allowance)).then(|| lanes.revision());
}

/// Frees the finished lanes while writes fail. That visits every lane, so it waits for a page of them, or for the next failure.
#[inline]
pub fn drop_finished(record: &mut Record, lanes: &mut Lanes, allowance: usize) {
    if record.drop_at.is_none_or(|at| lanes.index().tally().outdated < at) || !is_nearly_full(lanes, allowance) {
        return;
    }
    for (id, stored) in leftovers::droppable(lanes, &record.absent) {
        record.leftovers.add(id, stored);
        if lanes.remove(id).is_some_and(|lane| !lane.kind.is_loose()) {
            record.keys.insert(id);
        }
    }
    record.drop_at = Some(lanes.index().tally().outdated + page_size(allowance));
}

/// Eviction begins while an eighth of the memory is free, so that reading can go on during the write.
pub const fn is_nearly_full(lanes: &Lanes, allowance: usize) -> bool {
    lanes.index().tally().bytes > allowance / 8 * 7
}

/// Prepares a write after which [`evict`] can remove the ready lanes that groups have too many of.
pub fn park(lanes: &mut Lanes, allowance: usize) {
    if is_nearly_full(lanes, allowance) {
        for id in surplus(lanes, allowance) {
            if lanes.get(id).is_some_and(|lane| !lane.is_parked) {
                lanes.update(id, |lane| lane.is_parked = true);
            }
        }
    }
}

/// The groups keep ready side lanes in a sixteenth of the memory for each class, which is two pages.
fn surplus(lanes: &Lanes, allowance: usize) -> Vec<LaneId> {
    let of_pool = |(topic, share): (_, usize)| Some(lanes.index().pool(topic)?.groups()?.surplus(share / 16 / LANE_BYTES));
    shares(lanes, allowance).into_iter().rev().filter_map(of_pool).flatten().collect()
}

/// Each pool with the allowance by which it is sized, smallest first. That is 0 for a pool that needs no lane in memory.
fn shares(lanes: &Lanes, allowance: usize) -> Vec<(Option<TopicId>, usize)> {
    let (loaded, share) = loaded_pools(lanes, allowance);
    let loaded: BTreeSet<TopicId> = loaded.map(|pool| pool.topic.id).collect();
    let others = lanes.index().topics().iter().filter(|pool| pool.pool.has_lanes() && !loaded.contains(&pool.topic.id));
    let others = others.map(|pool| (Some(pool.topic.id), 0));
    others.chain(loaded.iter().map(|topic| (Some(*topic), share.max(1)))).chain([(None, allowance.max(1))]).collect()
}

fn evict_lanes(record: &mut Record, lanes: &mut Lanes, evicts_quiet: bool, allowance: usize) {
    let target = allowance / 8 * 5;
    if lanes.index().tally().bytes <= target {
        return;
    }
    let mut staying = largest_waiting(lanes);
    let latecomers = lanes.latecomers().iter().filter(|id| lanes.get(*id).is_some_and(|lane| lane.class == Class::NEW));
    // With very little memory, they must not fill it either.
    staying.extend(latecomers.take(lanes.len() / 16));
    // The checkpoint needs the oldest lane. One whose first run is not loaded can have the same place as another.
    let oldest = lanes.index().oldest().map(|(place, _)| place);
    staying.extend(lanes.index().by_place(0).take_while(|(place, _)| Some(*place) == oldest).map(|(_, id)| id));
    let mut evict_last_first = |lanes: &mut Lanes, ids: Vec<LaneId>, may_leave: &dyn Fn(&Lanes, LaneId) -> bool| {
        for id in ids.into_iter().rev().filter(|id| !staying.contains(id)) {
            // Lanes that no endpoint takes would only keep their memory from those that are being sent.
            let is_unserved = || lanes.get(id).is_some_and(|lane| lanes.unserved(lane).is_some());
            if (lanes.index().tally().bytes > target || is_unserved()) && may_leave(lanes, id) {
                evict_lane(record, lanes, id);
            }
        }
    };
    let is_parked = |lanes: &Lanes, id| lanes.get(id).is_some_and(|lane| lane.is_parked);
    evict_last_first(lanes, surplus(lanes, allowance), &is_parked);
    for (topic, share) in shares(lanes, allowance) {
        // The first lanes of each class would be loaded again at once.
        let low = if share == 0 { 0 } else { Sizes::of(share).low };
        let stays_away = |lanes: &Lanes, id| !is_last_front(lanes, topic, id, low);
        let filed: Vec<_> = lanes.index().pool(topic).iter().flat_map(|pool| pool.files().classes().iter()).collect();
        for class in filed.into_iter().rev() {
            let later = lanes.index().pool(topic).into_iter().flat_map(|pool| pool.files().iter(class, 0)).skip(low);
            let may_leave = |id: &LaneId| evicts_quiet || !lanes.get(*id).is_some_and(Lane::is_quiet);
            let ids = later.map(|(_, id)| id).filter(may_leave).collect();
            evict_last_first(lanes, ids, &stays_away);
        }
    }
    record.note_overflow(lanes, allowance);
    record.review_keys(lanes, allowance);
}

/// Whether evicting this lane would leave its pool with fewer than `low` side fronts, so that parked lanes are loaded.
///
/// That also applies to a lane that is not parked itself. Otherwise it and a parked lane could displace each other forever.
fn is_last_front(lanes: &Lanes, topic: Option<TopicId>, id: LaneId, low: usize) -> bool {
    let groups = lanes.index().pool(topic).and_then(|pool| pool.groups());
    let has_parked = groups.is_some_and(|groups| groups.parking().bytes() > 0);
    let is_front = |lane: &Lane| lane.is_parked || (has_parked && lane.is_side() && lane.class.is_ready());
    lanes.get(id).is_some_and(is_front) && groups.is_none_or(|groups| groups.side_fronts() <= low)
}

fn evict_lane(record: &mut Record, lanes: &mut Lanes, id: LaneId) {
    let is_evictable = |lane: &&Lane| lane.is_stored() && !lane.is_lent && lane.flight.is_none() && !lane.is_unsorted();
    let Some(lane @ &Lane { stored: Some(stored), kind, .. }) = lanes.get(id).filter(is_evictable) else { return };
    if record.leftovers.covers(stored) {
        return;
    }
    record.due.add(id, lane);
    record.hides_topics |= lane.hides_topics();
    match lane.topic_id() {
        _ if stored.class != Class::PARKED => {}
        Some(topic) if !lane.is_parked => {
            let class = parked::class_of(stored.order);
            let earlier = lanes.index().topics().get(topic).and_then(|pool| pool.absent.get(&class).copied());
            lanes.set_absent(topic, class, earlier.into_iter().chain([(stored.order, id)]).min());
        }
        topic => lanes.note_in(topic, Group::of(id), GroupEvent::Evicted(id)),
    }
    lanes.remove(id);
    record.absent.add(id, stored);
    if !kind.is_loose() {
        record.keys.insert(id);
    }
}

fn largest_waiting(lanes: &Lanes) -> Vec<LaneId> {
    let waiting = lanes.iter().filter(|(_, lane)| !lane.class.is_ready() && lane.key().is_some() && lane.backlog.count() > 1);
    let mut sizes: Vec<_> = waiting.map(|(id, lane)| (std::cmp::Reverse(lane.backlog.count()), id)).collect();
    // With very little memory, they must not fill it.
    let listed = LISTED.min(lanes.len() / 8);
    if sizes.len() > listed {
        sizes.select_nth_unstable(listed);
    }
    sizes.into_iter().take(listed).map(|(_, id)| id).collect()
}
