//! Metrics of the dead-letter queues that this broker owns.

use prometheus_client::registry::Registry;

use super::deadline::Deadline;
use super::series::{Count, Level, SubscriptionLabels};
use crate::catalog::{Queue, QueueRegistry};
use crate::wire::to_i64;

#[derive(Default)]
pub(super) struct DeadLetterMetrics {
    stored: Level<SubscriptionLabels>,
    expired: Count<SubscriptionLabels>,
    next_expiry: Level<SubscriptionLabels>,
}

impl DeadLetterMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register("dead_letters", "Dead letters waiting to be retried, redriven or dropped", metrics.stored.clone());
        let help = "Dead letters that expired while this broker owned them";
        registry.register("dead_letters_expired", help, metrics.expired.clone());
        let help = "Unix time at which the oldest dead letter expires";
        registry.register("dead_letter_expiry_timestamp_seconds", help, metrics.next_expiry.clone());
        metrics
    }

    /// Does nothing unless `queue` is a local dead-letter queue.
    pub(super) async fn record(&self, queue: &Queue, queues: &QueueRegistry, deadline: Deadline) {
        let (Some(index), Some(source), true) = (&queue.letters, queue.name.dead_letter_of(), queue.owns(0)) else { return };
        // On an error the counts are slightly stale, and the watchdog logs it.
        let _ = deadline.run(index.forget_expired(&queue.store)).await;
        let ttl_seconds = queue.record().0.ttl_seconds;
        let subscribed = queues.get(source.as_str().as_bytes());
        if let Some(subscribed) = &subscribed {
            deadline.run(queues.recount_letters(subscribed)).await;
        }
        for summary in index.summaries() {
            // Letters outlast a subscriber that was deleted.
            if subscribed.as_ref().is_some_and(|queue| queue.subscription(&summary.subscriber).is_err()) {
                continue;
            }
            let labels = SubscriptionLabels::new(source.as_str(), &summary.subscriber);
            self.stored.get_or_create(&labels).set(to_i64(summary.stored));
            self.expired.get_or_create(&labels).inc_by(summary.expired);
            if let Some(oldest) = summary.oldest {
                self.next_expiry.get_or_create(&labels).set((oldest.timestamp / 1000).saturating_add(ttl_seconds));
            }
        }
    }
}
