//! Metrics of what holds messages back, and of messages that the store has lost.

use prometheus_client::registry::Registry;

use super::MAX_SERIES;
use super::series::Level;
use crate::api::{Context, Holdup};

#[derive(Default)]
pub(super) struct HoldupMetrics(Level<[(&'static str, String); 3]>);

impl HoldupMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register("held_back", "1 while messages are held back for this cause", metrics.0.clone());
        metrics
    }

    pub(super) fn record(&self, holdups: Vec<Holdup>) {
        for Holdup { cause, queue, subscriber, .. } in holdups.into_iter().take(MAX_SERIES) {
            // The encoder does not escape label values, and a znode that is not a valid queue can have any name.
            let queue = queue.replace(['"', '\\'], "_");
            self.0.get_or_create(&[("cause", cause.name().to_owned()), ("queue", queue), ("subscriber", subscriber)]).set(1);
        }
    }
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
