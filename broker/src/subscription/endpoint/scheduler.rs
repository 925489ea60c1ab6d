//! Matches an endpoint's ready sources with its connections.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Capacity, TaskList};
use tokio::time::Instant;

use super::connections::{Connection, ConnectionSet};
use super::ready::ReadyQueue;
use super::shares::CallShares;
use super::source::Source;
use crate::subscription::flow::{CallEnd, FlowPolicy, Load, Measured};
use crate::subscription::health::{Health, State, Trial};
use crate::subscription::outcome::Outcome;

/// A receiver reopens its TCP window in steps of 64 KiB or more, so even a steady one pauses.
const INITIAL_WRITE_GRACE: Duration = Duration::from_millis(500);

/// A task that the endpoint has to start.
#[derive(Debug)]
pub enum Start {
    /// A sender on an idle connection, or on the endpoint's first one.
    Sender(Option<Connection>),
    /// A probe of an extra connection.
    Probe,
}

/// What a sender does next.
#[derive(Debug)]
pub enum Task {
    Serve {
        source: Arc<dyn Source>,
        capacity: Capacity,
        free_slots: u32,
    },
    /// Wait until the endpoint takes calls again.
    Recover,
}

/// A call in flight.
#[derive(Debug)]
pub struct ActiveCall {
    pub trial: Trial,
    pub measured: Measured,
    /// It runs in quarantine, and as far apart from other calls as its attempt needs.
    pub is_apart: bool,
}

impl ActiveCall {
    /// Leaves the time until now out of the call's duration.
    pub fn restart(&mut self) {
        let now = Instant::now();
        self.trial.started = now;
        self.measured.started = now;
        self.measured.progressed = now;
    }
}

/// What a worker knows about the queue that it shares with others.
#[derive(Debug, Default)]
pub struct Shared {
    pub waiting: u32,
    /// The slots of all workers, per ready source.
    pub slots: u32,
    /// The free slots of the other workers with its tasks.
    pub free_slots: u32,
    /// The partition that it was last given.
    pub last_partition: i16,
}

#[derive(Debug)]
pub struct Scheduler {
    pub health: Health,
    /// The log says that the endpoint is unhealthy.
    pub is_reported: bool,
    /// A suspect's last attempt has the consumer to itself.
    pub is_reserved: bool,
    /// That attempt is one of its calls, and waits for the others to end.
    pub is_settling: bool,
    reviewed_state: State,
    pub ready: ReadyQueue,
    pub connections: ConnectionSet,
    /// Senders that are serving a source.
    serving: u32,
    pub flow: Box<dyn FlowPolicy>,
    pub shared: Shared,
    /// Its first ping does not wait for a message.
    is_greeting: bool,
    is_closed: bool,
    write_grace: Duration,
}

impl Scheduler {
    pub fn new(flow: Box<dyn FlowPolicy>, health: Health, connections: ConnectionSet) -> Self {
        Self {
            health,
            is_reported: false,
            is_reserved: false,
            is_settling: false,
            reviewed_state: State::Healthy,
            ready: ReadyQueue::default(),
            connections,
            serving: 0,
            flow,
            shared: Shared::default(),
            is_greeting: health.needs_ping(),
            is_closed: false,
            write_grace: INITIAL_WRITE_GRACE,
        }
    }

    /// A silent, reserved or paused consumer counts as down, although it keeps its jobs.
    pub fn state(&self, now: Instant) -> State {
        let is_paused = self.flow.paused_until(now).is_some();
        if self.is_reserved || is_paused || self.flow.is_silent() { State::Down } else { self.health.state(now) }
    }

    /// The end of a wait that the consumer has asked for, or that it needs to catch up.
    pub fn paused_until(&self, now: Instant) -> Option<Instant> {
        self.health.deferred_until(now).max(self.flow.paused_until(now))
    }

    /// Ends that wait and the backoff.
    pub fn resume(&mut self) {
        self.health.resume();
        self.flow.resume();
    }

    /// Its state as a substitute. A consumer that is full is no better than one that is failing.
    pub fn state_as_substitute(&self, now: Instant) -> State {
        let (busy, slots) = self.load(now);
        let best = if self.flow.is_full(busy, slots) { State::Suspect } else { State::Healthy };
        self.state(now).max(best)
    }

    /// The previous and the current state, if they differ.
    pub fn state_change(&mut self) -> Option<(State, State)> {
        let now = self.state(Instant::now());
        let before = std::mem::replace(&mut self.reviewed_state, now);
        (before != now).then_some((before, now))
    }

    pub const fn is_busy(&self) -> bool {
        self.connections.lent() > 0
    }

    /// The sources that it is serving or has queued, and how many it can serve at a time.
    pub fn load(&self, now: Instant) -> (u32, u32) {
        (self.serving + self.ready.count(), if self.is_closed { 0 } else { self.allowed_at(now) })
    }

    /// Removes the ready sources for which it has no free slot.
    pub fn take_surplus(&mut self, now: Instant) -> ReadyQueue {
        self.ready.split_off(self.allowed_at(now).saturating_sub(self.serving))
    }

    /// Returns the ready sources.
    pub fn close(&mut self) -> ReadyQueue {
        self.is_closed = true;
        self.connections.shrink_to(0);
        self.account();
        std::mem::take(&mut self.ready)
    }

    /// Has to follow every task and probe, since it also counts the connections.
    pub fn dispatch(&mut self) -> Option<Start> {
        let start = self.start();
        self.account();
        start
    }

    fn start(&mut self) -> Option<Start> {
        if self.is_closed || !(self.is_work_waiting() || self.is_greeting()) || self.connections.lent() >= self.allowed() {
            return None;
        }
        if self.connections.can_lend() {
            return Some(Start::Sender(self.connections.lend()));
        }
        let may_grow = self.health.has_answered() || self.flow.may_connect_unanswered();
        (may_grow && self.begin_probe()).then_some(Start::Probe)
    }

    /// Takes back the connection and returns `None` if the sender should exit.
    pub fn next_task(
        &mut self,
        mut connection: Connection,
        shares: &CallShares,
        tasks: Option<&TaskList>,
    ) -> Option<(Task, Connection)> {
        if self.flow.is_starved() {
            connection.transport.make_room();
        }
        let is_usable = !self.is_closed && self.connections.is_usable(&mut connection, self.health.needs_ping());
        if is_usable && let Some(task) = self.find_task(shares, tasks) {
            if matches!(task, Task::Recover) {
                self.account();
            }
            return Some((task, Connection { is_new: false, ..connection }));
        }
        self.connections.take_back(is_usable.then_some(connection), self.ceiling(Instant::now()));
        None
    }

    fn find_task(&mut self, shares: &CallShares, tasks: Option<&TaskList>) -> Option<Task> {
        let now = Instant::now();
        let allowed = self.allowed_at(now);
        if self.connections.lent() > allowed {
            return None;
        }
        if self.flow.paused_until(now).is_some() {
            return Some(Task::Recover);
        }
        if !self.health.takes_calls(now) {
            // An endpoint that has failed is pinged even without work, which may have been routed away or dead-lettered.
            let has_failed = self.health.is_failing() || self.health.state(now) == State::Down;
            return (has_failed || !self.ready.is_empty() || self.is_greeting()).then_some(Task::Recover);
        }
        let parallelism = self.flow.parallelism(self.health.calls()).min(allowed);
        let connections = parallelism.div_ceil(self.ready.count().max(1)).max(self.shared.slots).max(1);
        let source = self.take_ready(shares, tasks, now)?;
        let free_slots = allowed.saturating_sub(self.serving).max(1) + self.shared.free_slots;
        self.serving += 1;
        let allowed = allowed.saturating_sub(self.ready.count());
        // In serial mode, each partition waits for a call of every other one (`simulation::workloads`,
        // `serial_mode_ends_soon_after_calls_have_timed_out_together`).
        let load = Load { calls: self.serving, allowed, connections, keep_short: self.health.is_serial(now) };
        Some(Task::Serve { source, capacity: self.flow.capacity(load), free_slots })
    }

    /// The ready source whose turn it is.
    pub fn take_ready(&mut self, shares: &CallShares, tasks: Option<&TaskList>, now: Instant) -> Option<Arc<dyn Source>> {
        match shares.pick(self.ready.partitions(), tasks, now) {
            Some(partition) => self.ready.pop_partition(partition),
            None => self.ready.pop(),
        }
    }

    /// Ends a [`Task::Serve`]. Comes before the source is requeued, so that no second sender is started for it.
    pub fn end_task(&mut self) {
        self.serving -= 1;
    }

    /// `None` if the endpoint has failed or was closed while the batch was being read.
    pub fn begin_call(&mut self, messages: u32, bytes: usize) -> Option<ActiveCall> {
        let now = Instant::now();
        let must_wait = !self.health.takes_calls(now) || (self.health.is_serial(now) && self.connections.lent() > 1);
        (!self.is_closed && !must_wait).then(|| self.activate(messages, bytes, now))
    }

    /// Starts a call for a job that is already running. The caller holds a lent connection until it ends.
    pub fn begin_adopted(&mut self, messages: u32) -> ActiveCall {
        self.serving += 1;
        self.connections.lend();
        self.activate(messages, 0, Instant::now())
    }

    fn activate(&mut self, messages: u32, bytes: usize, now: Instant) -> ActiveCall {
        let measured = Measured::new(messages, bytes, self.health.calls(), now);
        ActiveCall { trial: self.health.begin(now), measured, is_apart: false }
    }

    /// Returns true if the call has just become late, and may get another connection beside it.
    pub fn check_late(&mut self, active: &mut ActiveCall) -> bool {
        let is_late = self.flow.check_late(&mut active.measured);
        if is_late && self.flow.is_starved() {
            self.connections.shrink_to(0);
        }
        is_late && self.flow.fixed_limit().is_none()
    }

    /// Whether ready messages wait for one of the connections that the options or the broker allow.
    pub fn lacks_connections(&self) -> bool {
        let most = self.ceiling(Instant::now()).min(self.flow.fixed_limit().unwrap_or(u32::MAX));
        self.is_work_waiting() && self.connections.lent() >= most
    }

    /// Whether a sender has taken a source, and has not started its call.
    pub const fn is_preparing(&self) -> bool {
        self.serving > self.health.calls()
    }

    /// How long a write may make no progress while others need its memory.
    pub const fn write_grace(&self) -> Duration {
        self.write_grace
    }

    /// The grace period doubles each time, so that a receiver that pauses for longer still gets through.
    pub fn on_write_stalled(&mut self) {
        self.write_grace = self.write_grace.saturating_mul(2);
    }

    /// Adapts the batch size and the number of connections.
    pub fn end_call(&mut self, active: &ActiveCall, outcome: &Outcome, hosts: u32) {
        let waiting = self.waiting() + self.shared.waiting;
        let in_flight = self.health.calls();
        self.flow.end_call(CallEnd { call: &active.measured, outcome, now: Instant::now(), in_flight, waiting, hosts });
        match *outcome {
            Outcome::Consumed(_) => {
                self.write_grace = self.write_grace.min(INITIAL_WRITE_GRACE.max(active.measured.started.elapsed() * 2))
            }
            Outcome::Doubtful { doubt, .. } if doubt.can_ping || doubt.has_timed_out => self.connections.shrink_to(0),
            Outcome::Unsent(_) => self.connections.shrink_to(0),
            _ => {}
        }
    }

    pub fn on_ping_answered(&mut self, is_proof: bool) {
        self.health.on_ping_answered(is_proof);
        self.flow.on_recovered();
        self.is_greeting = false;
    }

    pub fn begin_probe(&mut self) -> bool {
        !self.health.needs_ping() && self.connections.begin_probe()
    }

    pub fn end_probe(&mut self, is_served: bool, connection: Option<Connection>) {
        self.connections.end_probe(if self.is_closed { None } else { connection });
        if !is_served {
            let now = Instant::now();
            self.flow.on_probe_failed(self.connections.open(), now);
            self.connections.shrink_to(self.flow.max_connections(now));
        }
    }

    /// See [`ConnectionSet::begin_reviews`].
    pub fn begin_reviews(&mut self) -> bool {
        self.is_auto() && self.connections.begin_reviews()
    }

    /// See [`ConnectionSet::close_idle`].
    pub fn close_idle(&mut self) -> bool {
        let has_more = self.connections.close_idle(self.is_auto());
        self.account();
        has_more
    }

    /// See [`ConnectionSet::close_last`].
    pub fn close_last(&mut self) -> Option<Instant> {
        let next_check = self.connections.close_last(self.is_auto());
        self.account();
        next_check
    }

    fn is_work_waiting(&self) -> bool {
        self.waiting() > 0
    }

    /// Ready sources that no sender is about to take.
    fn waiting(&self) -> u32 {
        self.ready.count().saturating_sub(self.connections.lent() - self.serving)
    }

    const fn is_greeting(&self) -> bool {
        self.is_greeting && self.health.needs_ping()
    }

    fn is_auto(&self) -> bool {
        self.flow.fixed_limit().is_none()
    }

    fn allowed(&self) -> u32 {
        self.allowed_at(Instant::now())
    }

    /// How many senders may run: the policy's number, as far as the endpoint's health and the connections allow.
    fn allowed_at(&self, now: Instant) -> u32 {
        // A ping needs none of the consumer's slots.
        if self.health.needs_ping() {
            return 1;
        }
        if self.is_reserved {
            return 0;
        }
        let calls = self.flow.calls(self.health.calls());
        if calls <= 1 || self.health.is_serial(now) { calls.min(1) } else { calls.min(self.ceiling(now)) }
    }

    /// The most connections that both the server and the broker's memory allow.
    fn ceiling(&self, now: Instant) -> u32 {
        self.flow.max_connections(now).min(self.connections.memory_limit())
    }

    fn account(&mut self) {
        self.connections.account(self.health.needs_ping() && self.serving == 0);
    }
}
