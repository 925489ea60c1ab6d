//! A subscriber: started, it serves the broker's calls and is registered; stopped, it is neither.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::MAX_CONNECTIONS;
use hqueue_protocol::client::RpcClient;
use hqueue_protocol::server::{Plaintext, Server, ServerOptions, ServerSecurity};
use hqueue_protocol::tls::TlsAcceptor;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::endpoint::Endpoint;
use super::registration::Registration;
use super::sequencer::DeliveryOrder;
use super::service::SubscriberService;
use super::subscription::Subscription;
use super::zookeeper::SubscriberZooKeeper;
use crate::admin::Admin;
use crate::cluster::Cluster;
use crate::error::{Error, ErrorCode};
use crate::hqueue::HQueue;
use crate::listener::Listeners;
use crate::url;

/// When a subscriber stops, calls that are still in hand may take so long to end.
const STOP_GRACE: Duration = Duration::from_secs(10);
/// How long brokers may take to notice a subscriber that has registered in ZooKeeper.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// A push subscriber: a local Thrift server that registers with the broker, which then calls it with messages.
///
/// With `zk://`, it registers directly through ephemeral znodes. Otherwise it registers through a broker.
///
/// The broker stores its checkpoints under the subscription's name. Dropping it without [`stop`](Self::stop) abandons the calls in
/// flight. The registration is then removed in the background, or expires if the process exits.
#[derive(Debug)]
pub struct HQueueSubscriber {
    client: RpcClient,
    admin: Admin,
    /// Where it registers itself; `None`: a broker does it.
    cluster: Option<Arc<Cluster>>,
    queue: String,
    subscription: Subscription,
    listeners: Listeners,
    listen: Option<SocketAddr>,
    advertised: Option<String>,
    connections: Option<u16>,
    order: Option<DeliveryOrder>,
    tls: Option<TlsAcceptor>,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    bound: SocketAddr,
    leave: CancellationToken,
    close: CancellationToken,
    registration: JoinHandle<()>,
    server: JoinHandle<()>,
    calls: TaskTracker,
}

impl Drop for Running {
    fn drop(&mut self) {
        // It ends by itself, within some 20 s.
        self.leave.cancel();
        self.server.abort();
    }
}

impl HQueueSubscriber {
    pub(crate) fn new(hqueue: &HQueue, queue: &str, subscription: Subscription, listeners: Listeners) -> Self {
        let (client, cluster) = (hqueue.new_client(), hqueue.cluster());
        let queue = queue.to_owned();
        Self {
            client,
            admin: hqueue.admin(),
            cluster,
            queue,
            subscription,
            listeners,
            listen: None,
            advertised: None,
            connections: None,
            order: None,
            tls: None,
            running: None,
        }
    }

    /// Sets the listen address; port 0 picks a free port. Default: a free port on the interface that reaches the broker.
    #[must_use]
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.listen = Some(address);
        self
    }

    /// Registers this `host:port` instead of the listen address, for containers and mapped ports.
    #[must_use]
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.advertised = Some(address.into());
        self
    }

    /// Has each broker use up to `count` connections (1 to 256) to this process, each with one call at a time. Default: the
    /// subscription's `connections` option, which is `auto` for a new one.
    #[must_use]
    pub fn connections(mut self, count: u16) -> Self {
        self.connections = Some(count);
        self
    }

    /// Chooses which messages are consumed in parallel. [`start`](Self::start) stores it as the subscription's `ordering` option, so
    /// all processes of one name should agree. Default: the option is left alone, and calls for one partition never overlap here.
    #[must_use]
    pub fn ordering(mut self, order: DeliveryOrder) -> Self {
        self.order = Some(order);
        self
    }

    /// Serves TLS only, and registers a `tls://` address. The certificate must be valid for the host that is
    /// [advertised](Self::advertise). With [`ClientAuth::Brokers`](crate::tls::ClientAuth::Brokers), only brokers can push.
    #[must_use]
    pub fn tls(mut self, acceptor: TlsAcceptor) -> Self {
        self.tls = Some(acceptor);
        self
    }

    /// Starts listening and registers. When this returns, the broker knows the subscriber; with `zk://`, the znodes are written and
    /// brokers see them shortly. Does nothing if it is already running.
    ///
    /// The registration is renewed every 3 s, and recreated after a broker outage. With `zk://`, it is recreated in each new
    /// session and restored if something else changes it.
    pub async fn start(&mut self) -> Result<(), Error> {
        if self.running.is_some() {
            return Ok(());
        }
        if let Some(address) = self.advertised.as_ref().filter(|a| !url::is_address(a)) {
            return Err(Error::Invalid(format!("invalid endpoint address {address:?}: expected host:port")));
        }
        if let Some(count) = self.connections.filter(|count| !(1..=MAX_CONNECTIONS).contains(count)) {
            return Err(Error::Invalid(format!("{count} connections: expected 1 to {MAX_CONNECTIONS}")));
        }
        let listener = self.bind().await?;
        let bound = listener.local_addr().map_err(|error| cannot_listen("a port", &error))?;
        let endpoint =
            Endpoint { bound, advertised: self.advertised.clone(), connections: self.connections, is_tls: self.tls.is_some() };
        let calls = TaskTracker::new();
        let service = SubscriberService::new(
            self.subscription.name.clone(),
            self.listeners.clone(),
            self.order.unwrap_or_default(),
            calls.clone(),
        );
        let options = ServerOptions { stop_grace: STOP_GRACE, ..ServerOptions::default() };
        let server = Server::new(options, Arc::new(service)).map_err(|error| Error::Invalid(error.to_string()))?;
        let server = self.secure(server, &endpoint).await?;
        let (leave, close) = (CancellationToken::new(), CancellationToken::new());
        let stop = close.clone();
        let server = tokio::spawn(async move {
            server.run(listener, stop.cancelled()).await;
        });
        // What was begun is taken back if nobody waits for the end of this.
        let abandoned = leave.clone().drop_guard();
        let (registration, registered) = self.announce(endpoint, leave.clone());
        let registered = match registered.await {
            Ok(Ok(())) => self.store_ordering().await,
            Ok(Err(error)) => Err(error),
            Err(_) => Err(Error::Unreachable("the registration task failed".to_owned())),
        };
        let mut running = Running { bound, leave, close, registration, server, calls };
        if let Err(error) = registered {
            running.leave.cancel();
            ended(&mut running.registration).await;
            running.close.cancel();
            ended(&mut running.server).await;
            return Err(error);
        }
        abandoned.disarm();
        self.running = Some(running);
        Ok(())
    }

    async fn secure(&self, server: Server, endpoint: &Endpoint) -> Result<Server, Error> {
        let Some(acceptor) = &self.tls else { return Ok(server) };
        let address = endpoint.address(&self.client, &self.subscription.name).await?;
        if !acceptor.certificate().is_valid_for(&address) {
            return Err(Error::Invalid(format!(
                "the subscriber's certificate is not valid for {address}; advertise a host that it lists"
            )));
        }
        let mut security = ServerSecurity::new(acceptor.clone());
        security.plaintext = Plaintext::Close;
        Ok(server.secured(security))
    }

    async fn store_ordering(&self) -> Result<(), Error> {
        let Some(order) = self.order else { return Ok(()) };
        let options = [("ordering".to_owned(), order.option().to_owned())].into();
        let began = tokio::time::Instant::now();
        loop {
            match self.admin.set_subscriber(&self.queue, &self.subscription.name, &options).await {
                Err(error) if error.code() == Some(ErrorCode::NotFound) && began.elapsed() < DISCOVERY_TIMEOUT => {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                result => return result,
            }
        }
    }

    /// Begins to register, in a task; the receiver is told how that went.
    fn announce(&self, endpoint: Endpoint, leave: CancellationToken) -> (JoinHandle<()>, oneshot::Receiver<Result<(), Error>>) {
        let (ready, registered) = oneshot::channel();
        let (client, queue, subscription) = (self.client.clone(), self.queue.clone(), self.subscription.clone());
        let task = match self.cluster.clone() {
            None => tokio::spawn(Registration::new(client, queue, subscription, endpoint).run(ready, leave)),
            Some(cluster) => tokio::spawn(async move {
                match endpoint.address(&client, &subscription.name).await {
                    Ok(address) => {
                        SubscriberZooKeeper::new(cluster, client, queue, subscription, address, endpoint.connections)
                            .run(ready, leave)
                            .await;
                    }
                    // Nobody may wait any more.
                    Err(error) => drop(ready.send(Err(error.into()))),
                }
            }),
        };
        (task, registered)
    }

    async fn bind(&self) -> Result<TcpListener, Error> {
        let address = match self.listen {
            Some(address) => address,
            None => SocketAddr::new(self.client.local_address().await?.ip(), 0),
        };
        TcpListener::bind(address).await.map_err(|error| cannot_listen(&address.to_string(), &error))
    }

    /// The listen address, or `None` if the subscriber is not running.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.running.as_ref().map(|running| running.bound)
    }

    /// Unregisters, waits for the calls in flight and stops the server, within about 30 s. The reason is logged. The subscriber can
    /// be started again.
    pub async fn stop(&mut self, reason: &str) {
        let Some(mut running) = self.running.take() else { return };
        tracing::info!(queue = self.queue, subscriber = self.subscription.name, reason, "stopping");
        running.leave.cancel();
        ended(&mut running.registration).await;
        running.close.cancel();
        ended(&mut running.server).await;
        running.calls.close();
        if tokio::time::timeout(STOP_GRACE, running.calls.wait()).await.is_err() {
            tracing::warn!(
                queue = self.queue,
                subscriber = self.subscription.name,
                "a listener is still running after the subscriber stopped"
            );
        }
    }
}

async fn ended(task: &mut JoinHandle<()>) {
    if let Err(error) = task.await {
        tracing::error!(%error, "a subscriber task failed");
    }
}

fn cannot_listen(address: &str, error: &std::io::Error) -> Error {
    Error::Listen { address: address.to_owned(), reason: error.to_string() }
}
