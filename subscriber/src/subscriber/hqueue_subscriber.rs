//! Starts and stops a push subscriber.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_metadata::MAX_CONNECTIONS;
use hqueue_protocol::rpc::AttachArgs;
use hqueue_protocol::tls::TlsAcceptor;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::attachment::{Attachment, consumer_id};
use super::consumer::Consumer;
use super::listening::{ListenOptions, STOP_GRACE};
use super::reachability;
use super::registration::Registration;
use super::sequencer::DeliveryOrder;
use super::service::SubscriberService;
use super::subscription::Subscription;
use super::zookeeper::SubscriberZooKeeper;
use crate::error::{Error, ErrorCode};
use crate::hqueue::HQueue;
use crate::listener::Listeners;

/// How long brokers may take to notice a subscriber that has registered in ZooKeeper.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long unregistering or detaching may take, including the pushes in flight.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(20);

type Ready = oneshot::Sender<Result<(), Error>>;

/// A push subscriber. It either [attaches](Self::attach) to the brokers, or by default listens for their connections.
///
/// With `zk://`, a listening subscriber registers directly through ephemeral znodes. Otherwise a broker writes them.
///
/// The broker stores its checkpoints under the subscription's name. Dropping it without [`stop`](Self::stop) abandons the calls in
/// flight. The registration is then removed in the background, or expires if the process exits.
#[derive(Debug)]
pub struct HQueueSubscriber {
    hqueue: HQueue,
    queue: String,
    subscription: Subscription,
    listeners: Listeners,
    is_attached: bool,
    listen: ListenOptions,
    connections: Option<u16>,
    order: Option<DeliveryOrder>,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    bound: Option<SocketAddr>,
    consumer: Arc<Consumer>,
    /// What keeps it registered or attached.
    registration: TaskTracker,
    /// The steps of a stop, in order: unregister, close the server after the calls in flight, and drop what is left.
    leave: CancellationToken,
    close: CancellationToken,
    abort: CancellationToken,
}

impl Running {
    /// Returns false if a listener is still running.
    async fn stop(self) -> bool {
        self.leave.cancel();
        self.registration.close();
        let _ = timeout(LEAVE_TIMEOUT, self.registration.wait()).await;
        self.close.cancel();
        self.consumer.calls.close();
        timeout(STOP_GRACE, self.consumer.calls.wait()).await.is_ok()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.leave.cancel();
        self.abort.cancel();
    }
}

impl HQueueSubscriber {
    pub(crate) fn new(hqueue: &HQueue, queue: &str, subscription: Subscription, listeners: Listeners) -> Self {
        Self {
            hqueue: hqueue.clone(),
            queue: queue.to_owned(),
            subscription,
            listeners,
            is_attached: false,
            listen: ListenOptions::default(),
            connections: None,
            order: None,
            running: None,
        }
    }

    /// Connects to the brokers that own the partitions, and receives pushes on those connections. The subscriber then needs neither a
    /// port nor a certificate of its own. Requires brokers of version 0.1.1 or later.
    #[must_use]
    pub fn attach(mut self) -> Self {
        self.is_attached = true;
        self
    }

    /// Sets the listen address; port 0 picks a free port. Default: a free port on the interface that reaches the broker.
    #[must_use]
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.listen.address = Some(address);
        self
    }

    /// Registers this `host:port` instead of the listen address, for containers and mapped ports.
    #[must_use]
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.listen.advertised = Some(address.into());
        self
    }

    /// Has each broker keep up to `count` calls (1 to 256) in flight to this process. Default: the
    /// subscription's `connections` option, which is `auto` for a new one.
    #[must_use]
    pub fn connections(mut self, count: u16) -> Self {
        self.connections = Some(count);
        self
    }

    /// Chooses which messages are consumed in parallel. [`start`](Self::start) stores it as the subscription's `ordering` option, so
    /// all processes of one name should agree. Default: the option is left alone. An attached subscriber then follows it, and in a listening
    /// one calls for one partition never overlap.
    #[must_use]
    pub fn ordering(mut self, order: DeliveryOrder) -> Self {
        self.order = Some(order);
        self
    }

    /// Serves TLS only, and registers a `tls://` address. The certificate must be valid for the host that is
    /// [advertised](Self::advertise). With [`ClientAuth::Brokers`](crate::tls::ClientAuth::Brokers), only brokers can push.
    #[must_use]
    pub fn tls(mut self, acceptor: TlsAcceptor) -> Self {
        self.listen.tls = Some(acceptor);
        self
    }

    /// Attaches, or starts listening and registers. When this returns, the broker knows the subscriber; with `zk://`, the znodes are
    /// written and brokers see them shortly. Does nothing if it is already running.
    ///
    /// From then on it survives broker outages, failover and new ZooKeeper sessions. It logs a warning while it is not attached to an
    /// owner, or if no broker can reach its port.
    pub async fn start(&mut self) -> Result<(), Error> {
        if self.running.is_some() {
            return Ok(());
        }
        if let Some(count) = self.connections.filter(|count| !(1..=MAX_CONNECTIONS).contains(count)) {
            return Err(Error::Invalid(format!("{count} connections: expected 1 to {MAX_CONNECTIONS}")));
        }
        let order = self.order.or((!self.is_attached).then_some(DeliveryOrder::Partition));
        let consumer = Consumer::new(self.subscription.name.clone(), self.listeners.clone(), order);
        let (leave, close, abort) = Default::default();
        let mut running =
            Running { bound: None, consumer: Arc::new(consumer), registration: TaskTracker::new(), leave, close, abort };
        let (ready, registered) = oneshot::channel();
        if self.is_attached {
            self.start_attached(&running, ready)?;
        } else {
            running.bound = Some(self.start_listening(&running, ready).await?);
        }
        let registered = match registered.await {
            Ok(Ok(())) => self.store_ordering().await,
            Ok(Err(error)) => Err(error),
            Err(_) => Err(Error::Unreachable("the registration task failed".to_owned())),
        };
        match registered {
            Ok(()) => self.running = Some(running),
            Err(_) => _ = running.stop().await,
        }
        registered
    }

    fn start_attached(&self, running: &Running, ready: Ready) -> Result<(), Error> {
        if self.listen.is_set() {
            return Err(Error::Invalid(
                "an attached subscriber has no listen address, advertised address or certificate".to_owned(),
            ));
        }
        let mut registration = self.subscription.registration(String::new());
        registration.connections = self.connections.map(|count| count.to_string());
        let args = AttachArgs { queue_name: self.queue.clone().into_bytes(), registration, consumer_id: consumer_id() };
        let (brokers, credentials, connect_timeout) = self.hqueue.dial_settings();
        let (consumer, leave) = (Arc::clone(&running.consumer), running.leave.clone());
        let attachment = Attachment { brokers, credentials, connect_timeout, args, consumer, leave };
        running.registration.spawn(attachment.start(ready, running.abort.clone())?);
        Ok(())
    }

    fn start_listening<'a>(&'a self, running: &'a Running, ready: Ready) -> BoxFuture<'a, Result<SocketAddr, Error>> {
        Box::pin(async move {
            let (client, queue, subscription) = (self.hqueue.new_client(), self.queue.clone(), self.subscription.clone());
            let (leave, reached) = (running.leave.clone(), running.leave.child_token());
            let service = SubscriberService {
                consumer: Arc::clone(&running.consumer),
                reached: reached.clone(),
                close: running.close.clone(),
                abort: running.abort.clone(),
                session: None,
            };
            let (endpoint, server) = self.listen.open(&client, &subscription.name, self.connections, service).await?;
            running.consumer.spawn(server);
            let watch = reachability::watch(self.hqueue.admin(), queue.clone(), subscription.name.clone());
            running.registration.spawn(reached.run_until_cancelled_owned(watch));
            let bound = endpoint.bound;
            match self.hqueue.cluster() {
                None => running.registration.spawn(Registration::new(client, queue, subscription, endpoint).run(ready, leave)),
                Some(cluster) => running.registration.spawn(async move {
                    match endpoint.address(&client, &subscription.name).await {
                        Ok(address) => {
                            let connections = endpoint.connections;
                            SubscriberZooKeeper::new(cluster, client, queue, subscription, address, connections)
                                .run(ready, leave)
                                .await;
                        }
                        Err(error) => drop(ready.send(Err(error.into()))),
                    }
                }),
            };
            Ok(bound)
        })
    }

    fn store_ordering(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let Some(order) = self.order else { return Ok(()) };
            let options = [("ordering".to_owned(), order.option().to_owned())].into();
            let began = tokio::time::Instant::now();
            loop {
                match self.hqueue.admin().set_subscriber(&self.queue, &self.subscription.name, &options).await {
                    Err(error) if error.code() == Some(ErrorCode::NotFound) && began.elapsed() < DISCOVERY_TIMEOUT => {
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                    result => return result,
                }
            }
        })
    }

    /// The listen address, or `None` if the subscriber is attached or not running.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.running.as_ref()?.bound
    }

    /// Unregisters, and waits for the calls in flight, within about 30 s. The reason is logged. The subscriber can be started again.
    pub async fn stop(&mut self, reason: &str) {
        let Some(running) = self.running.take() else { return };
        let (queue, subscriber) = (&self.queue, &self.subscription.name);
        tracing::info!(queue, subscriber, reason, "stopping");
        if !running.stop().await {
            tracing::warn!(queue, subscriber, "a listener is still running after the subscriber stopped");
        }
    }
}
