//! Metric and label types that the groups of metrics share.

use std::sync::atomic::{AtomicI64, AtomicU64};

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

pub(super) type Count<L> = Family<L, Counter>;
pub(super) type Level<L> = Family<L, Gauge<i64, AtomicI64>>;
pub(super) type Seconds<L> = Family<L, Gauge<f64, AtomicU64>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct SubscriptionLabels {
    queue: String,
    subscriber: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct TaskLabels {
    queue: String,
    subscriber: String,
    topic: String,
}

impl SubscriptionLabels {
    pub(super) fn new(queue: &str, subscriber: &str) -> Self {
        Self { queue: queue.to_owned(), subscriber: subscriber.to_owned() }
    }

    /// `None` stands for the tasks that have no series of their own.
    pub(super) fn of_task(&self, topic: Option<&[u8]>) -> TaskLabels {
        TaskLabels { queue: self.queue.clone(), subscriber: self.subscriber.clone(), topic: label(topic.unwrap_or_default()) }
    }
}

/// Registers a counter without labels.
pub(super) fn count(registry: &mut Registry, name: &str, help: &str, value: u64) {
    let counter: Counter = Counter::default();
    counter.inc_by(value);
    registry.register(name, help, counter);
}

/// Registers a gauge without labels.
pub(super) fn level(registry: &mut Registry, name: &str, help: &str, value: u64) {
    let gauge: Gauge = Gauge::default();
    gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
    registry.register(name, help, gauge);
}

/// Turns any bytes into text for a label value. The encoder escapes quotes and backslashes.
pub(super) fn label(text: &[u8]) -> String {
    hqueue_protocol::text::escaped(text).into_owned()
}
