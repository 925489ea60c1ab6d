//! Frees the memory of what the record has.

use super::loading::{Sizes, runs_to_keep};
use super::state::Record;
use crate::lanes::{Classes, Lane, LaneId, Lanes};

/// The waiting lanes with the largest backlogs stay, because `status` lists this many.
const LISTED: usize = 20;

/// Shortens long backlogs, and then evicts the lanes of these classes that are needed last, until five eighths of the memory are in
/// use. That leaves room for many messages before the next write. `is_complete` means that a write would store nothing more.
pub fn evict(record: &mut Record, lanes: &mut Lanes, classes: Classes, allowance: usize, is_complete: bool) {
    let count = lanes.len();
    let keep = |lane: &Lane| runs_to_keep(lane, count, allowance);
    lanes.adjust_where(
        |lane| !lane.is_in_write && lane.backlog.can_trim(keep(lane)),
        |lane| lane.backlog.trim(keep(lane), lane.needed_to.max(lane.flight.unwrap_or(0))),
    );
    evict_lanes(record, lanes, classes, allowance);
    record.tidy_at = (is_complete && is_nearly_full(lanes, allowance)).then(|| lanes.revision());
}

/// Eviction begins while an eighth of the memory is free, so that reading can go on during the write.
pub const fn is_nearly_full(lanes: &Lanes, allowance: usize) -> bool {
    lanes.index().tally().bytes > allowance / 8 * 7
}

fn evict_lanes(record: &mut Record, lanes: &mut Lanes, classes: Classes, allowance: usize) {
    let target = allowance / 8 * 5;
    if lanes.index().tally().bytes <= target {
        return;
    }
    let mut staying = largest_waiting(lanes);
    staying.extend(lanes.index().oldest().map(|(_, id)| id));
    let classes: Vec<_> = classes.and(lanes.index().classes()).iter().collect();
    for class in classes.into_iter().rev() {
        // The first lanes of each class would be loaded again at once.
        let ids: Vec<LaneId> = lanes.index().filed(class, 0).skip(Sizes::of(allowance).low).map(|(_, id)| id).collect();
        for id in ids.into_iter().rev() {
            if lanes.index().tally().bytes <= target {
                break;
            }
            let is_evictable = lanes
                .get(id)
                .is_some_and(|lane| lane.is_stored() && !lane.is_lent && lane.flight.is_none() && !lane.is_unsorted())
                && !staying.contains(&id);
            if is_evictable && let Some(stored) = lanes.remove(id).and_then(|lane| lane.stored) {
                record.absent.add(id, stored);
                record.keys.insert(id);
            }
        }
    }
    record.review_keys(lanes, allowance);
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
