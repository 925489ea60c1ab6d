//! The brokers in the status of the cluster.

use std::collections::BTreeMap;

use hqueue_protocol::generated::TBrokerStatus;

use crate::api::context::{BrokerIdentity, Context};
use crate::cluster::hex;
use crate::wire::to_i32;

/// The live brokers, and those that are down but still have partitions assigned.
pub fn members(context: &Context) -> Vec<TBrokerStatus> {
    let status = |name: &str, address: Option<&String>| TBrokerStatus {
        name: Some(name.to_owned()),
        address: Some(address.cloned().unwrap_or_default()),
        state: Some(if address.is_some() { "online" } else { "offline" }.to_owned()),
        session: None,
        partitions: None,
        balancer: None,
        version: Some(env!("CARGO_PKG_VERSION").to_owned()),
    };
    let BrokerIdentity { name: our_name, address, .. } = &context.identity;
    let Some(cluster) = context.router.placement().cluster() else { return vec![status(our_name, Some(address))] };
    let live = cluster.members.brokers();
    let mut counts: BTreeMap<String, usize> = live.keys().map(|name| (name.clone(), 0)).collect();
    for assignment in context.registry.queues().iter().filter_map(|queue| queue.assignment()) {
        for (broker, count) in assignment.counts() {
            *counts.entry(broker).or_default() += count;
        }
    }
    let describe = |(name, count): (&String, &usize)| TBrokerStatus {
        session: live.get(name).and_then(|info| info.session).map(hex),
        partitions: Some(to_i32(*count)),
        balancer: (name == our_name).then(|| cluster.balancer.is_elected()),
        version: live.get(name).map(|info| info.version.clone()).filter(|version| !version.is_empty()),
        ..status(name, live.get(name).map(|info| &info.address))
    };
    counts.iter().map(describe).collect()
}
