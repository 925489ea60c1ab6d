//! Metrics of membership and partition ownership, as this broker sees them.

use prometheus_client::registry::Registry;

use super::series::{Level, label, level};
use crate::api::Context;
use crate::peer::{Access, Route};

pub(super) fn cluster_metrics(registry: &mut Registry, broker: &Context) {
    let Context { registry: queues, router, identity, .. } = broker;
    let unopened = queues.unavailable().into_iter().filter_map(|queue| queue.record);
    let (mut held, mut offline) = (0, unopened.map(|record| u64::from(record.partitions.unsigned_abs())).sum());
    for queue in queues.queues() {
        for partition in 0..queue.partitions() {
            match router.route(&queue, partition, Access::Write) {
                Route::Local => held += 1,
                Route::Pending(_) | Route::Offline(_) => offline += 1,
                Route::Remote(_) => {}
            }
        }
    }
    level(registry, "partitions_held", "Partitions that this broker serves", held);
    level(registry, "partitions_offline", "Partitions that no broker serves, as this one sees it", offline);
    let session = u64::from(router.has_session());
    level(registry, "session_held", "1 while this broker has a confirmed metadata session", session);
    if let Some(cluster) = router.placement().cluster() {
        let brokers = cluster.members.brokers().len() as u64;
        level(registry, "brokers", "Live brokers, as seen by this one", brokers);
        level(registry, "balancer", "1 if this broker is the balancer", u64::from(cluster.balancer.is_elected()));
        let member = Level::default();
        member.get_or_create(&[("cluster_uuid", label(identity.cluster_id.as_bytes()))]).set(1);
        registry.register("cluster_member", "Always 1. The alert rules tell clusters apart by its label", member);
    }
}
