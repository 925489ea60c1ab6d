//! Prometheus metrics, collected at each scrape.
//!
//! `tests/docs/metrics.rs` copies the help texts to `docs/metrics.md`. The encoder does not escape them, so use no `"` or `\` in one.

mod cluster;
mod dead_letters;
mod deadline;
mod delayed;
mod outbox;
mod problems;
mod queues;
mod responses;
mod rotation;
mod security;
mod series;
mod subscriptions;
mod sync_time;
mod tasks;
mod workload;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures_util::stream::{self, StreamExt};
use hqueue_protocol::server::ServerCounters;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;

use self::cluster::cluster_metrics;
use self::dead_letters::DeadLetterMetrics;
use self::deadline::Deadline;
use self::delayed::DelayedMetrics;
use self::outbox::outbox_metrics;
use self::problems::{ProblemMetrics, loss_metrics, notify_metrics};
use self::queues::QueueMetrics;
use self::responses::ResponseCounters;
use self::security::security_metrics;
use self::series::{Count, Level, count, level};
use self::subscriptions::SubscriptionMetrics;
use self::sync_time::SyncTime;
use self::tasks::TaskMetrics;
use crate::api::Context;
use crate::api::problems::{known, queue as queue_problems};
use crate::memory::MemoryBudgets;
use crate::memory::limit::Limit;
use crate::time::Moment;
use crate::wire::to_i64;

pub(super) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The most partitions, and separately the most subscriptions, that get their own series.
const MAX_SERIES: usize = 10_000;
/// Queues are read concurrently, so that one that hangs does not use up the time of the others.
const CONCURRENT_QUEUES: usize = 64;

/// Where the metrics come from.
#[derive(Debug)]
pub struct MetricsSource {
    pub broker: Arc<Context>,
    pub server: Arc<ServerCounters>,
    pub http_responses: ResponseCounters,
    pub memory: MemoryBudgets,
    pub dropped_log_lines: Option<fn() -> u64>,
    pub start_time: Moment,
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
        cluster_metrics(&mut registry, &self.broker);
        security_metrics(&mut registry, &self.broker.access);
        outbox_metrics(&mut registry, &self.broker.outboxes);
        loss_metrics(&mut registry, &self.broker);
        notify_metrics(&mut registry, &self.broker);
        let problems = &ProblemMetrics::register(&mut registry);
        problems.record(known(&self.broker));
        let mut left_out = 0;
        let queues = QueueMetrics::register(&mut registry);
        let subscriptions = SubscriptionMetrics::register(&mut registry, problems.clone());
        let dead_letters = DeadLetterMetrics::register(&mut registry);
        let tasks = TaskMetrics::register(&mut registry);
        let delayed = DelayedMetrics::register(&mut registry);
        let (mut partition_room, mut subscription_room) = (MAX_SERIES, MAX_SERIES);
        let deadline = Deadline::new(&*self.broker.store);
        let mut to_read = Vec::new();
        for queue in self.broker.registry.queues() {
            left_out += queues.record(&queue, &mut partition_room);
            delayed.record(&queue);
            let mut listed = queue.subscriptions();
            left_out += listed.len().saturating_sub(subscription_room) as u64;
            listed.truncate(subscription_room);
            subscription_room -= listed.len();
            for subscription in &listed {
                tasks.record(subscription);
            }
            to_read.push((queue, listed));
        }
        rotation::sort(&mut to_read, |subscription| &subscription.reporter().counters.last_scrape);
        let mut reads = Vec::new();
        for (queue, listed) in to_read {
            let (subscriptions, dead_letters) = (&subscriptions, &dead_letters);
            // Boxed when it starts, so that thousands of waiting queues take little memory.
            reads.push(async move {
                Box::pin(subscriptions.record(&queue, listed, deadline)).await;
                Box::pin(dead_letters.record(&queue, &self.broker.registry, deadline)).await;
                problems.record(deadline.run(Box::pin(queue_problems::read(&self.broker, &queue))).await.unwrap_or_default());
            });
        }
        stream::iter(reads)
            .buffer_unordered(if self.broker.store.capabilities().may_hang { CONCURRENT_QUEUES } else { 1 })
            .collect::<()>()
            .await;
        level(&mut registry, "series_left_out", "Partitions and subscriptions omitted because of the series limit", left_out);
        let mut text = String::new();
        encode(&mut text, &registry).map_err(|error| error.to_string())?;
        Ok(text)
    }

    fn store_metrics(&self, registry: &mut Registry) {
        let counters = self.broker.store.counters();
        count(registry, "appended_messages", "Committed messages, including dead letters", counters.appended_messages);
        count(registry, "appended_bytes", "Stored size of committed messages", counters.appended_bytes);
        count(registry, "commits", "Group commits, whose puts share a sync", counters.commits);
        count(registry, "syncs", "Sync calls", counters.syncs);
        count(registry, "sync_microseconds", "Time spent in sync calls", counters.sync_micros);
        count(registry, "disk_reads", "Reads that missed the caches and went to a file", counters.disk_reads);
        count(registry, "disk_read_bytes", "Bytes of the reads that went to a file", counters.disk_read_bytes);
        count(registry, "damaged_blocks", "Blocks that were found damaged and skipped", counters.damaged_blocks);
        count(registry, "expired_messages", "Messages removed because of their age", counters.expired_messages);
        let help = "Messages removed to make room, with `--when-full drop_oldest`";
        count(registry, "dropped_messages", help, counters.dropped_messages);
        let is_reachable = self.broker.store.outage().is_none();
        level(registry, "store_reachable", "0 while this broker cannot reach its message store", is_reachable.into());
        let help = "Bytes in the cache of recent messages, limited by `--tail-cache-bytes`";
        level(registry, "tail_cache_bytes", help, counters.tail_cache_bytes);
        registry.register_collector(Box::new(SyncTime(counters)));
    }

    fn process_metrics(&self, registry: &mut Registry) {
        let dropped = self.dropped_log_lines.map_or(0, |count| count());
        count(registry, "log_lines_dropped", "Log lines dropped because standard error was blocked", dropped);
        level(registry, "start_timestamp_seconds", "Unix time of the broker's start", self.start_time.0.unsigned_abs() / 1000);
        level(registry, "memory_limit_bytes", "The memory limit", self.memory.plan.limit as u64);
        let (used, budget) = (Level::default(), Level::default());
        for (_, usage) in self.memory.usage() {
            used.get_or_create(&[("pool", usage.pool)]).inc_by(to_i64(usage.used));
            budget.get_or_create(&[("pool", usage.pool)]).inc_by(to_i64(usage.capacity));
        }
        registry.register("memory_used_bytes", "Memory reserved from each pool", used);
        let help = "The most that the budgets of each pool can take. `shared` is the memory that the others borrow from";
        registry.register("memory_budget_bytes", help, budget);
        let rejections = Count::default();
        for (limit, total) in Limit::totals() {
            rejections.get_or_create(&[("limit", limit)]).inc_by(total);
        }
        registry.register("limit_rejections", "Requests and connections rejected at a limit", rejections);
    }

    fn server_metrics(&self, registry: &mut Registry) {
        let counters = &self.server;
        level(registry, "connections", "Open connections from clients and other brokers", counters.open_connections());
        count(registry, "connections_accepted", "Connections accepted", counters.accepted_connections());
        let help = "Connections closed at once because 10,000 were open";
        count(registry, "connections_refused", help, counters.refused_connections());
        count(
            registry,
            "connections_expired",
            "Connections that were idle for 10 minutes, or stalled during a call",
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
            "Connections closed because the peer used another protocol, such as HTTP or TLS",
            counters.foreign_peers(),
        );
        let help = "Failed TLS handshakes on the Thrift port, including plaintext where TLS is required";
        count(registry, "tls_handshake_failures", help, counters.failed_handshakes());
    }
}
