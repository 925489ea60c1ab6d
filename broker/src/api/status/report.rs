//! Status reports. Each broker reports on its own partitions, and the one that was asked merges the reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::{TClusterStatus, TPartitionStatus, TProblem, TQueueStatus, TQueueSummary, TSubscriptionStatus};
use hqueue_protocol::rpc;
use hqueue_storage::store::PartitionStatistics;
use tokio::time::{Instant, sleep};

use super::digests::{self, examine};
use super::members::members;
use super::merge::{is_online, merge_statuses, merge_summaries, union};
use super::outline::{self, Choice};
use super::probe::StoreProbe;
use super::problems;
use super::subscription_status::{in_detail, is_lag_pending, omits_partitions, or_default_if_unowned};
use super::summary::{self, Freshness};
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::catalog::letter_format::dead_letter_queue;
use crate::catalog::{Queue, Unavailable};
use crate::peer::calls::{Outline, Overview, PartialStatus, ReadOutlines, ReadTrends, Shown};
use crate::peer::{Access, JsonArgs, Route, ask_all};
use crate::problem::status::{finish_cluster, finish_queue, shorten_cluster};
use crate::problem::{Kind, derived};
use crate::refusal::Refusal;
use crate::subscription::Trend;
use crate::wire::{to_i32, to_i64};

const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the status of one subscriber waits for partitions that are opening. It covers a handover, and is far below a call's timeout.
const OPENING_TIMEOUT: Duration = Duration::from_secs(2);
/// Other brokers do not signal that a partition has opened, so they are asked again, at most ten times.
const OPENING_INTERVAL: Duration = Duration::from_millis(200);

/// The subscribers that the status of a queue lists.
#[derive(Clone, Copy)]
enum Listed<'a> {
    All,
    One(&'a str),
    /// The status still has the worst problems of the others.
    Chosen(&'a BTreeSet<String>),
}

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
        let mut status = self.merge(&args.queue_name, local?, reports);
        finish_queue(&mut status);
        Ok(status)
    }

    /// The status of a queue with only one of its subscribers. The SDKs read the lag from it, so it waits briefly for a whole one.
    pub async fn subscriber(&self, context: RequestContext, args: rpc::SubscriberStatusArgs) -> Result<TQueueStatus, Refusal> {
        let deadline = Instant::now() + OPENING_TIMEOUT;
        loop {
            let status = self.subscriber_now(context, args.clone()).await?;
            if !self.is_opening(&args.queue_name, &status) || Instant::now() >= deadline {
                return Ok(status);
            }
            sleep(OPENING_INTERVAL).await;
        }
    }

    /// Whether a lag is partial although every partition has an owner or is about to get one.
    fn is_opening(&self, name: &[u8], status: &TQueueStatus) -> bool {
        let Some(queue) = self.broker.registry.get(name) else { return false };
        let is_down = |partition| matches!(self.broker.router.route(&queue, partition, Access::Write), Route::Offline(_));
        status.subscriptions.iter().flatten().any(is_lag_pending) && !(0..queue.partitions()).any(is_down)
    }

    async fn subscriber_now(&self, context: RequestContext, args: rpc::SubscriberStatusArgs) -> Result<TQueueStatus, Refusal> {
        let (local, reports) =
            tokio::join!(self.subscriber_local(context, args.clone()), self.ask_peers::<rpc::SubscriberStatus>(&args));
        let mut status = self.merge(&args.queue_name, local?, reports);
        status.subscriptions.get_or_insert_default().retain(|found| found.name.as_ref() == Some(&args.subscriber));
        finish_queue(&mut status);
        Ok(status)
    }

    pub async fn subscriber_local(&self, _: RequestContext, args: rpc::SubscriberStatusArgs) -> Result<TQueueStatus, Refusal> {
        // Fails for a queue that is not open, whose subscribers are unknown.
        self.broker.registry.find(&args.queue_name).await?;
        self.report(rpc::QueueStatusArgs { queue_name: args.queue_name }, Listed::One(&String::from_utf8_lossy(&args.subscriber)))
            .await
    }

    /// Chooses up to `limit` subscribers for [`Self::partial`]. Returns `None` if the caller has to choose from the whole status.
    pub async fn choose(
        &self,
        context: RequestContext,
        name: &str,
        limit: usize,
        matches: impl Fn(&str, &str) -> bool,
    ) -> Option<Choice> {
        let queue = self.broker.registry.get(name.as_bytes())?;
        if limit >= queue.subscription_count() || !digests::is_large(&queue) {
            return None;
        }
        let question = ReadOutlines { queue: name.to_owned() };
        let (local, (mut reports, failures)) =
            tokio::join!(self.outlines_local(context, question.clone()), ask_all(&self.broker.router, question));
        reports.push(local.ok()?);
        failures.is_empty().then(|| outline::choose(&queue, reports, limit, matches))
    }

    pub async fn outlines_local(&self, _: RequestContext, question: ReadOutlines) -> Result<Vec<(String, Outline)>, Refusal> {
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        Ok(outline::of_queue(&queue, &StoreProbe::new(&*self.broker.store)).await)
    }

    pub async fn trends_local(&self, _: RequestContext, _: ReadTrends) -> Result<Vec<((String, String), Trend)>, Refusal> {
        Ok(problems::trends::local(&self.broker).await)
    }

    /// The status of a queue that lists only these subscribers.
    pub async fn partial(
        &self,
        context: RequestContext,
        args: rpc::QueueStatusArgs,
        subscribers: BTreeSet<String>,
    ) -> Result<TQueueStatus, Refusal> {
        let shown = Shown { queue: String::from_utf8_lossy(&args.queue_name).into_owned(), subscribers };
        let question = JsonArgs(shown.clone());
        let (local, reports) =
            tokio::join!(self.partial_local(context, JsonArgs(shown)), self.ask_peers::<PartialStatus>(&question));
        let mut status = self.merge(&args.queue_name, local?, reports);
        finish_queue(&mut status);
        Ok(status)
    }

    pub async fn partial_local(&self, _: RequestContext, JsonArgs(shown): JsonArgs<Shown>) -> Result<TQueueStatus, Refusal> {
        self.report(rpc::QueueStatusArgs { queue_name: shown.queue.into() }, Listed::Chosen(&shown.subscribers)).await
    }

    fn merge(
        &self,
        name: &[u8],
        mut status: TQueueStatus,
        reports: Vec<(String, Result<TQueueStatus, Refusal>)>,
    ) -> TQueueStatus {
        let mut found = Vec::new();
        for (broker, report) in reports {
            match report {
                Ok(report) => merge_statuses(&mut status, &broker, report),
                Err(refusal) => found.push(Kind::Incomplete.problem(format!("no status from {broker}: {refusal}"))),
            }
        }
        let mut owners = BTreeSet::new();
        let mut offline = BTreeSet::new();
        for partition in status.partitions.iter_mut().flatten().filter(|partition| !is_online(partition)) {
            let owner = partition.owner.clone().unwrap_or_default();
            partition.reason.get_or_insert_with(|| format!("its broker {owner} does not report it"));
            owners.insert(owner);
            offline.extend(partition.partition);
        }
        let queue = self.broker.registry.get(name);
        for subscription in status.subscriptions.iter_mut().flatten() {
            let reads_offline = match subscription.partitions.as_deref() {
                None | Some([]) => !offline.is_empty(),
                Some(bound) => bound.iter().any(|partition| offline.contains(partition)),
            };
            if reads_offline || queue.as_ref().is_some_and(|queue| omits_partitions(queue, subscription)) {
                subscription.lag_exact = Some(false);
                subscription.lag_partial = Some(true);
            }
        }
        found.extend(owners.iter().filter_map(|owner| problems::broker::of_pinned(&self.broker, owner)));
        status.problems.get_or_insert_default().extend(found);
        status
    }

    pub async fn queue_local(&self, _: RequestContext, args: rpc::QueueStatusArgs) -> Result<TQueueStatus, Refusal> {
        self.report(args, Listed::All).await
    }

    /// Reports on this broker's partitions.
    async fn report(&self, args: rpc::QueueStatusArgs, listed: Listed<'_>) -> Result<TQueueStatus, Refusal> {
        let mut partitions = Vec::new();
        let mut subscriptions = Vec::new();
        let probe = StoreProbe::new(&*self.broker.store);
        let mut found = problems::broker::of_unserved_data(&self.broker, Some(&args.queue_name)).await;
        found.extend(self.broker.outboxes.queue_problems(&args.queue_name));
        let mut delayed = None;
        let mut omitted_problems = None;
        let state = match self.broker.registry.find(&args.queue_name).await {
            Ok(queue) => {
                if !queue.delayed.wait_until_loaded().await {
                    let name = queue.name.as_str();
                    let text = format!("{} is still loading the delayed messages of queue {name}", self.broker.identity.name);
                    found.push(Kind::Incomplete.of_queue(name, text));
                }
                delayed = Some(queue.delayed.summary());
                summary::recount_letters(&self.broker.registry, &queue).await;
                partitions = probe.each((0..queue.partitions()).collect(), |p| self.partition(&queue, p, &probe)).await;
                let rows = match listed {
                    Listed::All => queue.subscriptions(),
                    Listed::One(name) => Vec::from_iter(queue.subscription(name)),
                    Listed::Chosen(names) => names.iter().filter_map(|name| queue.subscription(name).ok()).collect(),
                };
                for subscription in &rows {
                    let (status, _) = examine(&queue, subscription, rows.len(), &probe).await;
                    subscriptions.push(in_detail(subscription, status));
                }
                let subscriber = if let Listed::One(name) = listed { Some(name) } else { None };
                let letters = problems::queue::of_letters(&self.broker, &queue, subscriber);
                if let Listed::Chosen(names) = listed {
                    let all = digests::of_all(&queue, &probe).await;
                    found.extend(digests::unlisted_problems(&queue, &all, names, &probe).await);
                    omitted_problems = Some(to_i64(digests::omitted_problems(&all, letters.len())));
                }
                found.extend(self.read_problems(&queue, &probe).await);
                found.extend(problems::queue::known(&self.broker, &queue));
                found.extend(letters);
                if subscriber.is_none() {
                    found.extend(problems::customers::problems(&self.broker, std::slice::from_ref(&queue)));
                }
                found.extend(self.uncounted_letters(&queue));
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
                found.push(problems::queue::of_unavailable(&self.broker, queue));
                record.state
            }
        };
        found.extend(problems::broker::of_all_queues(&self.broker));
        found.extend(probe.problem(&self.broker.identity.name));
        Ok(TQueueStatus {
            dead_letters: Some(summary::dead_letters(&self.broker.registry, &args.queue_name)),
            oldest_dead_letters: Some(summary::oldest_dead_letters(&self.broker.registry, &args.queue_name)),
            name: Some(args.queue_name),
            state: Some(state.name().to_owned()),
            partitions: Some(partitions),
            subscriptions: Some(subscriptions),
            warnings: Some(derived::shared_warnings(&found)),
            problems: Some(found),
            omitted_problems,
            delayed_messages: delayed.as_ref().map(|delayed| to_i64(delayed.messages)),
            schedules: delayed.as_ref().map(|delayed| to_i64(delayed.schedules)),
            delayed_bytes: delayed.map(|delayed| to_i64(delayed.bytes)),
        })
    }

    pub async fn cluster(&self, context: RequestContext, args: rpc::ClusterStatusArgs) -> Result<TClusterStatus, Refusal> {
        let (local, reports) =
            tokio::join!(self.cluster_local(context, args.clone()), self.ask_peers::<rpc::ClusterStatus>(&args));
        Ok(self.merge_cluster(local?, reports))
    }

    /// Like [`Self::cluster`], but large queues are summarized from digests.
    pub async fn overview(&self, context: RequestContext, args: rpc::ClusterStatusArgs) -> Result<TClusterStatus, Refusal> {
        if !self.broker.registry.queues().iter().any(|queue| digests::is_large(queue)) {
            return self.cluster(context, args).await;
        }
        let (local, reports) = tokio::join!(self.overview_local(context, args.clone()), self.ask_peers::<Overview>(&args));
        Ok(self.merge_cluster(local?, reports))
    }

    fn merge_cluster(
        &self,
        mut status: TClusterStatus,
        reports: Vec<(String, Result<TClusterStatus, Refusal>)>,
    ) -> TClusterStatus {
        let down =
            status.brokers.iter().flatten().filter_map(|broker| problems::broker::of_pinned(&self.broker, broker.name.as_ref()?));
        status.problems.get_or_insert_default().extend(down);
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
            status.problems.get_or_insert_default().extend(report.problems.unwrap_or_default());
            status.outbox = union(status.outbox, report.outbox);
            // Only a broker itself knows whether it is the balancer.
            if let Some(known) = status.brokers.iter_mut().flatten().find(|known| known.name.as_ref() == Some(&broker)) {
                known.balancer = report.brokers.iter().flatten().find(|b| b.name == known.name).and_then(|b| b.balancer);
            }
        }
        finish_cluster(&mut status);
        status
    }

    pub async fn cluster_local(&self, _: RequestContext, _: rpc::ClusterStatusArgs) -> Result<TClusterStatus, Refusal> {
        Ok(self.summarize(Freshness::Current).await)
    }

    pub async fn overview_local(&self, _: RequestContext, _: rpc::ClusterStatusArgs) -> Result<TClusterStatus, Refusal> {
        Ok(self.summarize(Freshness::Recent).await)
    }

    async fn summarize(&self, freshness: Freshness) -> TClusterStatus {
        let mut queues = BTreeMap::new();
        let mut found = Vec::new();
        let probe = StoreProbe::new(&*self.broker.store);
        for queue in self.broker.registry.unavailable() {
            queues.insert(queue.name.clone(), summary::unavailable(&queue));
        }
        let summarize = |queue: Arc<Queue>| {
            let probe = &probe;
            async move {
                let (summary, mut problems) =
                    summary::open(&self.broker.registry, &queue, self.unrouted(&queue), freshness, probe).await;
                problems.extend(self.read_problems(&queue, probe).await);
                (queue, summary, problems)
            }
        };
        for (queue, summary, problems) in probe.each(self.broker.registry.queues(), summarize).await {
            queues.insert(queue.name.to_string(), summary);
            found.extend(problems);
        }
        problems::broker::inspect(&self.broker).await;
        found.extend(problems::reported(&self.broker));
        found.extend(probe.problem(&self.broker.identity.name));
        let mut status = TClusterStatus {
            outbox: Some(self.broker.outboxes.backlogs()),
            brokers: Some(members(&self.broker)),
            queues: Some(queues.into_values().collect()),
            trouble: problems::broker::lost_session(&self.broker),
            warnings: None,
            queue_warnings: None,
            partial: None,
            problems: Some(found),
        };
        shorten_cluster(&mut status);
        status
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
            |address: &str| self.broker.router.placement().cluster().is_some_and(|cluster| !cluster.peers.trust.doubts(address));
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

    /// Only the owner of the dead-letter queue counts the letters. Without one, a missing count must not be read as zero.
    fn uncounted_letters(&self, queue: &Queue) -> Option<TProblem> {
        let name = dead_letter_queue(queue.name.as_str());
        let Some(letters) = self.broker.registry.get(name.as_bytes()) else {
            let closed = self.broker.registry.unavailable().into_iter().find(|other| other.name == name)?;
            return Some(problems::queue::of_unavailable(&self.broker, &closed));
        };
        let text = format!("dead letters are not counted, because queue {name} is offline");
        (self.unrouted(&letters) > 0).then(|| Kind::Incomplete.of_queue(queue.name.as_str(), text))
    }

    async fn read_problems(&self, queue: &Queue, probe: &StoreProbe) -> Vec<TProblem> {
        probe.read(async { Ok(problems::queue::read(&self.broker, queue).await) }).await.unwrap_or_default()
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
        if failed > 0 {
            ours.lag_partial = Some(true);
        }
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
