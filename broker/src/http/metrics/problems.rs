//! Metrics of problems, and of messages that the store has lost.

use hqueue_protocol::generated::TProblem;
use prometheus_client::registry::Registry;

use super::MAX_SERIES;
use super::series::{Level, SubscriptionLabels, label};
use crate::api::Context;
use crate::problem::{derived, list};

#[derive(Clone, Default)]
pub(super) struct ProblemMetrics {
    problems: Level<[(&'static str, String); 5]>,
    held_back: Level<[(&'static str, String); 3]>,
}

impl ProblemMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let help = "1 for each problem that this broker sees. Several brokers can report the same one. \
            The database and the data directory are inspected every 5 minutes";
        registry.register("problem", help, metrics.problems.clone());
        let help = "1 while messages are held back for this cause. `subscriber` is empty if that affects a whole queue, \
            and `queue` is empty too if it affects the whole broker";
        registry.register("held_back", help, metrics.held_back.clone());
        metrics
    }

    pub(super) fn record(&self, mut problems: Vec<TProblem>) {
        problems.sort_by_key(list::rank);
        for problem in problems.into_iter().take(MAX_SERIES) {
            let cause = derived::cause(&problem);
            // A znode or a row of an outbox can have any text for a queue's name.
            let queue = ("queue", label(problem.queue.unwrap_or_default().as_bytes()));
            let subscriber = ("subscriber", problem.subscriber.unwrap_or_default());
            if let Some(cause) = cause {
                self.held_back.get_or_create(&[("cause", cause.to_owned()), queue.clone(), subscriber.clone()]).set(1);
            }
            let kind = ("kind", problem.kind.unwrap_or_default());
            let severity = ("severity", problem.severity.unwrap_or_default());
            let topic = ("topic", label(&problem.topic.unwrap_or_default()));
            self.problems.get_or_create(&[kind, severity, queue, subscriber, topic]).set(1);
        }
    }
}

/// Not limited like the other series, because the alert rules would treat the omitted subscribers as the operator's own.
pub(super) fn notify_metrics(registry: &mut Registry, broker: &Context) {
    let notifies = Level::default();
    for subscription in broker.registry.queues().iter().flat_map(|queue| queue.subscriptions()) {
        let reporter = subscription.reporter();
        if reporter.trouble.is_enabled() {
            notifies.get_or_create(&SubscriptionLabels::new(&reporter.queue, &reporter.name)).set(1);
        }
    }
    registry.register("subscriber_notifies", "1 for each subscriber that has `--notify`", notifies);
}

pub(super) fn loss_metrics(registry: &mut Registry, broker: &Context) {
    let lost = Level::default();
    for queue in broker.registry.queues() {
        lost.get_or_create(&[("queue", queue.name.to_string())]).set(broker.store.has_lost_messages(queue.name.as_str()).into());
    }
    for (queue, _) in broker.registry.losses.recent() {
        lost.get_or_create(&[("queue", queue)]).set(1);
    }
    registry.register("messages_lost", "1 for a day after acknowledged messages were found to be missing", lost);
}
