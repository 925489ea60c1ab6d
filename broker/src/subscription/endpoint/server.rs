//! One Thrift server, stream or webhook of a subscription.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use hqueue_metadata::{Connections, Ordering, SubscriptionConfig};
use hqueue_protocol::client::Deadline;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::connections::Connection;
use super::scheduler::Scheduler;
use super::stream_task::StreamTask;
use crate::subscription::flow::{ConcurrencyLimit, ConnectionAccount, Consumer, DeliveryBudget, Multiplexing, Tuning, Window};
use crate::subscription::health::State;
use crate::subscription::transport::{Connector, EndpointSpec, Link, Reach};
use crate::webhook::without_excerpt;

/// An endpoint that stays idle runs no task.
#[derive(Debug)]
pub struct Endpoint {
    pub spec: EndpointSpec,
    pub address: Arc<str>,
    /// Slow start: limits what is in flight to this endpoint.
    pub(super) window: Arc<Window>,
    pub(super) closed: CancellationToken,
    /// Its stream, if it is a worker.
    pub worker: Option<Arc<Link>>,
    /// It takes its sources from the queue that the workers share. This changes only under the group's lock.
    pub(super) is_sharing: AtomicBool,
    connector: Mutex<Arc<dyn Connector>>,
    /// Ends the backoff of the sender that waits for it to recover.
    pub(super) retry_now: Notify,
    pub(super) sender_exited: Notify,
    /// Set for a stream. Any other connection has a task of its own while it is busy.
    pub(super) stream_task: Option<StreamTask<Connection>>,
    scheduler: Mutex<Scheduler>,
    /// Why its last failed call or ping failed. The subscription's last error may come from another endpoint.
    last_error: Mutex<Option<Box<str>>>,
}

impl Endpoint {
    pub(super) fn new(
        spec: EndpointSpec,
        connector: Arc<dyn Connector>,
        options: &SubscriptionConfig,
        budget: Arc<DeliveryBudget>,
        closed: CancellationToken,
    ) -> Self {
        let memory = ConnectionAccount::new(budget, connector.connection_bytes());
        Self {
            window: window(&*connector, options),
            scheduler: Mutex::new(Scheduler::new(options, tuning(&spec, &*connector, options), connector.worker(), memory)),
            worker: connector.worker(),
            is_sharing: false.into(),
            stream_task: (connector.multiplexing() == Multiplexing::Stream).then(StreamTask::new),
            address: spec.address.as_str().into(),
            retry_now: Notify::new(),
            sender_exited: Notify::new(),
            closed,
            connector: Mutex::new(connector),
            last_error: Mutex::default(),
            spec,
        }
    }

    pub(super) fn scheduler(&self) -> MutexGuard<'_, Scheduler> {
        self.scheduler.lock()
    }

    pub(super) fn connection(&self) -> Connection {
        let connector = Arc::clone(&self.connector.lock());
        Connection { transport: Arc::clone(&connector).transport(), connector, deadline: Deadline::default(), is_new: true }
    }

    /// Replaces a connection that was made for earlier options.
    pub(super) fn renew(&self, connection: &mut Connection) {
        if !Arc::ptr_eq(&self.connector.lock(), &connection.connector) {
            *connection = Connection { is_new: false, ..self.connection() };
        }
    }

    /// Applies new options to the calls that start from now on.
    pub(super) fn reconfigure(&self, connector: Arc<dyn Connector>, options: &SubscriptionConfig) {
        self.window.resize_like(&window(&*connector, options));
        let mut scheduler = self.scheduler();
        scheduler.tuning.restart(tuning(&self.spec, &*connector, options));
        scheduler.health.reconfigure(options);
        scheduler.connections.shrink_to(0);
        *self.connector.lock() = connector;
        self.retry_now.notify_waiters();
    }

    pub(super) fn is_sharing(&self) -> bool {
        self.is_sharing.load(Relaxed)
    }

    pub(super) fn hosts(&self) -> u32 {
        self.connector.lock().hosts()
    }

    pub fn state(&self) -> State {
        self.scheduler().state(Instant::now())
    }

    pub fn is_reserved(&self) -> bool {
        self.scheduler().is_reserved
    }

    pub(super) fn state_as_substitute(&self) -> State {
        self.scheduler().state_as_substitute(Instant::now())
    }

    /// A webhook's broken connection may be a proxy's, so it is never taken for a crash.
    pub(super) const fn is_webhook(&self) -> bool {
        matches!(self.spec.reach, Reach::Webhook(_))
    }

    /// It has failed, and has to answer a ping before it gets more messages.
    pub fn is_unreachable(&self) -> bool {
        let health = self.scheduler().health;
        health.needs_ping() && health.is_failing()
    }

    pub(super) fn note_error(&self, error: &str) {
        *self.last_error.lock() = Some(without_excerpt(error).into());
    }

    pub(super) fn has_failed(&self) -> bool {
        self.last_error.lock().is_some()
    }

    /// Why it is not healthy. The text may be logged, because it quotes no response.
    pub(super) fn reason(&self) -> String {
        if self.is_reserved() {
            return "it is reserved for the last attempt of a message that may have crashed it".to_owned();
        }
        self.last_error.lock().as_deref().unwrap_or_default().to_owned()
    }

    pub fn connection_bytes(&self) -> usize {
        self.connector.lock().connection_bytes()
    }

    pub fn open_connections(&self) -> u32 {
        self.scheduler().connections.open()
    }

    pub fn is_window_full(&self) -> bool {
        self.window.is_full()
    }

    /// How many webhook requests have been open for `age`, and the limit for which other messages wait, if there is one.
    pub fn hanging_at_limit(&self, age: Duration) -> Option<(usize, &'static str)> {
        let scheduler = self.scheduler();
        let hanging = scheduler.tuning.lateness.older_than(age);
        if !self.is_webhook() || hanging == 0 {
            None
        } else if scheduler.is_preparing() && self.window.is_full() {
            Some((hanging, "the window (--window-bytes, --window-messages)"))
        } else {
            scheduler.lacks_connections().then_some((hanging, "a connection (--connections, --memory-limit)"))
        }
    }

    /// Makes no more calls, and sends the ready sources elsewhere.
    pub(super) fn close(&self) {
        self.closed.cancel();
        let ready = self.scheduler().close();
        for source in ready {
            source.end_turn();
        }
    }

    /// Whether a call may be in flight.
    pub(super) fn is_busy(&self) -> bool {
        self.scheduler().is_busy()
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
}

/// A worker needs no slow start, since it says how much it can take.
fn window(connector: &dyn Connector, options: &SubscriptionConfig) -> Arc<Window> {
    let most = (options.window_messages, options.window_bytes as usize);
    Window::slowly(if connector.worker().is_some() { most } else { (options.batch_messages, options.batch_bytes as usize) }, most)
}

fn tuning(spec: &EndpointSpec, connector: &dyn Connector, options: &SubscriptionConfig) -> Tuning {
    let calls = if options.ordering == Ordering::None { options.calls } else { 1 };
    let (limit, is_auto) = match spec.connections.or(options.connections) {
        Some(Connections::Auto) => (calls, true),
        Some(Connections::Fixed(n)) if options.connections.is_some() => (n.into(), false),
        // A subscription that is stored without the option gets at least `--calls` connections.
        Some(Connections::Fixed(n)) => (calls.max(n.into()), false),
        None => (calls, options.ordering == Ordering::Key),
    };
    let concurrency = ConcurrencyLimit::new(limit, is_auto, Instant::now());
    let consumer = match spec.reach {
        Reach::Webhook(_) => Consumer::Webhook,
        _ if connector.worker().is_some() => Consumer::Worker,
        _ => Consumer::Server,
    };
    Tuning::new(concurrency, connector.multiplexing(), options.call_timeout, consumer)
}
