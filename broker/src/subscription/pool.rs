//! Matches an endpoint's ready workers with its connections.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::batch_size::BatchSizer;
use super::caller::Caller;
use super::concurrency::{ConcurrencyLimit, Sample};
use super::health::{CallStart, End, Health};
use super::outcome::Outcome;
use super::worker::SubscriptionWorker;

/// `auto` closes extra connections that were unused for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// It closes the last one later, so that a single-threaded server can serve its other clients.
const LAST_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// A call is overdue after this long, or after four times as long as the last successful one.
const MIN_OVERDUE: Duration = Duration::from_millis(500);
const INITIAL_WRITE_GRACE: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) caller: Box<Caller>,
    is_new: bool,
}

impl Connection {
    pub(super) fn new(caller: Caller) -> Self {
        Self { caller: Box::new(caller), is_new: true }
    }
}

/// A task that the endpoint has to start.
#[derive(Debug)]
pub(super) enum Start {
    /// A sender on an idle connection, or on the endpoint's first one.
    Sender(Option<Connection>),
    /// A probe of an extra connection.
    Probe,
}

/// What a sender does next.
#[derive(Debug)]
pub(super) enum Job {
    Serve {
        worker: Arc<SubscriptionWorker>,
        messages: u32,
        connections: u32,
    },
    /// Find out whether the endpoint is up again.
    Ping,
}

/// A call in flight.
#[derive(Debug)]
pub(super) struct Ticket {
    pub(super) started: Instant,
    messages: u32,
    health: CallStart,
    is_overdue: bool,
    /// It is on a new connection that was not probed.
    pub(super) is_unprobed: bool,
}

#[derive(Debug)]
pub(super) struct Pool {
    pub(super) health: Health,
    /// Bounded by the number of partitions, since a worker is queued at most once.
    ready: VecDeque<Arc<SubscriptionWorker>>,
    /// Most recently used last.
    idle: Vec<(Connection, Instant)>,
    senders: u32,
    /// Senders that are serving a worker.
    serving: u32,
    overdue: u32,
    /// Overdue calls on unprobed connections. The server may have no thread for them until we close another connection.
    starved: u32,
    /// A call is one request per message, so a large batch saves nothing.
    is_sequential: bool,
    hosts: u32,
    is_probing: bool,
    is_reviewed: bool,
    has_idle_timer: bool,
    is_closed: bool,
    concurrency: ConcurrencyLimit,
    sizer: BatchSizer,
    last_call_time: Option<Duration>,
    write_grace: Duration,
}

impl Pool {
    pub(super) fn new(concurrency: ConcurrencyLimit, sizer: BatchSizer, is_sequential: bool) -> Self {
        Self {
            health: Health::default(),
            ready: VecDeque::new(),
            idle: Vec::new(),
            senders: 0,
            serving: 0,
            overdue: 0,
            starved: 0,
            is_sequential,
            hosts: 1,
            is_probing: false,
            is_reviewed: false,
            has_idle_timer: false,
            is_closed: false,
            concurrency: if is_sequential { concurrency.for_round_trips() } else { concurrency },
            sizer,
            last_call_time: None,
            write_grace: INITIAL_WRITE_GRACE,
        }
    }

    pub(super) fn push(&mut self, worker: Arc<SubscriptionWorker>) {
        self.ready.push_back(worker);
    }

    pub(super) const fn ready(&self) -> &VecDeque<Arc<SubscriptionWorker>> {
        &self.ready
    }

    pub(super) fn take_ready(&mut self) -> VecDeque<Arc<SubscriptionWorker>> {
        std::mem::take(&mut self.ready)
    }

    pub(super) fn open(&self) -> u32 {
        self.senders + count(self.idle.len())
    }

    pub(super) const fn has_senders(&self) -> bool {
        self.senders > 0
    }

    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.idle.clear();
    }

    pub(super) fn dispatch(&mut self) -> Option<Start> {
        if self.is_closed || !self.is_work_waiting() || self.senders >= self.allowed() {
            return None;
        }
        if !self.idle.is_empty() || (self.senders == 0 && !self.is_probing) {
            self.senders += 1;
            return Some(Start::Sender(self.idle.pop().map(|(connection, _)| connection)));
        }
        ((self.health.has_answered() || !self.concurrency.is_auto()) && self.begin_probe()).then_some(Start::Probe)
    }

    /// Takes back the connection and returns `None` if the sender should exit.
    pub(super) fn next_job(&mut self, mut connection: Connection) -> Option<(Job, Connection)> {
        if let Some(webhook) = connection.caller.webhook().filter(|_| self.starved > 0) {
            webhook.client().disconnect();
        }
        if !self.is_closed && self.is_usable(&mut connection) {
            if let Some(job) = self.find_job() {
                return Some((job, Connection { is_new: false, ..connection }));
            }
            let now = Instant::now();
            if self.open() <= self.concurrency.ceiling(now) {
                self.idle.push((connection, now));
            }
        }
        self.senders -= 1;
        None
    }

    fn find_job(&mut self) -> Option<Job> {
        let allowed = self.allowed();
        if self.senders > allowed {
            return None;
        }
        if self.health.is_down() {
            // Work is routed away from an unhealthy endpoint, so it has to be pinged without any.
            return (self.health.is_unhealthy() || !self.ready.is_empty()).then_some(Job::Ping);
        }
        let connections = allowed.div_ceil(count(self.ready.len()).max(1));
        let worker = self.ready.pop_front()?;
        self.serving += 1;
        let messages = self.sizer.size(self.is_sequential || self.concurrency.is_ramping_up() || self.health.is_serial());
        Some(Job::Serve { worker, messages, connections })
    }

    /// Ends a [`Job::Serve`]. Comes before the worker is requeued, so that no second sender is started for it.
    pub(super) fn end_job(&mut self) {
        self.serving -= 1;
    }

    /// `None` if the endpoint has failed or was closed while the batch was being read.
    pub(super) fn begin_call(&mut self, messages: u32) -> Option<Ticket> {
        let must_wait = self.health.is_down() || (self.health.is_serial() && self.senders > 1);
        (!self.is_closed && !must_wait).then(|| Ticket {
            started: Instant::now(),
            messages,
            health: self.health.begin(),
            is_overdue: false,
            is_unprobed: false,
        })
    }

    /// Under `auto`, a call that hangs does not count against the limit, so that other partitions and keys continue.
    pub(super) fn check_overdue(&mut self, ticket: &mut Ticket) {
        if !ticket.is_overdue && self.last_call_time.is_some_and(|usual| ticket.started.elapsed() > MIN_OVERDUE.max(usual * 4)) {
            ticket.is_overdue = true;
            self.overdue += 1;
            if ticket.is_unprobed {
                self.starved += 1;
                self.idle.clear();
            }
        }
    }

    /// Whether to abandon a blocked write. The grace period doubles each time, so that a slow network still gets through.
    pub(super) fn should_abandon_write(&mut self, ticket: &Ticket) -> bool {
        let is_late = ticket.started.elapsed() >= self.write_grace;
        if is_late {
            self.write_grace *= 2;
        }
        is_late
    }

    /// Returns whether a missing reply counts as an attempt.
    pub(super) fn end_call(&mut self, ticket: &Ticket, outcome: &Outcome, hosts: u32) -> bool {
        let (now, started) = (Instant::now(), ticket.started);
        self.overdue -= u32::from(ticket.is_overdue);
        self.starved -= u32::from(ticket.is_overdue && ticket.is_unprobed);
        self.hosts = hosts;
        let mut end = End::Answered;
        match *outcome {
            Outcome::Consumed(messages) => {
                let sample =
                    Sample { started, messages, in_flight: self.health.calls(), work_is_waiting: self.is_work_waiting() };
                self.concurrency.record(sample, now);
                // A partial reply does not tell how many messages the handler spent its time on.
                if messages == ticket.messages || self.is_sequential {
                    self.sizer.on_success(messages, now - started);
                }
                self.last_call_time = Some(now - started);
                self.write_grace = self.write_grace.min(INITIAL_WRITE_GRACE.max((now - started) * 2));
            }
            Outcome::NoAnswer { silence, smaller, .. } => {
                end = End::Silent(silence);
                self.idle.clear();
                if smaller {
                    self.sizer.on_too_large(ticket.messages);
                }
            }
            Outcome::Failed(_) | Outcome::Refused | Outcome::Busy => {}
        }
        self.health.end(ticket.health, end, self.ready.len())
    }

    pub(super) fn on_ping_answered(&mut self) {
        self.health.on_ping_answered();
        self.concurrency.on_recovered();
    }

    /// Probes run one at a time, so that at most one unserved socket is left in the server's backlog.
    pub(super) fn begin_probe(&mut self) -> bool {
        !self.health.is_down() && !std::mem::replace(&mut self.is_probing, true)
    }

    pub(super) fn end_probe(&mut self, is_served: bool, connection: Option<Connection>) {
        let now = Instant::now();
        self.is_probing = false;
        self.idle.extend(connection.filter(|_| !self.is_closed).map(|connection| (connection, now)));
        if !is_served {
            self.concurrency.on_probe_failed(self.open(), now);
            self.idle.truncate(self.concurrency.ceiling(now).saturating_sub(self.senders) as usize);
        }
    }

    /// Returns true if the caller has to call [`close_idle`](Self::close_idle) periodically, until that returns false.
    pub(super) fn begin_reviews(&mut self) -> bool {
        self.concurrency.is_auto() && self.open() > 1 && !std::mem::replace(&mut self.is_reviewed, true)
    }

    /// Closes extra connections that are unused. Returns whether any extra ones remain.
    pub(super) fn close_idle(&mut self) -> bool {
        let unused = self.idle.partition_point(|(_, since)| since.elapsed() >= IDLE_TIMEOUT);
        self.idle.drain(..unused.min(self.open().saturating_sub(1) as usize));
        self.is_reviewed = self.open() > 1;
        self.is_reviewed
    }

    /// Returns true if the caller has to call [`close_last`](Self::close_last) until that returns `None`.
    pub(super) fn begin_idle_timer(&mut self) -> bool {
        self.concurrency.is_auto() && self.senders == 0 && !std::mem::replace(&mut self.has_idle_timer, true)
    }

    /// Closes all connections if the endpoint has been unused for long enough. Otherwise returns when to check again.
    pub(super) fn close_last(&mut self) -> Option<Instant> {
        self.idle.retain(|(_, since)| since.elapsed() < LAST_IDLE_TIMEOUT);
        let last_used = if self.senders > 0 { Some(Instant::now()) } else { self.idle.last().map(|(_, since)| *since) };
        self.has_idle_timer = last_used.is_some();
        last_used.map(|at| at + LAST_IDLE_TIMEOUT)
    }

    fn is_work_waiting(&self) -> bool {
        count(self.ready.len()) > self.senders - self.serving
    }

    fn allowed(&self) -> u32 {
        let mut limit = self.concurrency.limit();
        if self.concurrency.is_auto() {
            limit = limit.max(self.hosts) + self.overdue.min(limit);
        }
        if limit == 1 || self.health.is_serial() { 1 } else { limit.min(self.concurrency.ceiling(Instant::now())) }
    }

    /// Only an endpoint's sole connection may reconnect without a probe.
    fn is_usable(&self, connection: &mut Connection) -> bool {
        let is_sole = if self.health.is_down() { self.senders == 1 } else { self.open() == 1 && !self.is_probing };
        connection.is_new || is_sole || connection.caller.is_connected()
    }
}

fn count(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}
