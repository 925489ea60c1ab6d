//! The figures, gathered when they are asked for.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use hqueue_protocol::server::ServerCounters;
use hqueue_storage::store::MessageStore;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::cluster_figures::cluster_figures;
use super::dead_letter_metrics::DeadLetterMetrics;
use super::delayed_metrics::DelayedMetrics;
use super::figures::{count, level};
use super::security_metrics::security_metrics;
use super::sync_time::SyncTime;
use crate::api::{AccessControl, subscription_status};
use crate::catalog::{Queue, QueueRegistry};
use crate::memory::MemoryBudgets;
use crate::routing::Router;
use crate::wire::to_i64;

pub(super) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The most partitions, and separately the most subscriptions, that get their own series.
const MAX_SERIES: usize = 10_000;

/// Where the figures come from.
#[derive(Debug)]
pub struct MetricsSource {
    pub access: Arc<AccessControl>,
    pub registry: Arc<QueueRegistry>,
    pub router: Arc<Router>,
    pub store: Arc<dyn MessageStore>,
    pub server: Arc<ServerCounters>,
    pub memory: MemoryBudgets,
    pub dropped_log_lines: Option<fn() -> u64>,
    /// Set once every queue found at startup is open or has failed to open.
    pub started: AtomicBool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct QueueLabels {
    queue: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PartitionLabels {
    queue: String,
    partition: i16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct SubscriptionLabels {
    queue: String,
    subscriber: String,
}

impl SubscriptionLabels {
    pub(super) fn new(queue: &str, subscriber: &str) -> Self {
        Self { queue: queue.to_owned(), subscriber: subscriber.to_owned() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabels {
    queue: String,
    subscriber: String,
    state: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResultLabels {
    queue: String,
    subscriber: String,
    result: &'static str,
}

pub(super) type Count<L> = Family<L, Counter>;
pub(super) type Level<L> = Family<L, Gauge<i64, AtomicI64>>;
type Seconds<L> = Family<L, Gauge<f64, AtomicU64>>;

impl MetricsSource {
    /// The text that Prometheus reads.
    pub async fn encode(&self) -> Result<String, String> {
        let mut registry = Registry::with_prefix("hqueue");
        self.store_figures(&mut registry);
        self.server_figures(&mut registry);
        self.process_figures(&mut registry);
        cluster_figures(&mut registry, &self.registry, &self.router);
        security_metrics(&mut registry, &self.access);
        let mut left_out = 0;
        let queues = QueueFigures::register(&mut registry);
        let subscriptions = SubscriptionFigures::register(&mut registry);
        let dead_letters = DeadLetterMetrics::register(&mut registry);
        let delayed = DelayedMetrics::register(&mut registry);
        let (mut partition_room, mut subscription_room) = (MAX_SERIES, MAX_SERIES);
        for queue in self.registry.queues() {
            left_out += queues.note(&queue, &mut partition_room);
            left_out += subscriptions.note(&queue, &mut subscription_room).await;
            dead_letters.record(&queue).await;
            delayed.record(&queue);
        }
        level(&mut registry, "series_left_out", "Partitions and subscriptions omitted because of the series limit", left_out);
        let mut text = String::new();
        encode(&mut text, &registry).map_err(|error| error.to_string())?;
        Ok(text)
    }

    fn store_figures(&self, registry: &mut Registry) {
        let counters = self.store.counters();
        count(registry, "appended_messages", "Messages committed", counters.appended_messages);
        count(registry, "appended_bytes", "Bytes of messages committed, as stored", counters.appended_bytes);
        count(registry, "commits", "Groups of puts written", counters.commits);
        count(registry, "syncs", "Sync calls", counters.syncs);
        count(registry, "sync_microseconds", "Time spent in sync calls", counters.sync_micros);
        count(registry, "disk_reads", "Reads of messages that went to a file", counters.disk_reads);
        count(registry, "disk_read_bytes", "Bytes read from segment files", counters.disk_read_bytes);
        count(registry, "damaged_blocks", "Blocks that were found damaged and skipped", counters.damaged_blocks);
        count(registry, "expired_messages", "Messages removed because of their age", counters.expired_messages);
        let help = "Messages removed to make room for newer ones";
        count(registry, "dropped_messages", help, counters.dropped_messages);
        level(registry, "tail_cache_bytes", "Recent messages in memory", counters.tail_cache_bytes);
        registry.register_collector(Box::new(SyncTime(counters)));
    }

    fn process_figures(&self, registry: &mut Registry) {
        let dropped = self.dropped_log_lines.map_or(0, |count| count());
        count(registry, "log_lines_dropped", "Log lines dropped because standard error was blocked", dropped);
        level(registry, "memory_limit_bytes", "The memory limit", self.memory.plan.limit as u64);
        let (used, budget) = (Level::default(), Level::default());
        for (pool, used_bytes, budget_bytes) in self.memory.usage() {
            used.get_or_create(&[("pool", pool)]).set(to_i64(used_bytes));
            budget.get_or_create(&[("pool", pool)]).set(to_i64(budget_bytes));
        }
        registry.register("memory_used_bytes", "Memory reserved from each pool", used);
        registry.register("memory_budget_bytes", "Each pool's share of the memory limit", budget);
    }

    fn server_figures(&self, registry: &mut Registry) {
        let counters = &self.server;
        level(registry, "connections", "Open client connections", counters.open_connections());
        count(registry, "connections_accepted", "Connections accepted", counters.accepted_connections());
        count(registry, "connections_refused", "Connections closed because too many were open", counters.refused_connections());
        count(
            registry,
            "connections_expired",
            "Connections closed because a deadline had passed",
            counters.expired_connections(),
        );
        count(registry, "requests", "Client requests", counters.requests());
        count(registry, "received_bytes", "Bytes read from clients", counters.bytes_in());
        count(registry, "sent_bytes", "Bytes written to clients", counters.bytes_out());
        count(
            registry,
            "protocol_errors",
            "Connections closed because of malformed or oversized requests",
            counters.protocol_errors(),
        );
        count(
            registry,
            "foreign_connections",
            "Connections closed because the peer did not speak Thrift",
            counters.foreign_peers(),
        );
        count(registry, "tls_handshake_failures", "Failed TLS handshakes on the Thrift port", counters.failed_handshakes());
    }
}

#[derive(Default)]
struct QueueFigures {
    puts: Count<QueueLabels>,
    put_bytes: Count<QueueLabels>,
    refused: Count<QueueLabels>,
    duplicates: Count<QueueLabels>,
    log_failed: Level<QueueLabels>,
    disk_bytes: Level<QueueLabels>,
    committed: Level<PartitionLabels>,
}

impl QueueFigures {
    fn register(registry: &mut Registry) -> Self {
        let figures = Self::default();
        registry.register("put_messages", "Messages put and acknowledged", figures.puts.clone());
        registry.register("put_bytes", "Bytes put and acknowledged, as stored", figures.put_bytes.clone());
        registry.register("puts_refused", "Puts that were refused or failed", figures.refused.clone());
        registry.register("puts_duplicate", "Repeated puts that stored nothing", figures.duplicates.clone());
        registry.register("log_failed", "1 while the queue's log cannot be written", figures.log_failed.clone());
        registry.register("disk_bytes", "Size of the queue's files", figures.disk_bytes.clone());
        let help = "Timestamp of the last committed id, in milliseconds since 1970 UTC";
        registry.register("committed_timestamp_milliseconds", help, figures.committed.clone());
        figures
    }

    fn note(&self, queue: &Queue, room: &mut usize) -> u64 {
        let name = queue.name.as_str().to_owned();
        let labels = QueueLabels { queue: name.clone() };
        self.puts.get_or_create(&labels).inc_by(queue.puts.messages.load(Ordering::Relaxed));
        self.put_bytes.get_or_create(&labels).inc_by(queue.puts.bytes.load(Ordering::Relaxed));
        self.refused.get_or_create(&labels).inc_by(queue.puts.refused.load(Ordering::Relaxed));
        self.duplicates.get_or_create(&labels).inc_by(queue.puts.duplicates.load(Ordering::Relaxed));
        self.log_failed.get_or_create(&labels).set(queue.store.write_failure().is_some().into());
        if let Some(bytes) = queue.store.disk_bytes() {
            self.disk_bytes.get_or_create(&labels).set(to_i64(bytes));
        }
        let mut left_out = 0;
        for partition in 0..queue.partitions() {
            let Some(last) = queue.store.committed(partition).ok().and_then(|committed| committed.last) else { continue };
            if *room == 0 {
                left_out += 1;
                continue;
            }
            *room -= 1;
            self.committed.get_or_create(&PartitionLabels { queue: name.clone(), partition }).set(last.timestamp);
        }
        left_out
    }
}

#[derive(Default)]
struct SubscriptionFigures {
    lag: Level<SubscriptionLabels>,
    lag_seconds: Seconds<SubscriptionLabels>,
    in_flight: Level<SubscriptionLabels>,
    delivered: Count<SubscriptionLabels>,
    expired: Count<SubscriptionLabels>,
    damaged: Count<SubscriptionLabels>,
    dead_lettered: Count<SubscriptionLabels>,
    states: Level<StateLabels>,
    calls: Count<ResultLabels>,
    call_time: Count<SubscriptionLabels>,
    last_error: Seconds<SubscriptionLabels>,
}

impl SubscriptionFigures {
    fn register(registry: &mut Registry) -> Self {
        let figures = Self::default();
        registry.register("lag_messages", "Matching messages not yet consumed", figures.lag.clone());
        registry.register_with_unit("lag", "Age of the oldest unconsumed message", Unit::Seconds, figures.lag_seconds.clone());
        registry.register("in_flight_messages", "Messages in calls in flight", figures.in_flight.clone());
        registry.register("delivered_messages", "Messages that the subscriber consumed", figures.delivered.clone());
        registry.register("expired_unread_messages", "Messages that expired before they were consumed", figures.expired.clone());
        let help = "Messages that could not be delivered since their bytes are damaged";
        registry.register("damaged_unread_messages", help, figures.damaged.clone());
        registry.register("dead_lettered_messages", "Messages that became dead letters", figures.dead_lettered.clone());
        let help = "1 for the subscription's current state";
        registry.register("subscription_state", help, figures.states.clone());
        registry.register("calls", "Calls to the subscriber by result", figures.calls.clone());
        registry.register("call_microseconds", "Duration of answered calls", figures.call_time.clone());
        let help = "Unix time of the last failed call, or 0 if none failed";
        registry.register("last_error_timestamp_seconds", help, figures.last_error.clone());
        figures
    }

    async fn note(&self, queue: &Queue, room: &mut usize) -> u64 {
        let mut left_out = 0;
        for subscription in queue.subscriptions() {
            if *room == 0 {
                left_out += 1;
                continue;
            }
            *room -= 1;
            let shared = subscription.shared();
            let labels = SubscriptionLabels::new(&shared.queue, &shared.name);
            let counters = &shared.counters;
            // One unreadable queue must not fail the whole scrape.
            if let Ok(status) = subscription_status(queue, &subscription).await {
                self.lag.get_or_create(&labels).set(status.lag_messages.unwrap_or_default());
                self.lag_seconds.get_or_create(&labels).set(status.lag_seconds.map_or(0.0, f64::from));
                self.in_flight.get_or_create(&labels).set(status.in_flight.unwrap_or_default());
            }
            self.delivered.get_or_create(&labels).inc_by(counters.delivered.load(Ordering::Relaxed));
            self.expired.get_or_create(&labels).inc_by(counters.expired.load(Ordering::Relaxed));
            self.damaged.get_or_create(&labels).inc_by(counters.damaged.load(Ordering::Relaxed));
            self.dead_lettered.get_or_create(&labels).inc_by(counters.dead_lettered.load(Ordering::Relaxed));
            let state = subscription.state().name();
            let of_state = StateLabels { queue: shared.queue.clone(), subscriber: shared.name.clone(), state };
            self.states.get_or_create(&of_state).set(1);
            self.call_time.get_or_create(&labels).inc_by(counters.call_micros.load(Ordering::Relaxed));
            let failed = counters.failed.load(Ordering::Relaxed);
            let consumed = counters.consumed.load(Ordering::Relaxed);
            let busy = counters.busy.load(Ordering::Relaxed);
            for (result, value) in [("consumed", consumed), ("failed", failed), ("busy", busy)] {
                let labels = ResultLabels { queue: shared.queue.clone(), subscriber: shared.name.clone(), result };
                self.calls.get_or_create(&labels).inc_by(value);
            }
            let at = shared.last_error().map_or(0.0, |e| std::time::Duration::from_millis(e.at.0.unsigned_abs()).as_secs_f64());
            self.last_error.get_or_create(&labels).set(at);
        }
        left_out
    }
}
