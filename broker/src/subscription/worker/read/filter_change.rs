//! Applies a new filter, and counts the messages that it skips before they have been read.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Event, How};
use hqueue_protocol::id::MessageId;

use crate::partition::{TopicFilter, walk};
use crate::subscription::report::What;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// Enough for tens of millions of messages. Beyond that, the count is not worth the reads.
const WALK_TIME: Duration = Duration::from_secs(60);

/// Gives the workers the subscription's new filter. Regrouping counts the messages that they have passed.
pub fn apply_filter(workers: &[Arc<SubscriptionWorker>], before: TopicFilter, next: TopicFilter) {
    let mut backlogs = Vec::new();
    let may_exclude = !next.includes(&before);
    for worker in workers {
        let to = worker.update(|state| {
            rescan(state, next.clone(), false);
            let to = state.delivery.filter_boundary();
            worker.filter_changes.lock().add(to);
            worker.context.note(worker.partition(), What::Topics { before: before.clone(), to });
            to
        });
        let last = worker.context.store.committed(worker.partition()).ok().and_then(|log| log.last);
        if let Some(last) = last.filter(|last| may_exclude && *last > to) {
            backlogs.push((Arc::clone(worker), to.successor()..last.successor()));
        }
    }
    let Some(context) = backlogs.first().map(|(worker, _)| Arc::clone(&worker.context)) else { return };
    context.scope.spawn_until_stop(async move {
        for (worker, ids) in backlogs {
            let mut excluded = 0;
            let walked = walk(&*worker.context.store, worker.partition(), ids, WALK_TIME, |message| {
                excluded += u64::from(before.wants(message) && !next.wants(message));
                ControlFlow::<()>::Continue(())
            });
            // A store error is reported by delivery's own reads.
            let _ = walked.await;
            worker.handle(Event::Bypassed(How::Excluded, excluded));
        }
    });
}

/// Applies a filter to the messages that are not finished. `may_be_gone`: some of them may no longer be stored.
pub fn rescan(state: &mut WorkerState, filter: TopicFilter, may_be_gone: bool) {
    let may_exclude = may_be_gone || !filter.includes(&state.reading.filter);
    let event = Event::Rescan { filter: filter.fingerprint(), may_exclude };
    state.reading.filter = filter;
    state.checkpoint.hurry();
    state.handle(event);
}

/// The changes of the filter since a partition's worker has started. They tell whether the broker's memory shows every filter under
/// which a message may have been delivered.
#[derive(Clone, Copy, Debug)]
pub struct FilterChanges {
    /// An earlier worker may have delivered the messages up to here, under any filter.
    inherited_to: Option<MessageId>,
    /// No later message was passed under a former filter.
    passed_to: MessageId,
    count: usize,
}

impl FilterChanges {
    pub const fn new(inherited_to: Option<MessageId>) -> Self {
        Self { inherited_to, passed_to: MessageId::MIN, count: 0 }
    }

    fn add(&mut self, boundary: MessageId) {
        self.passed_to = self.passed_to.max(boundary);
        self.count += 1;
    }

    /// `remembered` is the number of changes that the call log still has.
    pub fn are_known_for(self, id: MessageId, remembered: usize) -> bool {
        Some(id) > self.inherited_to && (id > self.passed_to || remembered >= self.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_are_unknown_before_a_takeover_and_before_a_forgotten_change() {
        let id = |ms| MessageId::new(ms, 0);
        let mut changes = FilterChanges::new(Some(id(3)));
        changes.add(id(6));
        let known = |remembered| [3, 6, 7].map(|ms| changes.are_known_for(id(ms), remembered));
        assert_eq!(known(1), [false, true, true]);
        assert_eq!(known(0), [false, false, true]);
    }
}
