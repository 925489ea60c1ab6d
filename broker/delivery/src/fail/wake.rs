//! Ends waits early, after an event that makes another call worthwhile.

use tokio::time::Instant;

use super::poison::Poison;
use super::retry::RetryState;
use crate::lanes::{Cause, Classes, Lane, LaneId, Lanes};

/// Applies an event to the lanes in memory. Absent lanes follow when they are loaded.
pub fn wake_all(lanes: &mut Lanes, cause: Cause, retry: &mut RetryState, poison: Poison) {
    if matches!(cause, Cause::Resume | Cause::Recovery) {
        retry.reset();
    }
    let ids: Vec<LaneId> = if cause == Cause::Resume {
        lanes.iter().filter(|(_, lane)| lane.setback.is_some()).map(|(id, _)| id).collect()
    } else {
        let classes = Classes::woken_by(cause).and(lanes.index().classes());
        classes.iter().flat_map(|class| lanes.index().filed(class, 0)).map(|(_, id)| id).collect()
    };
    let now = lanes.rules().now;
    for id in ids {
        lanes.update(id, |lane| wake(lane, cause, retry, poison, now));
    }
}

pub fn wake(lane: &mut Lane, cause: Cause, retry: &mut RetryState, poison: Poison, now: Instant) {
    let first = lane.first();
    let Some(setback) = &mut lane.setback else { return };
    match cause {
        Cause::Resume => setback.resume(first),
        Cause::NewOptions => setback.reconfigure(|failures| retry.delay(failures), poison.blocks(), now),
        Cause::NewEndpoint | Cause::Reroute | Cause::Recovery => setback.wake(cause),
    }
}
