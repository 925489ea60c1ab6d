//! Reacts to changes of the ZooKeeper session and of the cluster's membership.

use std::sync::Arc;

use crate::catalog::{Queue, QueueRegistry};
use crate::cluster::{Cluster, Lease};

/// Tells the queues when the session may have expired. Logs that their partitions go offline, and when they recover.
pub(super) async fn report_outages(lease: Lease, registry: Arc<QueueRegistry>) {
    let claimed = |queue: &Arc<Queue>| (0..queue.partitions()).filter_map(|p| queue.ownership.claim_of(p)).count();
    let service = lease.service();
    loop {
        lease.over().await;
        for queue in registry.queues() {
            queue.ownership.note_lease_over();
        }
        let counts: Vec<usize> = registry.queues().iter().map(claimed).filter(|count| *count > 0).collect();
        let queues = counts.len();
        let partitions = counts.iter().sum::<usize>();
        if partitions > 0 {
            tracing::warn!(
                queues,
                partitions,
                event = "session_unconfirmed",
                "offline: this broker cannot be sure of its session with {service}; no puts, pushes and checkpoints until it can"
            );
        }
        lease.holds().await;
        if partitions > 0 {
            tracing::info!(queues, partitions, "recovered: the {service} session is confirmed");
        }
    }
}

/// Closes the connections to brokers that left, and wakes the requests that wait for a route.
pub(super) async fn track_members(cluster: Arc<Cluster>, registry: Arc<QueueRegistry>) {
    let mut brokers = cluster.members.watch();
    while brokers.changed().await.is_ok() {
        let live = cluster.members.brokers();
        cluster.peers.keep(|address| live.values().any(|broker| broker.address == address));
        registry.notify();
    }
}
