//! Wires together the parts of a broker that need no socket.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::CoordinationError;
use hqueue_metadata::{MetadataStore, paths};
use hqueue_protocol::dial::DialOptions;
use hqueue_protocol::server::{BadServerOption, Server, ServerOptions};
use hqueue_storage::admin::StoreAdmin;
use hqueue_storage::expiry::GuardedClock;

use super::listeners::Listeners;
use super::secure_start::secure_server;
use crate::api::{AccessControl, Api, BrokerIdentity, Context, KnownOutboxes, Notifier};
use crate::catalog::QueueRegistry;
use crate::cluster::{ClockKeeper, Lease, retry_startup};
use crate::dead_letters::{DeadLetters, Retries};
use crate::gateway::ThriftGateway;
use crate::memory::{MemoryBudgets, Use};
use crate::options::WebhookProxy;
use crate::peer::{OtherOwners, Router};
use crate::placement::Placement;
use crate::reconcile::Reconciler;
use crate::subscription::{AttachedConsumers, BrokerParts, CallLog, CheckpointUpdater, Network, Reservations, Watchlists};
use crate::tasks::TaskScope;
use crate::webhook::ProxyClient;

/// How long shutdown waits for calls to subscribers that are in flight.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(8);
/// The part of that time for the reports of workers that are leaving. A partition applies them after a grace period of 3 s.
const REPORTS_TIMEOUT: Duration = Duration::from_secs(4);
/// Small against that, since it delays the stop.
const REPORTS_CHECK: Duration = Duration::from_millis(50);
/// The further part for which the ports may stay open. It covers the release of jobs and a round of checkpoints.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for other brokers to learn that this one has left. A balancer waits as long before it reassigns the partitions.
const LEAVE_TIME: Duration = Duration::from_millis(200);

/// What a broker's services are built on.
pub struct Foundation {
    pub identity: BrokerIdentity,
    pub access: Arc<AccessControl>,
    pub metadata: MetadataStore,
    pub store: Arc<dyn StoreAdmin>,
    pub placement: Placement,
    /// How subscribers are dialed.
    pub push: DialOptions,
    pub proxy: Option<WebhookProxy>,
    pub hold_delivery: bool,
    pub scope: TaskScope,
}

#[derive(Debug)]
pub struct Services {
    pub context: Arc<Context>,
    pub api: Arc<Api>,
    pub reconciler: Arc<Reconciler>,
    attached: Arc<AttachedConsumers>,
    notifier: Arc<Notifier>,
}

impl Services {
    /// Starts the background tasks. Queues are opened after this returns.
    pub async fn start(foundation: Foundation, memory: &MemoryBudgets) -> Result<Self, CoordinationError> {
        let Foundation { identity, access, metadata, store, placement, push, proxy, hold_delivery, ref scope } = foundation;
        store.use_budgets(memory.for_store());
        retry_startup(|| metadata.create_node(paths::QUEUES, &[])).await?;
        let registry = Arc::new(QueueRegistry::new(metadata.clone(), Arc::clone(&memory.footprint)));
        if let Some(clock) = store.clock() {
            if hold_delivery {
                clock.hold_expiry();
            }
            let local_to = matches!(placement, Placement::Pinned(_)).then_some(identity.name.as_str());
            ClockKeeper::start(Arc::clone(&clock), metadata.clone(), local_to, scope).await?;
            scope.spawn_until_stop(release_after_sleep(clock, Arc::clone(&registry)));
        }
        let router = Arc::new(Router::new(Arc::clone(&registry), placement.clone(), Lease::new(&**metadata.coordinator())));
        let checkpoints =
            Arc::new(CheckpointUpdater::new(Arc::clone(metadata.coordinator()), placement.cluster().is_some(), scope.clone()));
        let dead_letters = DeadLetters::new(Arc::clone(&registry), Arc::clone(&router), metadata.clone());
        Retries::start(dead_letters.clone(), memory.budget(Use::Redrives), scope);
        let proxy = proxy.map(|proxy| Arc::new(ProxyClient::new(proxy)));
        let allow = push.allow.clone().unwrap_or_default();
        let attached = Arc::<AttachedConsumers>::default();
        let calls = Arc::new(CallLog::new(memory.plan.max(Use::FailedAttempts)));
        let watchlists = Arc::<Watchlists>::default();
        let subscriptions = BrokerParts {
            footprint: Arc::clone(&memory.footprint),
            metadata: metadata.clone(),
            checkpoints: Arc::clone(&checkpoints),
            letters: Arc::new(dead_letters.clone()),
            owners: OtherOwners::in_cluster(&registry, &router),
            budget: Arc::clone(&memory.deliveries),
            task_rows: memory.budget(Use::TaskFigures),
            history: memory.budget(Use::JobHistory),
            calls,
            transports: Arc::new(Network { dial: push, proxy: proxy.clone(), attached: Arc::clone(&attached) }),
            attached: Arc::clone(&attached),
            reservations: Reservations::start(Arc::clone(metadata.coordinator()), scope),
            watchlists: Arc::clone(&watchlists),
            hold_delivery,
            scope: scope.clone(),
        };
        let transports = Arc::clone(&subscriptions.transports);
        scope.spawn_until_stop(memory.balance(Arc::clone(&store)));
        let releases = Arc::clone(&memory.releases);
        let reconciler = Reconciler::start(
            metadata.clone(),
            Arc::clone(&registry),
            Arc::clone(&store),
            placement,
            subscriptions,
            releases,
            scope.clone(),
        );
        let context = Arc::new(Context {
            identity,
            access,
            known_outboxes: KnownOutboxes::watch(metadata.clone()),
            metadata,
            registry,
            router,
            store,
            checkpoints,
            transports,
            hold_delivery,
            proxy,
            memory: memory.ledger.clone(),
            inspected: parking_lot::Mutex::default(),
            outboxes: Arc::default(),
            dead_letters,
            redrives: memory.budget(Use::Redrives),
            scope: scope.clone(),
        });
        let api = Arc::new(Api::new(&context, memory, allow, Arc::clone(&attached)));
        let notifier = Notifier::start(&api, &context, watchlists);
        Ok(Self { context, api, reconciler, attached, notifier })
    }

    /// Builds the server of the Thrift port.
    pub fn thrift_server(&self, memory: &MemoryBudgets, max_message_bytes: usize) -> Result<Server, BadServerOption> {
        let limits = ServerOptions { max_buffered_bytes: memory.plan.connection_buffers(), ..ServerOptions::default() };
        let gateway = ThriftGateway::new(Arc::clone(&self.api), max_message_bytes, &limits, memory);
        let server = Server::with_throttle(limits, Arc::new(gateway), Arc::clone(&memory.requests))?;
        Ok(secure_server(&self.context.access, server))
    }

    /// Leaves the cluster, closes the ports, drains the calls in flight, writes the checkpoints and closes the stores.
    pub async fn stop(&self, listeners: Listeners) {
        let Context { scope, router, checkpoints, store, metadata, .. } = &*self.context;
        let began = tokio::time::Instant::now();
        self.announce_stop();
        while self.has_unapplied_reports() && began.elapsed() < REPORTS_TIMEOUT {
            // A call that began now would have too little of the shutdown's time.
            for subscription in self.context.registry.queues().iter().flat_map(|queue| queue.subscriptions()) {
                subscription.gate().close();
            }
            tokio::time::sleep(REPORTS_CHECK).await;
        }
        // The handovers do whatever is left.
        let _ = tokio::time::timeout(PREPARE_TIMEOUT, self.reconciler.prepare_stop()).await;
        // A put that is forwarded while the port closes may or may not be stored, so nobody could repeat it at the next owner.
        let lingers = matches!(router.placement(), Placement::Shared(cluster) if cluster.members.has_successor());
        if !lingers {
            scope.stop.cancel();
        }
        if let Some(cluster) = router.placement().cluster() {
            cluster.members.leave().await;
            cluster.balancer.leave().await;
        }
        if lingers {
            tokio::time::sleep(LEAVE_TIME).await;
            scope.stop.cancel();
        }
        let time_left = DRAIN_TIMEOUT.saturating_sub(began.elapsed());
        listeners.close.cancel();
        let abort = scope.abort.clone();
        let deadline = tokio::spawn(async move {
            tokio::time::sleep(time_left).await;
            abort.cancel();
        });
        self.reconciler.shut_down(time_left).await;
        scope.tasks.close();
        scope.tasks.wait().await;
        deadline.abort();
        listeners.ended().await;
        checkpoints.flush().await;
        self.notifier.finish().await;
        store.close().await;
        metadata.coordinator().close().await;
    }

    /// Lets brokers that stop together find out that none of them is going to hear from the workers again.
    fn announce_stop(&self) {
        let Placement::Shared(cluster) = self.context.router.placement() else { return self.attached.begin_last_stop() };
        let members = Arc::clone(&cluster.members);
        let attached = Arc::clone(&self.attached);
        let stop = self.context.scope.stop.clone();
        members.begin_stop();
        if !members.has_successor() {
            return attached.begin_last_stop();
        }
        self.context.scope.spawn(async move {
            let mut changes = members.watch();
            while members.has_successor() {
                let Some(Ok(())) = stop.run_until_cancelled(changes.changed()).await else { return };
            }
            attached.begin_last_stop();
        });
    }

    /// Whether stopping now would lose the reports of a worker that is not going to repeat them.
    fn has_unapplied_reports(&self) -> bool {
        self.attached.outgoing().iter().any(|(name, link)| {
            let Some(queue) = self.context.registry.get(name.queue.as_bytes()) else { return false };
            queue.subscription(&name.subscriber).is_ok_and(|subscription| subscription.needs_reports_of(link))
        })
    }
}

/// Timers stop while the machine sleeps, so they do not fire for the delayed puts that came due meanwhile.
async fn release_after_sleep(clock: Arc<GuardedClock>, registry: Arc<QueueRegistry>) {
    loop {
        clock.woke().await;
        for queue in registry.queues() {
            queue.delayed.wake_all();
        }
    }
}
