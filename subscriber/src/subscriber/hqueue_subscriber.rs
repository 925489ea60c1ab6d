//! Starts and stops a push subscriber.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use hqueue_metadata::MAX_CONNECTIONS;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::TRegistration;
use hqueue_protocol::rpc::AttachArgs;
use hqueue_protocol::tls::TlsAcceptor;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::attachment::{Attachment, consumer_id};
use super::consumer::Consumer;
use super::health::{Monitor, SubscriberHealth};
use super::hung::Hung;
use super::limit::Share;
use super::listening::ListenOptions;
use super::process::{Process, Slots};
use super::reachability;
use super::registration::Registration;
use super::run_limit::RunLimits;
use super::running::Running;
use super::sequencer::DeliveryOrder;
use super::service::SubscriberService;
use super::subscription::Subscription;
use super::worker::MAX_SLOTS;
use super::zookeeper::SubscriberZooKeeper;
use crate::error::Error;
use crate::hqueue::HQueue;
use crate::listener::Listeners;
use crate::queue::Queue;

type Ready = oneshot::Sender<Result<(), Error>>;

/// A push subscriber. It either [attaches](Self::attach) to the brokers, or listens for their connections.
///
/// It listens by default, unless the client uses TLS. A port would then take messages from anybody, so it attaches unless you call
/// [`listen`](Self::listen), [`advertise`](Self::advertise) or [`tls`](Self::tls).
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
    filter: Filter,
    listeners: Listeners,
    is_attached: bool,
    /// Present if it is one of the attachments of a task worker.
    process: Option<Arc<Process>>,
    slots: Slots,
    listen: ListenOptions,
    connections: Option<u16>,
    options: BTreeMap<String, String>,
    health: SubscriberHealth,
    running: Option<Arc<Running>>,
    bound: Option<SocketAddr>,
}

impl Queue {
    /// Creates a push subscriber for this queue. Call [`HQueueSubscriber::start`] to run it.
    #[must_use]
    pub fn create_subscriber(&self, subscription: Subscription, listeners: Listeners) -> HQueueSubscriber {
        HQueueSubscriber::new(&self.hqueue, self.name(), subscription, listeners)
    }
}

impl HQueueSubscriber {
    pub(crate) fn new(hqueue: &HQueue, queue: &str, subscription: Subscription, listeners: Listeners) -> Self {
        Self {
            hqueue: hqueue.clone(),
            queue: queue.to_owned(),
            subscription,
            filter: Filter::default(),
            listeners,
            is_attached: false,
            process: None,
            slots: Slots::Main,
            listen: ListenOptions::default(),
            connections: None,
            options: BTreeMap::new(),
            health: SubscriberHealth::default(),
            running: None,
            bound: None,
        }
    }

    /// Connects to the brokers that own the partitions, and receives pushes on those connections. The subscriber then needs neither a
    /// port nor a certificate of its own.
    ///
    /// Its listeners may run for the subscription's `max-run-time` instead of the call timeout, even across a broker restart.
    #[must_use]
    pub fn attach(mut self) -> Self {
        self.is_attached = true;
        self
    }

    /// Attaches as a part of `process`.
    pub(crate) fn attach_as(mut self, process: &Arc<Process>, slots: Slots) -> Self {
        self.process = Some(Arc::clone(process));
        self.slots = slots;
        self.attach()
    }

    /// Adds topic prefixes and headers to the topics. A new subscriber is created with them, and an existing one must have the same
    /// topics and filter. Without any, the subscriber's apply.
    #[must_use]
    pub fn filter(mut self, filter: Filter) -> Self {
        self.filter = filter;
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

    /// Has each broker keep up to `count` calls in flight to this process: 1 to 256, or to 10,000 if it is attached. Default: the
    /// subscription's `connections` option, which is `auto` for a new one.
    #[must_use]
    pub fn connections(mut self, count: u16) -> Self {
        self.connections = Some(count);
        self
    }

    /// Chooses which messages are consumed in parallel. It sets the [option](Self::option) `ordering`.
    ///
    /// An attached subscriber follows the stored ordering. A listening one also keeps this ordering among the calls that it receives,
    /// and by default never overlaps the calls for one partition. If its code sets the option `concurrency-per-key` or `keyless`, it follows
    /// the stored options like an attached one.
    ///
    /// A listening subscriber therefore needs its ordering, `concurrency-per-key` and `keyless` in its code even if they are already
    /// stored.
    #[must_use]
    pub fn ordering(self, order: DeliveryOrder) -> Self {
        self.option(DeliveryOrder::OPTION, order.option())
    }

    /// Sets an option of the subscriber, named as on the command line without the dashes: `.option("max-attempts", "5")`.
    ///
    /// An invalid option fails [`start`](Self::start). It also applies to an existing subscriber, unless an operator has set it or it
    /// loosens the order. That is logged as a warning, and needs [`Admin::change_subscriber`](crate::Admin::change_subscriber).
    #[must_use]
    pub fn option(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.options.insert(name.into(), value.into());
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
    /// owner, or if no broker can reach its port. See also [`health`](Self::health).
    pub async fn start(&mut self) -> Result<(), Error> {
        if self.is_running() {
            return Ok(());
        }
        self.is_attached |= self.hqueue.uses_tls() && !self.listen.is_set();
        let most = if self.is_attached { MAX_SLOTS } else { MAX_CONNECTIONS };
        if let Some(count) = self.connections.filter(|count| !(1..=most).contains(count)) {
            return Err(Error::Invalid(format!("{count} connections: expected 1 to {most}")));
        }
        let in_code = self.options.get(DeliveryOrder::OPTION).map(|order| DeliveryOrder::of_option(order.as_bytes()));
        // These options relax the ordering in a way that only the broker knows, and each push on a stream names the result.
        let follows_pushes =
            self.is_attached || ["concurrency-per-key", "keyless"].iter().any(|name| self.options.contains_key(*name));
        let order = (!follows_pushes).then(|| in_code.unwrap_or_default());
        let (name, share) = (&self.subscription.name, self.hqueue.limit.clone().map(Share::new));
        let mut consumer = Consumer::new(name.clone(), self.listeners.clone(), order, share);
        consumer.run_limits = RunLimits::new(self.listeners.tasks.as_deref().unwrap_or_default(), &self.options);
        if let Some(process) = &self.process {
            consumer.sequencer = Arc::clone(&process.sequencer);
        }
        let monitor = Monitor::new(self.queue.clone(), name.clone(), self.health(), self.hqueue.callback.clone());
        // Any other listener that outlasts its cancellation is blocking a thread of the runtime.
        let threads = if self.listeners.has_threads { usize::MAX } else { Handle::current().metrics().num_workers() };
        monitor.watch(Hung::new(threads, self.hqueue.limit.clone(), Arc::clone(&self.hqueue.subscribers.hangs)));
        let running = Running::new(consumer, monitor, &self.hqueue.subscribers);
        match self.register(&running).await {
            Ok(bound) => {
                (self.running, self.bound) = (Some(running), bound);
                Ok(())
            }
            Err(error) => {
                running.stop("it could not start").await;
                running.monitor.stopped(Some(error.clone()));
                Err(error)
            }
        }
    }

    /// Returns the listen address, if there is one.
    async fn register(&self, running: &Running) -> Result<Option<SocketAddr>, Error> {
        let (ready, registered) = oneshot::channel();
        let bound = if self.is_attached {
            self.start_attached(running, ready)?;
            None
        } else {
            Some(self.start_listening(running, ready).await?)
        };
        registered.await.map_err(|_| Error::Unreachable("the subscriber stopped before it was registered".to_owned()))??;
        // Only the pushes of a listening subscriber have a call timeout.
        if let Some(share) = running.consumer.share.as_ref().filter(|_| !self.is_attached) {
            share.read_call_timeout(&self.hqueue.admin(), &self.queue, &self.subscription.name).await;
        }
        Ok(bound)
    }

    /// What the broker is told, apart from the address.
    fn registration(&self) -> TRegistration {
        TRegistration {
            connections: self.connection_count().map(|count| count.to_string()),
            connections_is_default: self.connection_count().map(|_| self.connections.is_none()),
            slots: self.connections.filter(|count| *count > MAX_CONNECTIONS).map(i32::from),
            options: (!self.options.is_empty()).then(|| self.options.clone()),
            filter: self.filter.to_wire(),
            runs_tasks: self.listeners.tasks.is_some().then_some(true),
            tasks: self.listeners.tasks.clone(),
            ..self.subscription.registration(String::new())
        }
    }

    /// With a limit on listeners, more pushes than that would only wait.
    fn connection_count(&self) -> Option<u16> {
        self.connections.or(self.hqueue.limit.as_ref().map(|limit| limit.listeners)).map(|count| count.min(MAX_CONNECTIONS))
    }

    fn start_attached(&self, running: &Running, ready: Ready) -> Result<(), Error> {
        if self.listen.is_set() {
            return Err(Error::Invalid(
                "an attached subscriber has no listen address, advertised address or certificate".to_owned(),
            ));
        }
        let process = self.process.clone().unwrap_or_else(|| Process::new(None));
        let registration = process.identify(self.slots, self.registration());
        let args = AttachArgs { queue_name: self.queue.clone().into_bytes(), registration, consumer_id: consumer_id() };
        let (brokers, credentials, connect_timeout) = self.hqueue.dial_settings();
        let (consumer, leave) = (Arc::clone(&running.consumer), running.leave.clone());
        let monitor = Arc::clone(&running.monitor);
        let attachment = Attachment { brokers, credentials, connect_timeout, args, consumer, monitor, leave };
        running.registration.spawn(running.essential(attachment.start(&self.hqueue.hub, ready, running.abort.clone())?));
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
            let (endpoint, server) = self.listen.open(&client, &subscription.name, self.connection_count(), service).await?;
            running.consumer.spawn(running.essential(server));
            let watch = reachability::watch(self.hqueue.admin(), queue, subscription.name.clone());
            running.registration.spawn(reached.run_until_cancelled_owned(watch));
            let (bound, monitor) = (endpoint.bound, Arc::clone(&running.monitor));
            let (cluster, request) = (self.hqueue.cluster(), self.registration());
            running.registration.spawn(running.essential(async move {
                let Some(cluster) = cluster else {
                    return Registration::new(client, request, endpoint, monitor).run(ready, leave).await;
                };
                match endpoint.address(&client, &subscription.name).await {
                    Ok(address) => {
                        SubscriberZooKeeper::new(cluster, client, monitor, subscription, request, address, endpoint.connections)
                            .run(ready, leave)
                            .await;
                    }
                    Err(error) => drop(ready.send(Err(error.into()))),
                }
            }));
            Ok(bound)
        })
    }

    /// The listen address, or `None` if the subscriber is attached or not running.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.bound.filter(|_| self.is_running())
    }

    /// Returns a view of the subscriber's state that can be passed to a health check.
    #[must_use]
    pub fn health(&self) -> SubscriberHealth {
        self.health.clone()
    }

    fn is_running(&self) -> bool {
        self.running.as_ref().is_some_and(|running| !running.leave.is_cancelled())
    }

    /// Unregisters, and waits up to about 30 s for the running listeners. Their messages are acknowledged, and no further ones are
    /// started. The reason is logged. The subscriber can be started again.
    pub async fn stop(&mut self, reason: &str) {
        if let Some(running) = self.running.take() {
            running.stop(reason).await;
        }
    }
}
