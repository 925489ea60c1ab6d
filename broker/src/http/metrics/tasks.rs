//! Metrics of the subscribers that run tasks. The memory for figures by task bounds the number of series.

use prometheus_client::registry::Registry;

use super::series::{Count, Level, SubscriptionLabels, TaskLabels};
use crate::subscription::Subscription;

#[derive(Default)]
pub(super) struct TaskMetrics {
    finished: Count<TaskLabels>,
    failed: Count<TaskLabels>,
    dead: Count<TaskLabels>,
    skipped: Count<TaskLabels>,
    duplicates: Count<TaskLabels>,
    run_time: Count<TaskLabels>,
    slots: Level<SubscriptionLabels>,
    used_slots: Level<SubscriptionLabels>,
}

impl TaskMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register("task_finished_jobs", "Jobs that were acknowledged without a failure", metrics.finished.clone());
        registry.register("task_failed_attempts", "Attempts that failed or timed out", metrics.failed.clone());
        registry.register("task_dead_jobs", "Jobs that became dead letters", metrics.dead.clone());
        let help = "Jobs that were skipped because of the task's `expires` or `missed`";
        registry.register("task_skipped_jobs", help, metrics.skipped.clone());
        let help = "Unique jobs that were skipped, because an equal one had done their work";
        registry.register("task_duplicate_jobs", help, metrics.duplicates.clone());
        registry.register("task_run_microseconds", "Total duration of the attempts that have ended", metrics.run_time.clone());
        let help = "Slots of the attached workers. Brokers share them, so take the maximum over brokers";
        registry.register("worker_slots", help, metrics.slots.clone());
        let help = "Slots with this broker's jobs, and all slots of a worker that has no free one. \
            The sum over brokers can exceed the number of slots";
        registry.register("worker_used_slots", help, metrics.used_slots.clone());
        metrics
    }

    pub(super) fn record(&self, subscription: &Subscription) {
        let reporter = subscription.reporter();
        if !reporter.tasks.is_enabled() {
            return;
        }
        let labels = SubscriptionLabels::new(&reporter.queue, &reporter.name);
        for row in reporter.tasks.rows() {
            let labels = labels.of_task(row.name());
            self.finished.get_or_create(&labels).inc_by(row.counts.finished);
            self.failed.get_or_create(&labels).inc_by(row.counts.failed);
            self.dead.get_or_create(&labels).inc_by(row.counts.dead);
            self.skipped.get_or_create(&labels).inc_by(row.counts.skipped);
            self.duplicates.get_or_create(&labels).inc_by(row.counts.duplicates);
            self.run_time.get_or_create(&labels).inc_by(row.counts.run_micros);
        }
        let mut all = 0;
        let mut used = 0;
        for endpoint in subscription.attached_workers() {
            if let Some((link, slots)) = endpoint.worker.as_ref().zip(endpoint.slots()) {
                all += i64::from(slots);
                used += i64::from(link.occupancy(slots).0);
            }
        }
        self.slots.get_or_create(&labels).set(all);
        self.used_slots.get_or_create(&labels).set(used);
    }
}
