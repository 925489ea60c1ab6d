//! Periodic checks for failures that would otherwise be silent: stalled workers, and messages that are about to expire unread.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::MetadataStore;
use hqueue_protocol::id::MessageId;

use super::letter_expiry::LetterExpiry;
use crate::catalog::{Queue, QueueRegistry};
use crate::subscription::{Janitor, Subscription, SubscriptionWorker, clear_damaged_records};
use crate::time::Moment;

/// A worker that is idle in two consecutive checks although it has work is restarted.
const INTERVAL: Duration = Duration::from_secs(30);
/// The lag that triggers a warning, as a percentage of the TTL.
const WARN_AT_PERCENT: i64 = 80;

/// Deletes the records of waiting messages that are no longer used.
pub(super) async fn sweep_records(registry: Arc<QueueRegistry>, metadata: MetadataStore) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        for queue in registry.queues() {
            clear_damaged_records(&queue.records, &queue.subscriptions()).await;
            let token_in_use = |subscriber: &str, partition| queue.worker(subscriber, partition)?.token();
            let janitor = Janitor { table: &queue.records, metadata: &metadata, queue: queue.name.as_str(), token_in_use };
            if let Err(refusal) = janitor.sweep().await {
                tracing::debug!(queue = %queue.name, "unused records are deleted later: {}", refusal.message);
            }
        }
    }
}

pub(super) async fn run(registry: Arc<QueueRegistry>) {
    let mut letters = LetterExpiry::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let queues = registry.queues();
        letters.check(&queues).await;
        registry.has_retries.notify_one();
        for queue in queues {
            registry.recount_letters(&queue).await;
            forget_gone_errors(&queue).await;
            for subscription in queue.subscriptions() {
                check(&queue, &subscription).await;
                tokio::task::coop::consume_budget().await;
            }
        }
    }
}

/// Errors quote users' data, so memory keeps them no longer than the history does: until their messages have been removed.
async fn forget_gone_errors(queue: &Queue) {
    let cutoff = Moment(queue.store.now().cutoff_ms(queue.record().0.ttl_seconds.saturating_mul(1000)));
    let mut first_ids = BTreeMap::new();
    for subscription in queue.subscriptions() {
        let reporter = subscription.reporter();
        let partitions = reporter.failed_partitions();
        for &partition in &partitions {
            if let Entry::Vacant(entry) = first_ids.entry(partition) {
                entry.insert(first_id(queue, partition).await);
            }
        }
        if !partitions.is_empty() {
            reporter.forget_errors(|error| match first_ids.get(&error.partition) {
                // A dead letter outlasts its message, and only the owner knows where a partition begins.
                Some(Some(first)) => error.last < *first && (!error.has_letter || error.at < cutoff),
                _ => !queue.owns(error.partition) && error.at < cutoff,
            });
        }
        subscription.forget_last_errors_before(cutoff);
        tokio::task::coop::consume_budget().await;
    }
}

/// No message of the partition is before this id. Returns `None` if this broker cannot tell.
async fn first_id(queue: &Queue, partition: i16) -> Option<MessageId> {
    let last = queue.store.committed(partition).ok().filter(|_| queue.owns(partition))?.last?;
    Some(queue.store.statistics(partition).await.ok()?.first.unwrap_or(last.successor()))
}

async fn check(queue: &Queue, subscription: &Subscription) {
    let name = &queue.name;
    let subscriber = &subscription.reporter().name;
    let now = Moment::now().0;
    let mut behind_seconds = 0;
    for worker in subscription.workers() {
        let partition = worker.partition();
        if queue.ownership.is_suspended(partition) {
            continue;
        }
        worker.maintain().await;
        let last = queue.store.committed(partition).ok().and_then(|committed| committed.last);
        worker.catch_up();
        let is_stalled = SubscriptionWorker::is_stalled(&worker, last);
        // Store errors are reported by the next read.
        let Ok(Some(oldest)) = worker.count_losses().await else { continue };
        behind_seconds = behind_seconds.max(now.saturating_sub(oldest.timestamp) / 1000);
        if is_stalled {
            tracing::error!(
                queue = %name, subscriber, partition, event = "delivery_stalled",
                "it rested although there are messages for it, and is started again"
            );
            SubscriptionWorker::wake(&worker);
        }
    }
    let ttl_seconds = queue.record().0.ttl_seconds;
    if subscription.status().warned_of_expiry(is_late(behind_seconds, ttl_seconds) && !subscription.holds()) {
        tracing::warn!(
            queue = %name, subscriber, behind_seconds, ttl_seconds,
            event = "messages_expiring", "it is so far behind that messages are about to expire unread"
        );
    }
}

const fn is_late(behind_seconds: i64, ttl_seconds: i64) -> bool {
    behind_seconds.saturating_mul(100) >= ttl_seconds.saturating_mul(WARN_AT_PERCENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_is_eighty_percent_of_the_time_to_live() {
        assert!(!is_late(0, 1) && !is_late(79, 100) && is_late(80, 100) && is_late(i64::MAX, i64::MAX));
    }
}
