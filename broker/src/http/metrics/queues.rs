//! Metrics of each queue and partition.

use std::sync::atomic::Ordering;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::registry::Registry;

use super::series::{Count, Level};
use crate::catalog::Queue;
use crate::wire::to_i64;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct QueueLabels {
    queue: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PartitionLabels {
    queue: String,
    partition: i16,
}

#[derive(Default)]
pub(super) struct QueueMetrics {
    puts: Count<QueueLabels>,
    put_bytes: Count<QueueLabels>,
    refused: Count<QueueLabels>,
    duplicates: Count<QueueLabels>,
    statuses: Count<QueueLabels>,
    log_failed: Level<QueueLabels>,
    disk_bytes: Level<QueueLabels>,
    committed: Level<PartitionLabels>,
}

impl QueueMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register("put_messages", "Messages put and acknowledged", metrics.puts.clone());
        registry.register("put_bytes", "Bytes put and acknowledged, as stored", metrics.put_bytes.clone());
        registry.register("puts_refused", "Puts that were refused or failed", metrics.refused.clone());
        registry.register("puts_duplicate", "Repeated puts that stored nothing", metrics.duplicates.clone());
        let help = "Statuses of subscribers that were computed, other than for scrapes";
        registry.register("statuses_computed", help, metrics.statuses.clone());
        registry.register("log_failed", "1 while the queue's log cannot be written", metrics.log_failed.clone());
        registry.register("disk_bytes", "Size of the queue's files (log store only)", metrics.disk_bytes.clone());
        let help = "Timestamp of the last committed id, in milliseconds since 1970 UTC";
        registry.register("committed_timestamp_milliseconds", help, metrics.committed.clone());
        metrics
    }

    pub(super) fn record(&self, queue: &Queue, room: &mut usize) -> u64 {
        let name = queue.name.as_str().to_owned();
        let labels = QueueLabels { queue: name.clone() };
        self.puts.get_or_create(&labels).inc_by(queue.puts.messages.load(Ordering::Relaxed));
        self.put_bytes.get_or_create(&labels).inc_by(queue.puts.bytes.load(Ordering::Relaxed));
        self.refused.get_or_create(&labels).inc_by(queue.puts.refused.load(Ordering::Relaxed));
        self.duplicates.get_or_create(&labels).inc_by(queue.puts.duplicates.load(Ordering::Relaxed));
        self.statuses.get_or_create(&labels).inc_by(queue.statuses_computed.load(Ordering::Relaxed));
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
