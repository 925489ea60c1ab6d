//! Status reports. Each broker reports on its own partitions, and the one that was asked merges the reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::{
    TBrokerStatus, TClusterStatus, TPartitionStatus, TQueueStatus, TQueueSummary, TSubscriptionStatus,
};
use hqueue_protocol::rpc;
use hqueue_storage::store::PartitionStatistics;

use super::diagnostics::{StoreProbe, queue_warnings, unserved_data, vanished_queues};
use super::merge::{is_online, merge_statuses, merge_summaries, union};
use super::subscription_status::{in_detail, lag_among, omits_partitions, or_default_if_unowned};
use super::warnings::{EVERY_QUEUE, Warnings};
use super::{holdups, summary};
use crate::api::RequestContext;
use crate::api::context::{BrokerIdentity, Context};
use crate::catalog::letter_format::dead_letter_queue;
use crate::catalog::{Queue, Unavailable};
use crate::cluster::{Feature, hex};
use crate::peer::{Access, Route};
use crate::placement::Placement;
use crate::refusal::Refusal;
use crate::wire::{to_i32, to_i64};

const PEER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Status {
    broker: Arc<Context>,
}

impl Status {
    pub const fn new(broker: Arc<Context>) -> Self {
        Self { broker }
    }

    pub fn broker_name(&self) -> &str {
        &self.broker.identity.name
    }

    pub async fn subscribers(
        &self,
        context: RequestContext,
        args: rpc::ListSubscribersArgs,
    ) -> Result<Vec<TSubscriptionStatus>, Refusal> {
        // Fails for a queue that is not open, whose subscribers are unknown.
        self.broker.registry.find(&args.queue_name).await?;
        Ok(self.queue(context, rpc::QueueStatusArgs { queue_name: args.queue_name }).await?.subscriptions.unwrap_or_default())
    }

    pub async fn queue(&self, context: RequestContext, args: rpc::QueueStatusArgs) -> Result<TQueueStatus, Refusal> {
        let (local, reports) = tokio::join!(self.queue_local(context, args.clone()), self.ask_peers::<rpc::QueueStatus>(&args));
        Ok(self.merge(&args.queue_name, local?, reports))
    }

    /// The status of a queue with only one of its subscribers.
    pub async fn subscriber(&self, context: RequestContext, args: rpc::SubscriberStatusArgs) -> Result<TQueueStatus, Refusal> {
        let remote = async {
            match self.broker.router.placement().require_of_running(Feature::SUBSCRIBER_STATUS) {
                Ok(()) => self.ask_peers::<rpc::SubscriberStatus>(&args).await,
                Err(_) => self.ask_peers::<rpc::QueueStatus>(&rpc::QueueStatusArgs { queue_name: args.queue_name.clone() }).await,
            }
        };
        let (local, reports) = tokio::join!(self.subscriber_local(context, args.clone()), remote);
        let mut status = self.merge(&args.queue_name, local?, reports);
        status.subscriptions.get_or_insert_default().retain(|found| found.name.as_ref() == Some(&args.subscriber));
        Ok(status)
    }

    pub async fn subscriber_local(&self, _: RequestContext, args: rpc::SubscriberStatusArgs) -> Result<TQueueStatus, Refusal> {
        // Fails for a queue that is not open, whose subscribers are unknown.
        self.broker.registry.find(&args.queue_name).await?;
        self.report(rpc::QueueStatusArgs { queue_name: args.queue_name }, Some(&String::from_utf8_lossy(&args.subscriber))).await
    }

    fn merge(
        &self,
        name: &[u8],
        mut status: TQueueStatus,
        reports: Vec<(String, Result<TQueueStatus, Refusal>)>,
    ) -> TQueueStatus {
        let mut warnings = Vec::new();
        for (broker, report) in reports {
            match report {
                Ok(report) => merge_statuses(&mut status, &broker, report),
                Err(refusal) => warnings.push(format!("no status from {broker}: {refusal}")),
            }
        }
        let mut owners = BTreeSet::new();
        for partition in status.partitions.iter_mut().flatten().filter(|partition| !is_online(partition)) {
            let owner = partition.owner.clone().unwrap_or_default();
            partition.reason.get_or_insert_with(|| format!("its broker {owner} does not report it"));
            owners.insert(owner);
        }
        let queue = self.broker.registry.get(name);
        for subscription in status.subscriptions.iter_mut().flatten() {
            if !owners.is_empty() || queue.as_ref().is_some_and(|queue| omits_partitions(queue, subscription)) {
                subscription.lag_exact = Some(false);
            }
        }
        warnings.extend(owners.iter().filter_map(|owner| self.down_warning(owner)));
        warnings.extend(self.session_warning());
        status.warnings = union(status.warnings, Some(warnings));
        status
    }

    pub async fn queue_local(&self, _: RequestContext, args: rpc::QueueStatusArgs) -> Result<TQueueStatus, Refusal> {
        self.report(args, None).await
    }

    /// Reports on this broker's partitions, and on one subscriber or all.
    async fn report(&self, args: rpc::QueueStatusArgs, subscriber: Option<&str>) -> Result<TQueueStatus, Refusal> {
        let (mut partitions, mut subscriptions, probe) = (Vec::new(), Vec::new(), StoreProbe::new(&*self.broker.store));
        let mut warnings =
            unserved_data(&*self.broker.store, &self.broker.registry, &self.broker.identity.name, Some(&args.queue_name)).await;
        warnings.extend(self.broker.outboxes.queue_warnings(&args.queue_name));
        warnings.extend(self.broker.outboxes.relay_warnings(&self.broker.identity.name));
        let mut delayed = None;
        let state = match self.broker.registry.find(&args.queue_name).await {
            Ok(queue) => {
                if !queue.delayed.wait_until_loaded().await {
                    warnings.push(format!(
                        "{} is still loading the delayed messages of queue {}",
                        self.broker.identity.name, queue.name
                    ));
                }
                delayed = Some(queue.delayed.summary());
                partitions = probe.each((0..queue.partitions()).collect(), |p| self.partition(&queue, p, &probe)).await;
                let listed = subscriber.map_or_else(|| queue.subscriptions(), |name| Vec::from_iter(queue.subscription(name)));
                for subscription in &listed {
                    let lag = probe.read(lag_among(&queue, subscription, listed.len())).await.unwrap_or_default();
                    subscriptions.push(in_detail(subscription, &lag));
                }
                warnings.extend(queue_warnings(&self.broker, &queue).await);
                warnings.extend(self.dead_letter_warning(&queue));
                queue.record().0.state
            }
            Err(refusal) => {
                let queue = self.broker.registry.unavailable().into_iter().find(|queue| queue.name.as_bytes() == args.queue_name);
                let Some(queue @ Unavailable { record: Some(record), .. }) = &queue else { return Err(refusal) };
                let offline = |p| {
                    partition_status(
                        p,
                        String::new(),
                        false,
                        Some("the queue is not open".to_owned()),
                        PartitionStatistics::default(),
                    )
                };
                partitions.extend((0..record.partitions).map(offline));
                warnings.push(self.warning(queue));
                record.state
            }
        };
        warnings.extend(self.outage_warning());
        warnings.extend(holdups::warnings(holdups::of_broker(&self.broker)));
        warnings.extend(self.broker.router.conflict());
        warnings.extend(probe.warning(&self.broker.identity.name));
        Ok(TQueueStatus {
            dead_letters: Some(summary::dead_letters(&self.broker.registry, &args.queue_name)),
            oldest_dead_letters: Some(summary::oldest_dead_letters(&self.broker.registry, &args.queue_name)),
            name: Some(args.queue_name),
            state: Some(state.name().to_owned()),
            partitions: Some(partitions),
            subscriptions: Some(subscriptions),
            warnings: Some(warnings),
            problems: None,
            omitted_problems: None,
            delayed_messages: delayed.as_ref().map(|delayed| to_i64(delayed.messages)),
            schedules: delayed.as_ref().map(|delayed| to_i64(delayed.schedules)),
            delayed_bytes: delayed.map(|delayed| to_i64(delayed.bytes)),
        })
    }

    pub async fn cluster(&self, context: RequestContext, args: rpc::ClusterStatusArgs) -> Result<TClusterStatus, Refusal> {
        let (local, reports) =
            tokio::join!(self.cluster_local(context, args.clone()), self.ask_peers::<rpc::ClusterStatus>(&args));
        let mut status = local?;
        let down = status.brokers.iter().flatten().filter_map(|broker| self.down_warning(broker.name.as_ref()?));
        status.warnings.get_or_insert_default().extend(down);
        for (broker, report) in reports {
            let theirs: BTreeMap<_, _> = report.iter().flat_map(|r| r.queues.iter().flatten()).map(|q| (&q.name, q)).collect();
            let known = report.iter().flat_map(|r| r.brokers.iter().flatten());
            let live: Vec<&str> =
                known.filter(|b| b.state.as_deref() == Some("online")).filter_map(|b| b.name.as_deref()).collect();
            for summary in status.queues.iter_mut().flatten() {
                self.merge_summary(summary, &broker, theirs.get(&summary.name).copied(), &live);
            }
            let Ok(report) = report.map_err(|refusal| status.trouble = status.trouble.take().or(Some(refusal.message))) else {
                continue;
            };
            status.warnings = union(status.warnings, report.warnings);
            for (queue, warnings) in report.queue_warnings.unwrap_or_default() {
                status.queue_warnings.get_or_insert_default().entry(queue).or_default().extend(warnings);
            }
            status.outbox = union(status.outbox, report.outbox);
            // Only a broker itself knows whether it is the balancer.
            if let Some(known) = status.brokers.iter_mut().flatten().find(|known| known.name.as_ref() == Some(&broker)) {
                known.balancer = report.brokers.iter().flatten().find(|b| b.name == known.name).and_then(|b| b.balancer);
            }
        }
        Ok(status)
    }

    pub async fn cluster_local(&self, _: RequestContext, _: rpc::ClusterStatusArgs) -> Result<TClusterStatus, Refusal> {
        let (mut queues, probe) = (BTreeMap::new(), StoreProbe::new(&*self.broker.store));
        let name = &self.broker.identity.name;
        let mut warnings = Warnings::default();
        warnings.of_cluster(unserved_data(&*self.broker.store, &self.broker.registry, name, None).await);
        warnings.of_cluster(self.broker.access.warnings().iter().map(|warning| format!("{name}: {warning}")));
        warnings.of_cluster(self.broker.registry.footprint.warning().map(|warning| format!("{name}: {warning}")));
        warnings.of_queue(EVERY_QUEUE, holdups::warnings(holdups::of_broker(&self.broker)));
        for (queue, warning) in vanished_queues(&self.broker.registry) {
            warnings.of_queue(&queue, [warning]);
        }
        for queue in self.broker.registry.unavailable() {
            queues.insert(queue.name.clone(), summary::unavailable(&queue));
            warnings.of_queue(&queue.name, [self.warning(&queue)]);
        }
        let summarize = |queue: Arc<Queue>| {
            let probe = &probe;
            async move { (summary::open(&self.broker.registry, &queue, self.unrouted(&queue), probe).await, queue) }
        };
        for (summary, queue) in probe.each(self.broker.registry.queues(), summarize).await {
            queues.insert(queue.name.to_string(), summary);
            warnings.of_queue(queue.name.as_str(), queue_warnings(&self.broker, &queue).await);
        }
        match self.outage_warning() {
            Some(outage) => warnings.of_queue(EVERY_QUEUE, [outage]),
            None => warnings.of_cluster(self.broker.store.inspect().await),
        }
        warnings.of_queue(EVERY_QUEUE, self.broker.router.conflict());
        warnings.of_cluster(probe.warning(name));
        warnings.of_queue(EVERY_QUEUE, self.broker.outboxes.relay_warnings(name));
        warnings.of_cluster(self.broker.outboxes.row_warnings());
        // The warnings above cover these.
        let backlogs = self.broker.outboxes.backlogs();
        for queue in backlogs.iter().filter_map(|backlog| backlog.queue.as_ref()) {
            warnings.by_queue.entry(queue.clone()).or_default().extend(self.broker.outboxes.queue_warnings(queue.as_bytes()));
        }
        Ok(TClusterStatus {
            outbox: Some(backlogs),
            brokers: Some(self.brokers()),
            queues: Some(queues.into_values().collect()),
            trouble: self.session_warning(),
            warnings: Some(warnings.all),
            queue_warnings: Some(warnings.by_queue),
            partial: None,
            problems: None,
        })
    }

    /// The address of the broker that serves each partition. It is empty for an offline partition.
    pub async fn locations(&self, _: RequestContext, args: rpc::GetQueueLocationsArgs) -> Result<Vec<Vec<u8>>, Refusal> {
        self.broker.router.require_session()?;
        // `create` polls this to show its progress.
        let queue = match self.broker.registry.get_opening(&args.queue_name) {
            Some(queue) => queue,
            None => self.broker.registry.find(&args.queue_name).await?,
        };
        let may_name =
            |address: &str| self.broker.router.placement().cluster().is_some_and(|cluster| cluster.peers.trust.may_name(address));
        let location = |p| match self.broker.router.route(&queue, p, Access::Write) {
            Route::Local => self.broker.identity.address.clone().into_bytes(),
            Route::Remote(address) if may_name(&address) => address.into_bytes(),
            Route::Remote(_) | Route::Pending(_) | Route::Offline(_) => Vec::new(),
        };
        Ok((0..queue.partitions()).map(location).collect())
    }

    pub fn ping(&self, _: RequestContext, _: rpc::PingArgs) -> impl Future<Output = Result<(), Refusal>> + use<> {
        std::future::ready(self.broker.router.require_session())
    }

    /// The host that stores each partition's messages.
    pub async fn data_locations(
        &self,
        context: RequestContext,
        args: rpc::GetDataLocationsArgs,
    ) -> Result<Vec<Vec<u8>>, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        match self.broker.store.data_hosts(queue.name.as_str(), queue.partitions()).await? {
            Some(hosts) => Ok(hosts.into_iter().map(String::into_bytes).collect()),
            None => self.locations(context, rpc::GetQueueLocationsArgs { queue_name: args.queue_name }).await,
        }
    }

    fn warning(&self, queue: &Unavailable) -> String {
        holdups::of_unavailable(&self.broker, queue).text
    }

    /// Only the owner of the dead-letter queue counts the letters. Without one, a missing count must not be read as zero.
    fn dead_letter_warning(&self, queue: &Queue) -> Option<String> {
        let name = dead_letter_queue(queue.name.as_str());
        let Some(letters) = self.broker.registry.get(name.as_bytes()) else {
            return self.broker.registry.unavailable().iter().find(|other| other.name == name).map(|other| self.warning(other));
        };
        (self.unrouted(&letters) > 0).then(|| format!("dead letters are not counted, because queue {name} is offline"))
    }

    fn session_warning(&self) -> Option<String> {
        let consequence = "it accepts no puts, and its view of other brokers may be stale";
        (!self.broker.router.has_session()).then(|| format!("{}: {consequence}", self.broker.router.lease().cut_off()))
    }

    fn outage_warning(&self) -> Option<String> {
        self.broker.store.outage().map(|reason| format!("{} cannot reach the message store: {reason}", self.broker.identity.name))
    }

    fn down_warning(&self, broker: &str) -> Option<String> {
        let Placement::Pinned(cluster) = self.broker.router.placement() else { return None };
        (self.broker.router.has_session() && !broker.is_empty() && !cluster.members.brokers().contains_key(broker)).then(|| {
            format!("{broker} is down: start it again or, if its data is permanently lost, run: hqueue decommission {broker}")
        })
    }

    async fn ask_peers<M: rpc::Method>(&self, args: &M::Args) -> Vec<(String, Result<M::Success, Refusal>)> {
        // A peer may first have to wait for its own call to a remote store to time out.
        self.broker
            .router
            .broadcast::<M>(args, if self.broker.store.capabilities().may_hang { 2 * PEER_TIMEOUT } else { PEER_TIMEOUT })
            .await
    }

    /// The number of partitions that have no broker.
    fn unrouted(&self, queue: &Queue) -> i32 {
        to_i32((0..queue.partitions()).filter_map(|p| self.broker.router.route(queue, p, Access::Write).offline_reason()).count())
    }

    /// Adds a peer's figures. Without a report, all of its partitions count as offline. `live` are the brokers that it sees.
    fn merge_summary(&self, ours: &mut TQueueSummary, broker: &str, theirs: Option<&TQueueSummary>, live: &[&str]) {
        if let Some(theirs) = theirs {
            merge_summaries(ours, theirs);
        }
        let Some(queue) = ours.name.as_ref().and_then(|name| self.broker.registry.get(name)) else { return };
        let assignment = queue.assignment().unwrap_or_default();
        let assigned = to_i32(assignment.partitions_of(broker).count());
        // Besides its own offline partitions, the peer has counted those without a live broker.
        let others: usize = live.iter().filter(|name| **name != broker).map(|name| assignment.partitions_of(name).count()).sum();
        let orphaned = (i32::from(queue.partitions()) - assigned - to_i32(others)).max(0);
        let failed = theirs.and_then(|theirs| theirs.offline).map_or(assigned, |n| n.saturating_sub(orphaned).clamp(0, assigned));
        ours.offline = ours.offline.map(|offline| offline + failed).min(ours.partitions);
    }

    async fn partition(&self, queue: &Queue, partition: i16, probe: &StoreProbe) -> TPartitionStatus {
        let statistics = async { Ok(or_default_if_unowned(queue.store.statistics(partition).await)?) };
        let (owner, statistics) = match self.broker.router.route(queue, partition, Access::Read) {
            Route::Local => (self.broker.identity.name.clone(), probe.read(statistics).await.unwrap_or_default()),
            _ => (queue.assigned_broker(partition).unwrap_or_default().to_string(), PartitionStatistics::default()),
        };
        let route = self.broker.router.route(queue, partition, Access::Write);
        let is_online = route == Route::Local;
        // A partition that cannot be written is still read and delivered.
        let rejection = queue.store.write_failure().filter(|_| is_online).map(|failure| format!("rejects puts: {failure}"));
        partition_status(partition, owner, is_online, rejection.or_else(|| route.offline_cause()), statistics)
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
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
        };
        let BrokerIdentity { name: our_name, address, .. } = &self.broker.identity;
        let Some(cluster) = self.broker.router.placement().cluster() else { return vec![status(our_name, Some(address))] };
        let live = cluster.members.brokers();
        let mut counts: BTreeMap<String, usize> = live.keys().map(|name| (name.clone(), 0)).collect();
        for assignment in self.broker.registry.queues().iter().filter_map(|queue| queue.assignment()) {
            assignment.counts().into_iter().for_each(|(broker, count)| *counts.entry(broker).or_default() += count);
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
