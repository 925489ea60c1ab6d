//! The ready, running and waiting messages of each subscription and task.

use std::hash::Hash;

use hqueue_metadata::is_webhook;
use hqueue_protocol::generated::{TSubscriptionStatus, TWorkload};
use prometheus_client::registry::{Registry, Unit};

use super::series::{Level, Seconds, SubscriptionLabels, TaskLabels};

#[derive(Default)]
pub(super) struct WorkloadMetrics {
    subscribers: Gauges<SubscriptionLabels>,
    tasks: Gauges<TaskLabels>,
}

#[derive(Default)]
struct Gauges<L: Clone + Eq + Hash> {
    ready: Level<L>,
    running: Level<L>,
    waiting: Level<L>,
    age: Seconds<L>,
}

impl<L: Clone + Eq + Hash> Gauges<L> {
    fn set(&self, labels: &L, workload: &TWorkload) {
        self.ready.get_or_create(labels).set(workload.ready.unwrap_or_default());
        self.running.get_or_create(labels).set(workload.running.unwrap_or_default());
        self.waiting.get_or_create(labels).set(workload.waiting.unwrap_or_default());
        self.age.get_or_create(labels).set(workload.ready_seconds.map_or(0.0, f64::from));
    }
}

impl WorkloadMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let Gauges { ready, running, waiting, age } = &self.subscribers;
        let help = "The part of the lag that is due, and waits only for a consumer or its turn";
        registry.register("ready_messages", help, ready.clone());
        let help = "The part of the lag that is in calls. Unlike `hqueue_in_flight_messages`, \
            it leaves out redrives and calls from before a seek";
        registry.register("running_messages", help, running.clone());
        registry.register("waiting_messages", "The part of the lag that waits for a time or an operator", waiting.clone());
        registry.register_with_unit("ready_age", "How long the oldest ready message has been due", Unit::Seconds, age.clone());
        let Gauges { ready, running, waiting, age } = &self.tasks;
        registry.register("task_ready_jobs", "Jobs that are due, and wait only for a worker or their turn", ready.clone());
        registry.register("task_running_jobs", "Unfinished jobs in calls", running.clone());
        registry.register("task_waiting_jobs", "Jobs that wait for a time or an operator", waiting.clone());
        registry.register_with_unit("task_ready_age", "How long the oldest ready job has been due", Unit::Seconds, age.clone());
    }

    pub(super) fn record(&self, labels: &SubscriptionLabels, status: &TSubscriptionStatus) {
        let Some(workload) = &status.workload else { return };
        // An autoscaler has to tell zero from a failed scrape. Webhooks come in thousands, and most are idle.
        if status.lag_messages == Some(0) && status.addresses.iter().flatten().any(|address| is_webhook(address)) {
            return;
        }
        self.subscribers.set(labels, workload);
        for task in status.tasks.iter().flatten() {
            if let Some(workload) = &task.workload {
                self.tasks.set(&labels.of_task(task.topic.as_deref()), workload);
            }
        }
    }
}
