//! Counts the messages that a new filter or an edited checkpoint skips before they have been read.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::id::MessageId;

use super::commands::Commands;
use super::subscription_worker::SubscriptionWorker;
use super::unfinished::Unfinished;
use crate::partition::{TopicFilter, count_between, walk};

/// Enough for tens of millions of messages. Beyond that, the count is not worth the reads.
const WALK_TIME: Duration = Duration::from_secs(60);
/// With a filter, a longer backlog gets an upper bound. This many take about a tenth of a second.
const MAX_INSPECTED: u64 = 1_000_000;

/// Call this before the workers get the new filter. Regrouping counts the messages that they have passed.
pub fn count_excluded(workers: &[Arc<SubscriptionWorker>], before: TopicFilter, next: TopicFilter) {
    let backlogs: Vec<_> = workers.iter().filter_map(|worker| Some((Arc::clone(worker), backlog(worker)?))).collect();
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
            worker.count_skipped(excluded);
        }
    });
}

/// Call this before the worker moves to a checkpoint that was written by hand.
pub(super) fn count_passed(worker: &Arc<SubscriptionWorker>, to: MessageId) {
    if to <= worker.checkpoint().id {
        return;
    }
    let split = Unfinished::in_memory(worker).split_at(to);
    let unread = split.end.successor()..to.max(split.end).successor();
    let moved = Arc::clone(worker);
    worker.context.scope.spawn_until_stop(async move {
        let unread = count_between(&*moved.context.store, moved.partition(), &moved.filter(), unread, MAX_INSPECTED).await;
        moved.count_skipped(split.before + unread.map_or(0, |count| count.messages));
    });
}

fn backlog(worker: &Arc<SubscriptionWorker>) -> Option<Range<MessageId>> {
    let last = worker.context.store.committed(worker.partition()).ok()?.last?;
    Some(Commands(worker).passed().successor()..last.successor()).filter(|ids| !ids.is_empty())
}
