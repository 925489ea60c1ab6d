//! Prometheus metrics, collected at each scrape.

mod cluster;
mod dead_letters;
mod delayed;
mod queues;
mod responses;
mod security;
mod series;
mod subscriptions;
mod sync_time;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use hqueue_protocol::server::ServerCounters;
use hqueue_storage::store::MessageStore;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;

use self::cluster::cluster_metrics;
use self::dead_letters::DeadLetterMetrics;
use self::delayed::DelayedMetrics;
use self::queues::QueueMetrics;
use self::responses::ResponseCounters;
use self::security::security_metrics;
use self::series::{Level, count, level};
use self::subscriptions::SubscriptionMetrics;
use self::sync_time::SyncTime;
use crate::api::AccessControl;
use crate::catalog::QueueRegistry;
use crate::memory::MemoryBudgets;
use crate::routing::Router;
use crate::wire::to_i64;

pub(super) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The most partitions, and separately the most subscriptions, that get their own series.
const MAX_SERIES: usize = 10_000;

/// Where the metrics come from.
#[derive(Debug)]
pub struct MetricsSource {
    pub access: Arc<AccessControl>,
    pub registry: Arc<QueueRegistry>,
    pub router: Arc<Router>,
    pub store: Arc<dyn MessageStore>,
    pub server: Arc<ServerCounters>,
    pub http_responses: ResponseCounters,
    pub memory: MemoryBudgets,
    pub dropped_log_lines: Option<fn() -> u64>,
    /// Set once every queue found at startup is open or has failed to open.
    pub started: AtomicBool,
}

impl MetricsSource {
    /// The text that Prometheus reads.
    pub async fn encode(&self) -> Result<String, String> {
        let mut registry = Registry::with_prefix("hqueue");
        self.store_metrics(&mut registry);
        self.server_metrics(&mut registry);
        self.http_responses.register(&mut registry);
        self.process_metrics(&mut registry);
        cluster_metrics(&mut registry, &self.registry, &self.router);
        security_metrics(&mut registry, &self.access);
        let mut left_out = 0;
        let queues = QueueMetrics::register(&mut registry);
        let subscriptions = SubscriptionMetrics::register(&mut registry);
        let dead_letters = DeadLetterMetrics::register(&mut registry);
        let delayed = DelayedMetrics::register(&mut registry);
        let (mut partition_room, mut subscription_room) = (MAX_SERIES, MAX_SERIES);
        for queue in self.registry.queues() {
            left_out += queues.record(&queue, &mut partition_room);
            left_out += subscriptions.record(&queue, &mut subscription_room).await;
            dead_letters.record(&queue).await;
            delayed.record(&queue);
        }
        level(&mut registry, "series_left_out", "Partitions and subscriptions omitted because of the series limit", left_out);
        let mut text = String::new();
        encode(&mut text, &registry).map_err(|error| error.to_string())?;
        Ok(text)
    }

    fn store_metrics(&self, registry: &mut Registry) {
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

    fn process_metrics(&self, registry: &mut Registry) {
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

    fn server_metrics(&self, registry: &mut Registry) {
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
