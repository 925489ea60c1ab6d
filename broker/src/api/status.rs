//! Status reports. Each broker reports on its own partitions, and the one that was asked merges the reports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::{
    TBrokerStatus, TClusterStatus, TPartitionStatus, TQueueStatus, TQueueSummary, TSubscriptionStatus,
};
use hqueue_protocol::rpc;
use hqueue_storage::admin::StoreAdmin;
use hqueue_storage::store::PartitionStatistics;

use super::RequestContext;
use super::merge::{merge_statuses, merge_summaries};
use super::subscription_status::{lag, or_default_if_unowned, subscription_status};
use crate::catalog::{Queue, QueueRegistry, Unavailable};
use crate::cluster::hex;
use crate::refusal::Refusal;
use crate::routing::{Access, Route, Router};
use crate::wire::{to_i32, to_i64};

const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// This broker's name and advertised address.
#[derive(Debug)]
pub struct BrokerIdentity {
    pub name: String,
    pub address: String,
}

#[derive(Debug)]
pub struct Status {
    identity: BrokerIdentity,
    registry: Arc<QueueRegistry>,
    router: Arc<Router>,
    store: Arc<dyn StoreAdmin>,
}

impl Status {
    pub(super) const fn new(
        identity: BrokerIdentity,
        registry: Arc<QueueRegistry>,
        router: Arc<Router>,
        store: Arc<dyn StoreAdmin>,
    ) -> Self {
        Self { identity, registry, router, store }
    }

    pub async fn subscribers(
        &self,
        context: RequestContext,
        args: rpc::ListSubscribersArgs,
    ) -> Result<Vec<TSubscriptionStatus>, Refusal> {
        // Fails for a queue that is not open, whose subscribers are unknown.
        self.registry.find(&args.queue_name).await?;
        Ok(self.queue(context, rpc::QueueStatusArgs { queue_name: args.queue_name }).await?.subscriptions.unwrap_or_default())
    }

    pub async fn queue(&self, context: RequestContext, args: rpc::QueueStatusArgs) -> Result<TQueueStatus, Refusal> {
        let mut status = self.queue_local(context, args.clone()).await?;
        for (broker, report) in self.router.broadcast::<rpc::QueueStatus>(&args, PEER_TIMEOUT).await {
            match report {
                Ok(mut report) => {
                    status.warnings.get_or_insert_default().extend(report.warnings.take().unwrap_or_default());
                    merge_statuses(&mut status, report);
                }
                Err(refusal) => tracing::warn!(broker, "no status from it: {refusal}"),
            }
        }
        Ok(status)
    }

    pub async fn queue_local(&self, _: RequestContext, args: rpc::QueueStatusArgs) -> Result<TQueueStatus, Refusal> {
        let (mut partitions, mut subscriptions, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
        let state = match self.registry.find(&args.queue_name).await {
            Ok(queue) => {
                for partition in 0..queue.partitions() {
                    partitions.push(self.partition(&queue, partition).await?);
                }
                for subscription in queue.subscriptions() {
                    subscriptions.push(subscription_status(&queue, &subscription).await?);
                }
                warnings.extend(self.store.warnings(queue.name.as_str()));
                queue.record().0.state
            }
            Err(refusal) => {
                let queue = self.registry.unavailable().into_iter().find(|queue| queue.name.as_bytes() == args.queue_name);
                let Some(queue @ Unavailable { record: Some(record), .. }) = &queue else { return Err(refusal) };
                let offline = |p| partition_status(p, String::new(), false, None, PartitionStatistics::default());
                partitions.extend((0..record.partitions).map(offline));
                warnings.push(self.warning(queue));
                record.state
            }
        };
        Ok(TQueueStatus {
            name: Some(args.queue_name),
            state: Some(state.name().to_owned()),
            partitions: Some(partitions),
            subscriptions: Some(subscriptions),
            warnings: Some(warnings),
        })
    }

    pub async fn cluster(&self, context: RequestContext, args: rpc::ClusterStatusArgs) -> Result<TClusterStatus, Refusal> {
        let mut status = self.cluster_local(context, args.clone()).await?;
        for (broker, report) in self.router.broadcast::<rpc::ClusterStatus>(&args, PEER_TIMEOUT).await {
            let Ok(report) = report.map_err(|refusal| status.trouble = Some(refusal.message)) else { continue };
            merge_summaries(status.queues.get_or_insert_default(), report.queues.unwrap_or_default());
            status.warnings.get_or_insert_default().extend(report.warnings.unwrap_or_default());
            // Only a broker itself knows whether it is the balancer.
            if let Some(known) = status.brokers.iter_mut().flatten().find(|known| known.name.as_ref() == Some(&broker)) {
                known.balancer = report.brokers.iter().flatten().find(|b| b.name == known.name).and_then(|b| b.balancer);
            }
        }
        Ok(status)
    }

    pub async fn cluster_local(&self, _: RequestContext, _: rpc::ClusterStatusArgs) -> Result<TClusterStatus, Refusal> {
        let (mut queues, mut warnings) = (BTreeMap::new(), Vec::new());
        let mut add = |name: &str, partitions: i16, offline: i32, subscriptions: usize, lag: u64| {
            let summary = TQueueSummary {
                name: Some(name.into()),
                partitions: Some(partitions.into()),
                offline: Some(offline),
                subscriptions: Some(to_i32(subscriptions)),
                lag_messages: Some(to_i64(lag)),
            };
            queues.insert(name.to_owned(), summary);
        };
        for queue in self.registry.unavailable() {
            let partitions = queue.record.as_ref().map_or(0, |record| record.partitions);
            add(&queue.name, partitions, partitions.into(), 0, 0);
            warnings.push(self.warning(&queue));
        }
        for queue in self.registry.queues() {
            let (subscriptions, mut total_lag) = (queue.subscriptions(), 0);
            for subscription in &subscriptions {
                total_lag += lag(&queue, subscription).await?.messages;
            }
            let offline = (0..queue.partitions()).filter_map(|p| self.router.route(&queue, p, Access::Write).offline_reason());
            add(queue.name.as_str(), queue.partitions(), to_i32(offline.count()), subscriptions.len(), total_lag);
        }
        let cut_off = "this broker is cut off from ZooKeeper: what it says of others is old, and it takes no puts";
        Ok(TClusterStatus {
            brokers: Some(self.brokers()),
            queues: Some(queues.into_values().collect()),
            trouble: (!self.router.has_session()).then(|| cut_off.to_owned()),
            warnings: Some(warnings),
        })
    }

    /// The address of the broker that serves each partition. It is empty for an offline partition.
    pub async fn locations(&self, _: RequestContext, args: rpc::GetQueueLocationsArgs) -> Result<Vec<Vec<u8>>, Refusal> {
        // `create` polls this to show its progress.
        let queue = match self.registry.get_opening(&args.queue_name) {
            Some(queue) => queue,
            None => self.registry.find(&args.queue_name).await?,
        };
        let location = |p| match self.router.route(&queue, p, Access::Write) {
            Route::Local => self.identity.address.clone().into_bytes(),
            Route::Remote(address) => address.into_bytes(),
            Route::Pending(_) | Route::Offline(_) => Vec::new(),
        };
        Ok((0..queue.partitions()).map(location).collect())
    }

    /// The host that stores each partition's messages.
    pub async fn data_locations(
        &self,
        context: RequestContext,
        args: rpc::GetDataLocationsArgs,
    ) -> Result<Vec<Vec<u8>>, Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        match self.store.data_hosts(queue.name.as_str(), queue.partitions()).await? {
            Some(hosts) => Ok(hosts.into_iter().map(String::into_bytes).collect()),
            None => self.locations(context, rpc::GetQueueLocationsArgs { queue_name: args.queue_name }).await,
        }
    }

    fn warning(&self, queue: &Unavailable) -> String {
        format!("queue {} is offline on broker {}: {}", queue.name, self.identity.name, queue.reason)
    }

    async fn partition(&self, queue: &Queue, partition: i16) -> Result<TPartitionStatus, Refusal> {
        let (owner, statistics) = match self.router.route(queue, partition, Access::Read) {
            Route::Local => (self.identity.name.clone(), or_default_if_unowned(queue.store.statistics(partition).await)?),
            _ => (queue.assigned_broker(partition).unwrap_or_default().to_string(), PartitionStatistics::default()),
        };
        let route = self.router.route(queue, partition, Access::Write);
        Ok(partition_status(partition, owner, route == Route::Local, route.offline_reason(), statistics))
    }

    /// The live brokers, and those that are down but still have partitions assigned.
    fn brokers(&self) -> Vec<TBrokerStatus> {
        let status = |name: &str, address: Option<&String>| TBrokerStatus {
            name: Some(name.to_owned()),
            address: Some(address.cloned().unwrap_or_default()),
            state: Some(if address.is_some() { "online" } else { "offline" }.to_owned()),
            session: None,
            partitions: None,
            balancer: None,
        };
        let BrokerIdentity { name: our_name, address } = &self.identity;
        let Some(cluster) = self.router.placement().cluster() else { return vec![status(our_name, Some(address))] };
        let live = cluster.members.brokers();
        let mut counts: BTreeMap<String, usize> = live.keys().map(|name| (name.clone(), 0)).collect();
        for assignment in self.registry.queues().iter().filter_map(|queue| queue.assignment()) {
            assignment.counts().into_iter().for_each(|(broker, count)| *counts.entry(broker).or_default() += count);
        }
        let describe = |(name, count): (&String, &usize)| TBrokerStatus {
            session: live.get(name).and_then(|info| info.session).map(hex),
            partitions: Some(to_i32(*count)),
            balancer: (name == our_name).then(|| cluster.balancer.is_elected()),
            ..status(name, live.get(name).map(|info| &info.address))
        };
        counts.iter().map(describe).collect()
    }
}

fn partition_status(
    partition: i16,
    owner: String,
    is_online: bool,
    reason: Option<String>,
    statistics: PartitionStatistics,
) -> TPartitionStatus {
    TPartitionStatus {
        partition: Some(partition),
        owner: Some(owner),
        state: Some(if is_online { "online" } else { "offline" }.to_owned()),
        first_i_d: statistics.first.map(|id| id.to_string()),
        last_i_d: statistics.last.map(|id| id.to_string()),
        messages: Some(to_i64(statistics.messages)),
        bytes: Some(to_i64(statistics.bytes)),
        reason,
    }
}
