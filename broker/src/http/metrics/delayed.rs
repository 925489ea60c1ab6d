//! Metrics of the delayed messages in this broker's partitions.

use prometheus_client::registry::Registry;

use super::series::{Count, Level};
use crate::catalog::Queue;
use crate::wire::to_i64;

type Labels = [(&'static str, String); 1];

#[derive(Default)]
pub(super) struct DelayedMetrics {
    messages: Level<Labels>,
    bytes: Level<Labels>,
    overdue: Level<Labels>,
    blocked: Level<Labels>,
    released: Count<Labels>,
    cancelled: Count<Labels>,
}

impl DelayedMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let help = "Delayed messages that have not entered their partitions yet";
        registry.register("delayed_messages", help, metrics.messages.clone());
        registry.register("delayed_bytes", "Stored size of pending delayed messages", metrics.bytes.clone());
        registry.register("delayed_overdue_seconds", "How long the next release is overdue, or 0", metrics.overdue.clone());
        let help = "1 if an error prevents the release of delayed messages. `hqueue status` gives the reason";
        registry.register("delayed_blocked", help, metrics.blocked.clone());
        registry.register(
            "delayed_released_messages",
            "Delayed messages that entered their partitions",
            metrics.released.clone(),
        );
        registry.register(
            "delayed_cancelled_messages",
            "Delayed messages that were cancelled, or replaced by name",
            metrics.cancelled.clone(),
        );
        metrics
    }

    /// A queue that has had no delayed messages gets no series.
    pub(super) fn record(&self, queue: &Queue) {
        let summary = queue.delayed.summary();
        if summary.messages + summary.released + summary.cancelled == 0 && summary.error.is_none() {
            return;
        }
        let labels = [("queue", queue.name.to_string())];
        self.messages.get_or_create(&labels).set(to_i64(summary.messages));
        self.bytes.get_or_create(&labels).set(to_i64(summary.bytes));
        let overdue_ms = summary.next_due_ms.map_or(0, |due_ms| queue.store.now().earliest_ms.saturating_sub(due_ms));
        self.overdue.get_or_create(&labels).set(overdue_ms.max(0) / 1000);
        self.blocked.get_or_create(&labels).set(summary.error.is_some().into());
        self.released.get_or_create(&labels).inc_by(summary.released);
        self.cancelled.get_or_create(&labels).inc_by(summary.cancelled);
    }
}
