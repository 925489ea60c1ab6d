//! Three brokers, and the commands that a scenario gives them.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use hqueue_coordination::SharedCoordinator;
use hqueue_metadata::{MemberRecord, MetadataStore};
use hqueue_protocol::client::{ClientOptions, RpcClient};
use hqueue_protocol::generated::{TFetch, TMessage, TQueueSpec, TSubscriberSpec};
use hqueue_protocol::rpc::{self, Method};
use tokio::time::{Instant, sleep};

use super::world::coordinator::{Client, LeaseRule, Network};
use super::world::database::{Database, Store, User};
use super::world::ensemble::Server;
use super::world::host::Host;
use super::world::network::Switch;
use crate::api::{AccessControl, BrokerIdentity, problems};
use crate::cluster::{BrokerMarks, SessionBook, retry_startup};
use crate::http::MetricsSource;
use crate::memory::{Budget, DEFAULT_TAIL_CACHE, MIN_MEMORY_LIMIT, MemoryBudgets, Use};
use crate::startup::join::{Applicant, announce};
use crate::startup::listeners::Listeners;
use crate::startup::services::{Foundation, Services};
use crate::tasks::TaskScope;
use crate::time::Moment;
use crate::wire::read_id;

pub const BROKERS: u8 = 3;
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_MESSAGE_BYTES: usize = 1 << 20;
/// The host of the operator and the producers, which never fails.
const OFFICE: u8 = 100;

pub fn address(broker: u8) -> SocketAddr {
    SocketAddr::new(Host::new(broker).ip, 9190)
}

pub fn name(broker: u8) -> String {
    format!("broker-{broker}")
}

/// What outlives the brokers. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub switch: Arc<Switch>,
    pub database: Arc<Database>,
    pub ensemble: Arc<Mutex<Server>>,
    /// Of each broker. The default is the lowest.
    memory_limit: Option<usize>,
}

impl Cluster {
    pub async fn start() -> (Self, Vec<Broker>) {
        Self::start_with_memory(MIN_MEMORY_LIMIT).await
    }

    pub async fn start_with_memory(limit: usize) -> (Self, Vec<Broker>) {
        let cluster = Self { memory_limit: Some(limit), ..Self::default() };
        let brokers =
            join_all((0..BROKERS).map(|number| Broker::start(&cluster, number, Arc::new(SessionBook::in_memory())))).await;
        // The balancer gives a new member no partitions at first.
        sleep(Duration::from_secs(2)).await;
        (cluster, brokers)
    }

    /// A new client of a random broker.
    pub fn client(&self) -> RpcClient {
        self.client_of(fastrand::u8(..BROKERS))
    }

    pub fn client_of(&self, broker: u8) -> RpcClient {
        let options = ClientOptions::new(vec![address(broker).to_string()]);
        RpcClient::with_dial_options(&options, self.switch.dial(&Host::new(OFFICE)))
    }

    /// Makes a call that must succeed.
    pub async fn call<M: Method>(&self, args: M::Args) -> M::Success {
        self.client().call::<M>(&args).await.unwrap_or_else(|error| panic!("{} failed: {error}", M::NAME))
    }

    /// Creates a queue with the subscriber `s`.
    pub async fn create(&self, queue: &str, partitions: i32, options: &[(&str, &str)]) {
        let spec = TQueueSpec {
            name: Some(queue.into()),
            partitions: Some(partitions),
            ttl_seconds: Some(86_400),
            ..Default::default()
        };
        self.call::<rpc::CreateQueue>(rpc::CreateQueueArgs { spec }).await;
        let options = Some(options.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect());
        let spec =
            TSubscriberSpec { name: Some("s".into()), start_position: Some("earliest".into()), options, ..Default::default() };
        self.call::<rpc::AddSubscriber>(rpc::AddSubscriberArgs { queue_name: queue.into(), spec }).await;
    }

    /// Every stored message of a queue, by partition and id.
    pub async fn stored(&self, queue: &str) -> Vec<TMessage> {
        let owners = self.call::<rpc::GetQueueLocations>(rpc::GetQueueLocationsArgs { queue_name: queue.into() }).await;
        let mut messages = Vec::new();
        for partition in (0..).take(owners.len()) {
            let mut position = Some("earliest".to_owned());
            while position.is_some() {
                let what = TFetch { position, max_messages: Some(1000), ..TFetch::default() };
                let fetched = self.call::<rpc::Fetch>(rpc::FetchArgs { queue_name: queue.into(), partition, what }).await;
                let page = fetched.messages.unwrap();
                position = fetched.next_i_d.filter(|_| !page.is_empty()).map(|id| read_id(&id).unwrap().to_string());
                messages.extend(page);
            }
        }
        messages
    }

    /// Waits until the queue's subscribers have consumed everything.
    pub async fn drained(&self, queue: &str) {
        self.drained_within(queue, Duration::from_secs(120)).await;
    }

    pub async fn drained_within(&self, queue: &str, limit: Duration) {
        let deadline = Instant::now() + limit;
        loop {
            let all = self.call::<rpc::ListSubscribers>(rpc::ListSubscribersArgs { queue_name: queue.into() }).await;
            if all.iter().all(|status| status.lag_messages == Some(0) && status.lag_exact == Some(true)) {
                return;
            }
            assert!(Instant::now() < deadline, "the delivery of {queue} is stuck: {all:?}");
            sleep(Duration::from_secs(1)).await;
        }
    }

    pub async fn drop_queue(&self, queue: &str) {
        self.call::<rpc::DisableQueue>(rpc::DisableQueueArgs { queue_name: queue.into() }).await;
        self.call::<rpc::DropQueue>(rpc::DropQueueArgs { queue_name: queue.into() }).await;
    }
}

/// One run of a broker's process.
#[derive(Debug)]
pub struct Broker {
    pub number: u8,
    pub host: Arc<Host>,
    pub session: Arc<Client>,
    memory: MemoryBudgets,
    services: Services,
    listeners: Listeners,
    /// All that its data directory holds.
    book: Arc<SessionBook>,
}

impl Broker {
    /// Starts broker 0 as the only member of a new cluster.
    pub async fn start_alone(cluster: &Cluster) -> Self {
        Self::start(cluster, 0, Arc::new(SessionBook::in_memory())).await
    }

    async fn start(cluster: &Cluster, number: u8, book: Arc<SessionBook>) -> Self {
        let (host, scope, access) = (Host::new(number), TaskScope::current(), Arc::<AccessControl>::default());
        let network = Network { usual: Duration::from_millis(5), slow_percent: 1, slow: Duration::from_millis(100) };
        let session = Client::start(Arc::clone(&cluster.ensemble), SESSION_TIMEOUT, LeaseRule::Safe, network, fastrand::u64(..));
        let coordinator: SharedCoordinator = Arc::clone(&session) as _;
        let metadata = MetadataStore::new(Arc::clone(&coordinator));
        retry_startup(|| metadata.check_format()).await.unwrap();
        let cluster_id = retry_startup(|| metadata.create_cluster_id("simulated")).await.unwrap();
        let user = User { host: Arc::clone(&host), sessions: Arc::clone(&book), ensemble: Arc::clone(&cluster.ensemble) };
        let marks = Arc::new(BrokerMarks::new(Arc::clone(&coordinator), name(number)));
        let store = Arc::new(Store::new(Arc::clone(&cluster.database), user, marks));
        let identity = BrokerIdentity {
            name: name(number),
            address: address(number).to_string(),
            data: ".".into(),
            cluster_id,
            outboxes: Vec::new(),
        };
        let (record, push) = (MemberRecord::new(identity.address.clone(), Moment::now().0), cluster.switch.dial(&host));
        let applicant = Applicant {
            identity: &identity,
            record,
            is_address_given: true,
            book: Arc::clone(&book),
            dial: push.clone(),
            access: &access,
        };
        let placement = applicant.join(&coordinator, true, &scope).await.unwrap();
        let memory = MemoryBudgets::new(cluster.memory_limit.or(Some(MIN_MEMORY_LIMIT)), DEFAULT_TAIL_CACHE, MAX_MESSAGE_BYTES);
        let services = Services::start(
            Foundation { identity, access, metadata, store, placement, push, proxy: None, hold_delivery: false, scope },
            &memory,
        )
        .await
        .unwrap();
        let (server, mut listeners) = (services.thrift_server(&memory, MAX_MESSAGE_BYTES).unwrap(), Listeners::default());
        let (arrivals, closed) = (cluster.switch.listen(&host, address(number)), listeners.close.clone().cancelled_owned());
        listeners.spawn("the server", server.run_simulated(arrivals, closed).map(drop));
        services.reconciler.loaded(Duration::MAX).await;
        announce(services.context.router.placement(), &services.context.scope).await;
        Self { number, host, session, memory, services, listeners, book }
    }

    /// Stops the broker gracefully, and starts it again after `downtime`.
    pub async fn restart(mut self, cluster: &Cluster, downtime: Duration) -> Self {
        self.services.stop(std::mem::take(&mut self.listeners)).await;
        self.crash(cluster, downtime).await
    }

    /// Kills the broker, and starts it again after `downtime`.
    pub async fn crash(self, cluster: &Cluster, downtime: Duration) -> Self {
        self.host.crashed.cancel();
        self.session.stall.begin(Duration::from_secs(86_400));
        let scope = &self.services.context.scope;
        [&scope.stop, &scope.abort, &self.listeners.close].into_iter().for_each(|token| token.cancel());
        sleep(downtime).await;
        Self::start(cluster, self.number, self.book).await
    }

    /// Does to delivery what a backup does. The simulation has no files to copy.
    pub async fn take_backup(&self) {
        let context = &self.services.context;
        let subscriptions: Vec<_> = context.registry.queues().iter().flat_map(|queue| queue.subscriptions()).collect();
        for subscription in &subscriptions {
            subscription.store_records().await;
        }
        context.checkpoints.flush().await;
        for subscription in &subscriptions {
            subscription.begin_new_epochs();
        }
    }

    /// Starts the tasks that find and log lasting problems, which most scenarios do without.
    pub fn log_problems(&self) {
        let context = &self.services.context;
        context.scope.spawn_until_stop(problems::log_problems(Arc::clone(context)));
        context.scope.spawn(problems::keep_run_times(Arc::clone(context)));
    }

    /// The text of a scrape. Its figures for memory and connections are not this broker's.
    pub async fn metrics(&self) -> String {
        let source = MetricsSource {
            broker: Arc::clone(&self.services.context),
            server: Arc::default(),
            http_responses: Default::default(),
            memory: MemoryBudgets::new(Some(MIN_MEMORY_LIMIT), DEFAULT_TAIL_CACHE, MAX_MESSAGE_BYTES),
            dropped_log_lines: None,
            start_time: Moment::now(),
            started: true.into(),
        };
        source.encode().await.unwrap()
    }

    pub fn budget(&self, of: Use) -> Budget {
        self.memory.budget(of)
    }

    /// Call this when there are no queues and no clients.
    pub fn check_budgets_are_empty(&self) {
        // Connections between brokers stay open.
        for (budget, usage) in self.memory.usage().into_iter().filter(|(budget, _)| *budget != "Connections") {
            assert_eq!(usage.used, 0, "{} has not returned its reservations for {budget}", name(self.number));
        }
    }
}
