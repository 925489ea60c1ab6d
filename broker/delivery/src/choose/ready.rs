//! What a set of lanes could send now.

use tokio::time::Instant;

use crate::fail::RetryState;
use crate::lanes::Lanes;
use crate::shares::ShareOffer;
use crate::tasks::{Share, TopicId};

/// Whether a lane could be sent now, or at least examined, whichever endpoint asks.
#[inline]
pub fn is_ready(lanes: &Lanes, retry: &RetryState) -> bool {
    !retry.open_classes(None, lanes.rules().now).and(lanes.index().common().classes()).is_empty()
        || ready_topics(lanes, retry).any(|topic| !lanes.roster().restricts(topic))
}

/// The topics whose pools have a lane that could be sent now, to an endpoint that takes it.
pub fn ready_topics<'a>(lanes: &'a Lanes, retry: &'a RetryState) -> impl Iterator<Item = TopicId> + use<'a> {
    let open = move |topic| retry.open_classes(Some(topic), lanes.rules().now);
    let served = lanes.index().topics().served(lanes.roster());
    served.filter(move |waiting| !open(waiting.topic.id).and(waiting.pool.classes()).is_empty()).map(|waiting| waiting.topic.id)
}

/// When a lane that only the throttle holds back can be sent.
pub fn throttled_until(lanes: &Lanes, retry: &RetryState) -> Option<Instant> {
    let outages = retry.outages();
    if !outages.may_hold_back() {
        return None;
    }
    lanes.pools_for(None).filter_map(|(task, pool)| outages.deadline(task, pool.classes(), lanes.rules().now)).min()
}

/// An offer for each pool that has a ready lane.
pub fn offers<'a>(lanes: &'a Lanes, retry: &'a RetryState, is_redrive: bool) -> impl Iterator<Item = ShareOffer> + use<'a> {
    let open = move |task| retry.open_classes(task, lanes.rules().now);
    let common = lanes.index().common().readiness(open(None)).map(|ready| (None, ready));
    let tasks =
        lanes.index().topics().readiness(lanes.roster(), move |task| open(Some(task))).map(|(task, ready)| (Some(task), ready));
    common.into_iter().chain(tasks).map(move |(task, ready)| ShareOffer {
        share: Share { task, is_redrive },
        key_calls: ready.key_calls,
        is_fresh: ready.is_fresh,
    })
}
