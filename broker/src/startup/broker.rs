//! Starts and stops a broker.
//!
//! On shutdown the broker starts no new calls to subscribers, and prepares its handovers while it still accepts puts. It then
//! deletes its broker node, gives the other brokers 0.2 s to stop forwarding, and closes its ports. Calls in flight get 8 seconds
//! in all, and a partition that another broker can take is handed over without waiting for them. The broker then sends the
//! remaining replies, writes the records and checkpoints, closes the store, closes its session and unlocks the data directory.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hqueue_coordination::NodeKind;
use hqueue_metadata::{MemberRecord, Record, paths};
use hqueue_protocol::dial::DialOptions;

use super::advertised::advertised;
use super::config::Config;
use super::data_folder::DataFolder;
use super::join::{Applicant, announce};
use super::listeners::{Listeners, Port};
use super::permissions;
use super::secure_start::{secure_cluster, warn_if_open};
use super::services::{Foundation, Services};
use super::start_error::StartError;
use super::stores::Stores;
use crate::api::{BrokerIdentity, problems};
use crate::cluster::SessionBook;
use crate::http::{self, Guard, MetricsSource};
use crate::lookups::Lookups;
use crate::memory::{MemoryBudgets, Use};
use crate::options::{Options, PostgresUrl};
use crate::placement::Placement;
use crate::reconcile::FAILURES_FILE;
use crate::tasks::TaskScope;
use crate::time::Moment;

/// The port opens once all queues are open or after this time, so that a slow queue does not delay the others.
const LISTEN_DELAY: Duration = Duration::from_secs(1);

/// A running broker. Dropping it without [`Broker::stop`] ends it as a crash would.
#[derive(Debug)]
pub struct Broker {
    address: SocketAddr,
    http_address: Option<SocketAddr>,
    console_url: Option<String>,
    services: Services,
    listeners: Listeners,
    _folder: DataFolder,
}

impl Broker {
    /// Starts a broker. Each queue is served as soon as it is open, and this returns once every queue is open or has failed to open.
    /// A cluster member waits for ZooKeeper or PostgreSQL indefinitely.
    ///
    /// The future is boxed, like that of `shut_down`, so that the broker is not compiled again in the crate that awaits it.
    pub fn start(options: Options) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let (broker, rest) = Self::launch(options).await?;
            // If the caller abandons the start, the ports close again.
            let abandoned = broker.listeners.close.clone().drop_guard();
            rest.await;
            abandoned.disarm();
            Ok(broker)
        })
    }

    /// The first part of [`start`](Self::start). The broker already serves its open queues, and the returned future completes the start.
    pub fn launch(options: Options) -> BoxFuture<'static, Result<(Self, BoxFuture<'static, ()>), StartError>> {
        Box::pin(async move { Self::assemble(Config::new(options)?).await })
    }

    /// Validates the options as a start does, without using the data directory or the network.
    pub fn check(options: Options) -> Result<(), StartError> {
        Config::new(options).map(drop)
    }

    async fn assemble(config: Config) -> Result<(Self, BoxFuture<'static, ()>), StartError> {
        warn_if_open(&config.access);
        let memory = MemoryBudgets::new(config.memory_limit, config.tail_cache_bytes, config.max_message_bytes);
        crate::descriptors::raise_limit();
        permissions::create_private(&config.data);
        let folder = DataFolder::open(&config.data)?;
        // The ports are bound early, because they are advertised before they accept connections.
        let (thrift, http) = (Port::bind(config.listen)?, config.http.map(Port::bind).transpose()?);
        let (address, http_address) = (thrift.address, http.as_ref().map(|port| port.address));
        let starting = start_services(&config, &folder, &memory, address, http_address).boxed();
        let services = match http.as_ref().filter(|_| config.needs_servers()) {
            Some(port) => port.answer_probes_during(starting, config.access.http_tls()).await??,
            None => starting.await?,
        };
        let (server, context) = (services.thrift_server(&memory, config.max_message_bytes)?, &services.context);
        let source = Arc::new(MetricsSource {
            broker: Arc::clone(context),
            server: server.counters(),
            http_responses: Default::default(),
            memory,
            dropped_log_lines: config.dropped_log_lines,
            start_time: Moment::now(),
            started: false.into(),
        });
        // Both ports are opened before any client is served, so that a port in use fails the start.
        let (listener, mut listeners, mut console_url) = (thrift.listen()?, Listeners::default(), None);
        let close = listeners.close.clone();
        if let Some(port) = http {
            let (api, is_secured) = (Arc::clone(&services.api), config.access.is_secured());
            let guard = Guard::new(config.http_api, port.address.ip(), is_secured, &config.http_hosts);
            console_url =
                guard.serves_api().then(|| format!("{}://{}/", if is_secured { "https" } else { "http" }, port.address));
            let server = http::serve(port.listen()?, guard, api, Arc::clone(&source), config.max_message_bytes, close.clone());
            listeners.spawn("the http server", server);
        }
        listeners.spawn("the server", server.run(listener, close.cancelled_owned()).map(drop));
        let (reconciler, context, data) = (Arc::clone(&services.reconciler), Arc::clone(context), folder.path().to_owned());
        #[cfg(feature = "postgres")]
        let (api, cluster) = (Arc::clone(&services.api), folder.cluster_id()?.unwrap_or_default());
        let rest = async move {
            reconciler.loaded(Duration::MAX).await;
            announce(context.router.placement(), &context.scope).await;
            reconciler.move_former_failures(data.join(FAILURES_FILE)).await;
            #[cfg(feature = "postgres")]
            for outbox in &config.outboxes {
                let memory = source.memory.budget(crate::memory::Use::Outbox);
                crate::outbox::start(outbox, &cluster, &api, &context, memory, config.max_message_bytes);
            }
            source.started.store(true, Ordering::Relaxed);
            tracing::info!(broker = context.identity.name, %address, data = %data.display(), "serving");
        };
        Ok((Self { address, http_address, console_url, services, listeners, _folder: folder }, rest.boxed()))
    }

    /// Where clients reach it.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Where `/metrics`, `/healthz` and `/readyz` are.
    #[must_use]
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// The URL of the web console, if it is served. The HTTP API is at `api/v1` below it.
    #[must_use]
    pub fn console_url(&self) -> Option<&str> {
        self.console_url.as_deref()
    }

    /// Shuts down gracefully: closes the ports, gives calls in flight 8 seconds, writes the checkpoints and closes the store.
    pub async fn stop(self) {
        self.shut_down().await;
    }

    fn shut_down(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Self { services, listeners, _folder, .. } = self;
            services.stop(listeners).await;
            tracing::info!("stopped");
        })
    }
}

#[cfg(feature = "postgres")]
fn outbox_name(url: &PostgresUrl) -> String {
    hqueue_postgres::outbox::Source::new(url.clone()).name()
}

#[cfg(not(feature = "postgres"))]
fn outbox_name(url: &PostgresUrl) -> String {
    match *url {}
}

/// Opens the stores, joins the cluster if there is one, and begins to open the queues.
async fn start_services(
    config: &Config,
    folder: &DataFolder,
    memory: &MemoryBudgets,
    address: SocketAddr,
    http_address: Option<SocketAddr>,
) -> Result<Services, StartError> {
    let (name, access, scope) = (folder.broker_name()?, Arc::clone(&config.access), TaskScope::current());
    let Stores { metadata, zookeeper, store, cluster_id } = Stores::open(config, &memory.plan, folder).await?;
    permissions::restrict_data(folder.path());
    let identity = BrokerIdentity {
        name,
        address: advertised(config.advertise.as_deref(), config.metadata_servers(), address).await?,
        data: folder.path().to_owned(),
        // A copy of a standalone broker's data directory is another installation.
        cluster_id: if config.is_cluster() { cluster_id } else { uuid::Uuid::new_v4().to_string() },
        outboxes: config.outboxes.iter().map(|outbox| outbox_name(&outbox.url)).collect(),
    };
    let record = MemberRecord { tls: access.is_secured(), ..MemberRecord::new(identity.address.clone(), Moment::now().0) };
    let coordinator = metadata.coordinator();
    let placement = if config.is_cluster() {
        secure_cluster(&access, &**coordinator, zookeeper.as_deref(), &identity.name, address, &identity.address).await?;
        let (is_address_given, book) = (config.advertise.is_some(), Arc::new(SessionBook::open(folder.sessions_file())));
        let applicant =
            Applicant { identity: &identity, record, is_address_given, book, access: &access, dial: DialOptions::default() };
        applicant.join(coordinator, store.capabilities().is_shared, &scope).await?
    } else {
        coordinator.create(&paths::broker(&identity.name), &record.to_payload(), NodeKind::Ephemeral).await?;
        Placement::Standalone
    };
    let lookups = Lookups::new(memory.budget(Use::Lookups), scope.clone());
    let push = config.push_dial([Some(address), http_address, identity.address.parse().ok()], lookups);
    let proxy = config.webhook_proxy.clone();
    let foundation =
        Foundation { identity, access, metadata, store, placement, push, proxy, hold_delivery: config.hold_delivery, scope };
    let services = Services::start(foundation, memory).await?;
    let api = Arc::clone(&services.api);
    services.context.scope.spawn_until_stop(async move { api.figures().record_history().await });
    services.context.scope.spawn_until_stop(problems::log_problems(Arc::clone(&services.context)));
    services.context.scope.spawn(problems::keep_run_times(Arc::clone(&services.context)));
    services.reconciler.loaded(LISTEN_DELAY).await;
    for path in folder.unknown_queues(|name| services.context.registry.contains(name)) {
        tracing::warn!(
            "{}: no queue of this name is known; its messages are kept, remove them if it was dropped",
            path.display()
        );
    }
    Ok(services)
}
