//! One Thrift server or webhook of a subscription: the workers that are ready for it, and the tasks that serve them.

use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::{Connections, Ordering, ProtocolChoice, SubscriptionConfig, TransportChoice};
use hqueue_protocol::dial::Dialer;
use hqueue_protocol::endpoint::{EndpointMemory, EndpointOptions};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::batch_size::BatchSizer;
use super::caller::Caller;
use super::concurrency::ConcurrencyLimit;
use super::pool::{Connection, Pool, Start};
use super::sender::MessageSender;
use super::shared::SubscriptionShared;
use super::webhook::{Webhook, WebhookCaller};
use super::window::Window;
use crate::webhook::WebhookTarget;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long an empty call may take when detecting the dialect or testing an extra connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// How often `auto` reviews its extra connections.
const REVIEW_INTERVAL: Duration = Duration::from_secs(2);

/// How an endpoint wants to be called. `Auto` and `None` defer to the subscription's options.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EndpointSpec {
    /// `[tls://]host:port`, or a redacted URL.
    pub address: String,
    /// The registration id, or 0 for a fixed endpoint.
    pub registration: i64,
    pub transport: TransportChoice,
    pub protocol: ProtocolChoice,
    pub connections: Option<Connections>,
    pub webhook: Option<Box<WebhookTarget>>,
}

/// The partitions that an endpoint accepts, sorted. `None` means all.
pub type Takes = Option<Vec<i16>>;

impl EndpointSpec {
    /// An endpoint listed in the subscription itself.
    #[must_use]
    pub fn fixed(address: String) -> Self {
        Self {
            address,
            registration: 0,
            transport: TransportChoice::Auto,
            protocol: ProtocolChoice::Auto,
            connections: None,
            webhook: None,
        }
    }

    #[must_use]
    pub fn webhook(target: WebhookTarget) -> Self {
        let fixed = Self::fixed(target.url.to_string());
        Self { webhook: Some(Box::new(target)), ..fixed }
    }

    fn concurrency(&self, options: &SubscriptionConfig) -> ConcurrencyLimit {
        let calls = if options.ordering == Ordering::None { options.calls } else { 1 };
        let (limit, is_auto) = match self.connections.or(options.connections) {
            Some(Connections::Auto) => (calls, true),
            Some(Connections::Fixed(n)) if options.connections.is_some() => (n.into(), false),
            // A subscription that is stored without the option gets at least `--calls` connections.
            Some(Connections::Fixed(n)) => (calls.max(n.into()), false),
            None => (calls, options.ordering == Ordering::Key),
        };
        ConcurrencyLimit::new(limit, is_auto, Instant::now())
    }
}

/// An endpoint that stays idle runs no task.
#[derive(Debug)]
pub struct Endpoint {
    pub(super) spec: EndpointSpec,
    pub(super) address: Arc<str>,
    pub(super) shared: Arc<SubscriptionShared>,
    /// Slow start: limits what is in flight to this endpoint.
    pub(super) window: Arc<Window>,
    pub(super) closed: CancellationToken,
    pub(super) webhook: Option<Arc<Webhook>>,
    pool: Mutex<Pool>,
    sender_exited: Notify,
    options: EndpointOptions,
    memory: Arc<EndpointMemory>,
}

impl Endpoint {
    pub(super) fn new(spec: EndpointSpec, shared: Arc<SubscriptionShared>) -> Self {
        let options = &shared.options;
        let batch = (options.batch_messages, options.batch_bytes as usize);
        let dialed = spec.webhook.as_ref().map_or_else(|| spec.address.clone(), |target| target.url.dial_address());
        let (dialer, closed) = (Dialer::new(dialed, shared.dial.clone()), shared.scope.stop.child_token());
        let webhook =
            spec.webhook.as_ref().map(|target| Webhook::new(target, dialer.clone(), Arc::clone(&shared), closed.clone()));
        let is_sequential = webhook.as_ref().is_some_and(Webhook::is_sequential);
        Self {
            options: EndpointOptions {
                address: spec.address.clone(),
                transport: spec.transport.known().or(options.transport.known()),
                protocol: spec.protocol.known().or(options.protocol.known()),
                connect_timeout: CONNECT_TIMEOUT,
                call_timeout: options.call_timeout,
                detect_timeout: PROBE_TIMEOUT.min(options.call_timeout),
            },
            window: Window::slowly(batch, (options.window_messages, options.window_bytes as usize)),
            pool: Mutex::new(Pool::new(spec.concurrency(options), BatchSizer::new(options.call_timeout), is_sequential)),
            address: spec.address.as_str().into(),
            webhook: webhook.map(Arc::new),
            closed,
            sender_exited: Notify::new(),
            memory: Arc::new(EndpointMemory::with_dialer(dialer)),
            spec,
            shared,
        }
    }

    pub(super) fn pool(&self) -> MutexGuard<'_, Pool> {
        self.pool.lock()
    }

    /// The number of addresses behind the host name.
    pub(super) fn hosts(&self) -> u32 {
        u32::try_from(self.memory.hosts()).unwrap_or(u32::MAX)
    }

    /// Starts a sender or opens a connection, if ready workers need one.
    pub(super) fn dispatch(self: &Arc<Self>) {
        let Some(start) = self.pool().dispatch() else { return };
        match start {
            Start::Sender(connection) => {
                let connection = connection.unwrap_or_else(|| self.connection());
                self.shared.scope.spawn(MessageSender::new(Arc::clone(self), connection).run());
            }
            Start::Probe => {
                let endpoint = Arc::clone(self);
                self.shared.scope.spawn(async move {
                    endpoint.closed.run_until_cancelled(endpoint.add_connection()).await;
                });
            }
        }
    }

    pub(super) fn on_sender_exit(self: &Arc<Self>) {
        self.sender_exited.notify_waiters();
        self.dispatch();
        if self.pool().begin_idle_timer() {
            self.shared.scope.spawn(Arc::clone(self).close_when_unused());
        }
    }

    /// Makes no more calls, and sends the ready workers elsewhere.
    pub(super) fn close(&self) {
        self.closed.cancel();
        self.pool().close();
        self.reroute();
    }

    /// Queues every ready worker again, at the endpoint that now serves its partition.
    pub(super) fn reroute(&self) {
        let ready = self.pool().take_ready();
        ready.iter().for_each(|worker| worker.end_turn());
    }

    /// Whether a call may be in flight.
    pub(super) fn is_busy(&self) -> bool {
        self.pool().has_senders()
    }

    /// Waits until no call is in flight.
    pub(super) async fn idle(&self) {
        loop {
            let exited = self.sender_exited.notified();
            if !self.is_busy() {
                return;
            }
            exited.await;
        }
    }

    /// Waits until no call is in flight. Returns false on timeout.
    pub async fn drained(&self, at_most: Duration) -> bool {
        timeout(at_most, self.idle()).await.is_ok()
    }

    pub(super) fn connection(&self) -> Connection {
        Connection::new(match &self.webhook {
            Some(webhook) => Caller::Webhook(WebhookCaller::new(Arc::clone(webhook))),
            None => Caller::new(self.options.clone(), Arc::clone(&self.memory)),
        })
    }

    async fn close_when_unused(self: Arc<Self>) {
        while !self.closed.is_cancelled() {
            let Some(next_check) = self.pool().close_last() else { return };
            self.closed.run_until_cancelled(sleep_until(next_check)).await;
        }
    }

    /// Opens an extra connection. For `auto`, the first such task stays to review the extra connections until none is left.
    async fn add_connection(self: &Arc<Self>) {
        self.probe(true).await;
        if !self.pool().begin_reviews() {
            return;
        }
        loop {
            sleep(REVIEW_INTERVAL).await;
            if !self.pool().close_idle() {
                return;
            }
            // Check that the server could still serve another broker or subscription.
            if self.pool().begin_probe() {
                self.probe(false).await;
            }
        }
    }

    /// Makes an empty call on a new connection: servers with a fixed number of threads accept sockets that they never serve. A failure
    /// is not an attempt, and does not affect the endpoint's health. Webhooks are not probed.
    async fn probe(self: &Arc<Self>, keep: bool) {
        let mut connection = self.connection();
        let is_served = self.webhook.is_some() || matches!(timeout(PROBE_TIMEOUT, connection.caller.ping()).await, Ok(Ok(())));
        self.pool().end_probe(is_served, (is_served && keep).then_some(connection));
        self.dispatch();
    }
}
