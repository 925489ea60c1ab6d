//! Ends waits early, after an event that makes another call worthwhile.

use tokio::time::Instant;

use super::poison::Poison;
use super::retry::RetryState;
use crate::lanes::{Cause, Classes, Lane, LaneId, Lanes};

/// Applies an event to the lanes in memory. Absent lanes follow when they are loaded.
pub fn wake_all(lanes: &mut Lanes, cause: Cause, retry: &mut RetryState, poison: Poison) {
    if cause == Cause::Resume {
        retry.reset();
    }
    let ids: Vec<LaneId> = if cause == Cause::Resume {
        lanes.iter().filter(|(_, lane)| lane.setback.is_some()).map(|(id, _)| id).collect()
    } else {
        let classes = Classes::woken_by(cause).and(lanes.index().classes());
        let waiting = classes.iter().flat_map(|class| lanes.filed(class, 0));
        waiting.filter(|(_, lane)| concerns(lane, cause, retry)).map(|(id, _)| id).collect()
    };
    let now = lanes.rules().now;
    for id in ids {
        lanes.update(id, |lane| wake(lane, cause, retry, poison, now));
    }
}

pub fn wake(lane: &mut Lane, cause: Cause, retry: &mut RetryState, poison: Poison, now: Instant) {
    if !concerns(lane, cause, retry) {
        return;
    }
    let first = lane.first();
    let Some(setback) = &mut lane.setback else { return };
    match cause {
        Cause::Resume => setback.resume(first),
        Cause::NewOptions => setback.reconfigure(|failures| retry.delay(failures), poison.blocks(), now),
        Cause::NewEndpoint | Cause::Reroute | Cause::Recovery => setback.wake(cause),
    }
}

/// The success of one task says nothing about another that is failing.
fn concerns(lane: &Lane, cause: Cause, retry: &RetryState) -> bool {
    cause != Cause::Recovery || lane.holds_up_others() || !lane.topic_id().is_some_and(|task| retry.outages().is_failing(task))
}
