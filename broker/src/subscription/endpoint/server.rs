//! One Thrift server, stream or webhook of a subscription.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use hqueue_delivery::{TaskList, Wanted};
use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::client::Deadline;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::connections::{Connection, ConnectionSet};
use super::policy::EndpointPolicy;
use super::scheduler::Scheduler;
use super::stream_task::StreamTask;
use crate::problem::redaction::{redact, redacted};
use crate::subscription::flow::{ConnectionAccount, DeliveryBudget, FlowOptions, Window};
use crate::subscription::health::{Health, State};
use crate::subscription::report::LastError;
use crate::subscription::transport::{Connector, EndpointSpec, Link};
use crate::time::Moment;

/// An endpoint that stays idle runs no task.
#[derive(Debug)]
pub struct Endpoint {
    pub spec: EndpointSpec,
    pub address: Arc<str>,
    /// Limits what is in flight to this endpoint.
    pub(super) window: Arc<Window>,
    starts_slowly: bool,
    pub(super) has_quarantine: bool,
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
    last_error: Mutex<Option<LastError>>,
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
        let EndpointPolicy { flow, health, shares_socket, starts_slowly, has_quarantine, worker } =
            EndpointPolicy::choose(connector.kind(), FlowOptions::new(spec.connections, options));
        // A stream is checked as soon as it is registered, so that both sides learn early if it does not work.
        let health = Health::new(options, health).expecting_ping(shares_socket);
        Self {
            window: window(starts_slowly, options),
            starts_slowly,
            has_quarantine,
            scheduler: Mutex::new(Scheduler::new(flow, health, ConnectionSet::new(shares_socket, memory))),
            worker,
            is_sharing: false.into(),
            stream_task: shares_socket.then(StreamTask::new),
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
        self.window.resize_like(&window(self.starts_slowly, options));
        let mut scheduler = self.scheduler();
        scheduler.flow.reconfigure(FlowOptions::new(self.spec.connections, options));
        scheduler.health.reconfigure(options);
        scheduler.connections.shrink_to(0);
        *self.connector.lock() = connector;
        self.retry_now.notify_waiters();
    }

    /// `None` if it takes every topic.
    pub fn tasks(&self) -> Option<&Arc<TaskList>> {
        self.worker.as_ref()?.tasks()
    }

    pub(super) fn is_among(&self, wanted: &Wanted) -> bool {
        wanted.includes(self.tasks().map(|tasks| &**tasks))
    }

    pub(super) fn is_sharing(&self) -> bool {
        self.is_sharing.load(Relaxed)
    }

    /// Whether both are the same endpoint, or attachments of one worker process.
    pub fn is_same_process(&self, other: &Self) -> bool {
        let main_id = |endpoint: &Self| Some(endpoint.worker.as_ref()?.worker()?.main_id);
        std::ptr::eq(self, other) || main_id(self).is_some_and(|id| main_id(other) == Some(id))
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

    /// It has failed, and has to answer a ping before it gets more messages.
    pub fn is_unreachable(&self) -> bool {
        let health = self.scheduler().health;
        health.needs_ping() && health.is_failing()
    }

    /// See [`Connector::is_cut_off`].
    pub fn is_cut_off(&self) -> bool {
        self.connector.lock().is_cut_off()
    }

    /// Whether a message that waits for it is only waiting for its turn. A worker's heartbeats show that even while its jobs fail.
    pub fn is_answering(&self) -> bool {
        let worst = if self.worker.is_some() { State::Suspect } else { State::Healthy };
        self.state() <= worst && !self.is_unreachable()
    }

    pub(super) fn note_error(&self, error: &str) {
        *self.last_error.lock() = Some(LastError { text: error.to_owned(), at: Moment::now() });
    }

    pub fn last_error(&self) -> Option<LastError> {
        self.last_error.lock().clone()
    }

    /// Keeps only the part that the log has, which still says why the endpoint is unhealthy.
    pub fn redact_last_error_before(&self, cutoff: Moment) {
        if let Some(error) = self.last_error.lock().as_mut().filter(|error| error.at < cutoff) {
            redact(&mut error.text);
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.last_error.lock().is_some()
    }

    /// Why it is not healthy. The text is redacted, so it may be logged.
    pub(super) fn reason(&self) -> String {
        if self.is_reserved() {
            return "it is reserved for the last attempt of a message that may have crashed it".to_owned();
        }
        self.last_error().map(|error| redacted(&error.text).to_owned()).unwrap_or_default()
    }

    pub fn connection_bytes(&self) -> usize {
        self.connector.lock().connection_bytes()
    }

    /// The number of jobs that a worker runs at a time, unless it leaves that to the broker.
    pub fn slots(&self) -> Option<u32> {
        self.scheduler().flow.fixed_limit()
    }

    /// Whether it is a worker that has a job in every slot.
    pub(super) fn is_full(&self) -> bool {
        self.worker.as_ref().zip(self.slots()).is_some_and(|(link, slots)| link.occupancy(slots).0 >= slots)
    }

    /// Whether it has asked not to be called until a later time.
    pub fn has_asked_for_pause(&self) -> bool {
        self.scheduler().health.deferred_until(Instant::now()).is_some()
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
        let hanging = scheduler.flow.unanswered_for(age);
        if hanging == 0 {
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

fn window(starts_slowly: bool, options: &SubscriptionConfig) -> Arc<Window> {
    let most = (options.window_messages, options.window_bytes as usize);
    let batch = (options.batch_messages, options.batch_bytes as usize);
    Window::slowly(if starts_slowly { batch } else { most }, most)
}
