//! The ready, running and waiting messages of each subscription.

use hqueue_metadata::is_webhook;
use hqueue_protocol::generated::TSubscriptionStatus;
use prometheus_client::registry::{Registry, Unit};

use super::series::{Level, Seconds, SubscriptionLabels};

#[derive(Default)]
pub(super) struct WorkloadMetrics {
    ready: Level<SubscriptionLabels>,
    running: Level<SubscriptionLabels>,
    waiting: Level<SubscriptionLabels>,
    age: Seconds<SubscriptionLabels>,
}

impl WorkloadMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("ready_messages", "Messages that wait only for a consumer or their turn", self.ready.clone());
        registry.register("running_messages", "Unfinished messages in calls", self.running.clone());
        registry.register("waiting_messages", "Messages that wait for a time or an operator", self.waiting.clone());
        registry.register_with_unit(
            "ready_age",
            "How long the oldest ready message has been due",
            Unit::Seconds,
            self.age.clone(),
        );
    }

    pub(super) fn record(&self, labels: &SubscriptionLabels, status: &TSubscriptionStatus) {
        let Some(workload) = &status.workload else { return };
        // An autoscaler has to tell zero from a failed scrape. Webhooks come in thousands, and most are idle.
        let has_zeros = !status.addresses.iter().flatten().any(|address| is_webhook(address));
        for (gauge, messages) in
            [(&self.ready, workload.ready), (&self.running, workload.running), (&self.waiting, workload.waiting)]
        {
            if has_zeros || messages > Some(0) {
                gauge.get_or_create(labels).set(messages.unwrap_or_default());
            }
        }
        if has_zeros || workload.ready > Some(0) {
            self.age.get_or_create(labels).set(workload.ready_seconds.map_or(0.0, f64::from));
        }
    }
}
