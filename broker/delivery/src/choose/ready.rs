//! What a set of lanes could send now.

use tokio::time::Instant;

use crate::fail::RetryState;
use crate::lanes::Lanes;
use crate::tasks::TopicId;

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
