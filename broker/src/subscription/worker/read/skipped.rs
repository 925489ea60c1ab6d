//! Counts the messages that a new filter or an edited checkpoint skips before they have been read.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Event, How};
use hqueue_protocol::id::MessageId;

use crate::partition::{TopicFilter, count_between, walk};
use crate::subscription::report::What;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// Enough for tens of millions of messages. Beyond that, the count is not worth the reads.
const WALK_TIME: Duration = Duration::from_secs(60);
/// With a filter, a longer backlog gets an upper bound. This many take about a tenth of a second.
const MAX_INSPECTED: u64 = 1_000_000;

/// Gives the workers the subscription's new filter. Regrouping counts the messages that they have passed.
pub fn apply_filter(workers: &[Arc<SubscriptionWorker>], before: TopicFilter, next: TopicFilter) {
    let mut backlogs = Vec::new();
    let may_exclude = !next.includes(&before);
    for worker in workers {
        let to = worker.update(|state| {
            state.rescan(next.clone(), false);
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

/// Call this before the worker moves to a checkpoint that was written by hand.
pub fn count_passed(worker: &Arc<SubscriptionWorker>, state: &WorkerState, to: MessageId) {
    let read_to = state.delivery.details().replays_after().unwrap_or(state.delivery.report().read_position.id);
    if to <= read_to {
        return;
    }
    let unread = read_to.successor()..to.successor();
    let moved = Arc::clone(worker);
    worker.context.scope.spawn_until_stop(async move {
        let unread = count_between(&*moved.context.store, moved.partition(), &moved.filter(), unread, MAX_INSPECTED).await;
        moved.handle(Event::Bypassed(How::Passed, unread.map_or(0, |count| count.messages)));
    });
}
