//! The open connections of one endpoint, and when idle ones are closed.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::client::Deadline;
use tokio::time::Instant;

use crate::subscription::flow::ConnectionAccount;
use crate::subscription::transport::{Connector, Transport};

/// `auto` closes extra connections that were unused for this long, because each may occupy a thread of the server.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// It closes the last one later, so that a single-threaded server can serve its other clients.
const LAST_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct Connection {
    pub transport: Box<dyn Transport>,
    /// What created the transport. New options replace an endpoint's connector.
    pub connector: Arc<dyn Connector>,
    /// The timer for the checks of a slow call.
    pub deadline: Deadline,
    pub is_new: bool,
}

/// A connection is either idle or lent to a sender.
#[derive(Debug)]
pub struct ConnectionSet {
    /// Most recently used last.
    idle: Vec<(Connection, Instant)>,
    lent: u32,
    shares_socket: bool,
    is_probing: bool,
    is_reviewed: bool,
    has_idle_timer: bool,
    memory: ConnectionAccount,
}

impl ConnectionSet {
    pub const fn new(shares_socket: bool, memory: ConnectionAccount) -> Self {
        Self { idle: Vec::new(), lent: 0, shares_socket, is_probing: false, is_reviewed: false, has_idle_timer: false, memory }
    }

    pub fn open(&self) -> u32 {
        let open = self.lent.saturating_add(u32::try_from(self.idle.len()).unwrap_or(u32::MAX));
        if self.shares_socket { open.min(1) } else { open }
    }

    pub const fn lent(&self) -> u32 {
        self.lent
    }

    /// The most connections that the broker's memory allows.
    pub fn memory_limit(&self) -> u32 {
        self.memory.limit()
    }

    /// Whether a sender can have a connection without a probe.
    pub const fn can_lend(&self) -> bool {
        !self.idle.is_empty() || self.shares_socket || (self.lent == 0 && !self.is_probing)
    }

    /// Returns `None` if the sender has to open the connection itself.
    pub fn lend(&mut self) -> Option<Connection> {
        self.lent += 1;
        self.idle.pop().map(|(connection, _)| connection)
    }

    /// Ends a loan. The connection stays open if no more than `ceiling` are.
    pub fn take_back(&mut self, connection: Option<Connection>, ceiling: u32) {
        let is_kept = self.open() <= ceiling && (self.shares_socket || self.memory.may_idle());
        if is_kept && let Some(connection) = connection {
            self.idle.push((connection, Instant::now()));
        }
        self.lent -= 1;
    }

    /// Only an endpoint's sole connection may reconnect without a probe.
    pub fn is_usable(&self, connection: &mut Connection, is_down: bool) -> bool {
        let is_sole = if is_down { self.lent == 1 } else { self.open() == 1 && !self.is_probing };
        connection.is_new || is_sole || connection.transport.is_connected()
    }

    /// Closes idle connections until no more than `most` are open.
    pub fn shrink_to(&mut self, most: u32) {
        self.idle.truncate(most.saturating_sub(self.lent) as usize);
    }

    /// Probes run one at a time, so that at most one unserved socket is left in the server's backlog.
    pub const fn begin_probe(&mut self) -> bool {
        !std::mem::replace(&mut self.is_probing, true)
    }

    pub fn end_probe(&mut self, connection: Option<Connection>) {
        self.is_probing = false;
        if let Some(connection) = connection {
            self.idle.push((connection, Instant::now()));
        }
    }

    /// Returns true if the caller has to call [`close_idle`](Self::close_idle) periodically, until that returns false.
    pub fn begin_reviews(&mut self) -> bool {
        self.open() > 1 && !std::mem::replace(&mut self.is_reviewed, true)
    }

    /// Closes extra connections that are unused. Returns whether any extra ones remain to be reviewed.
    pub fn close_idle(&mut self, is_auto: bool) -> bool {
        let unused = self.idle.partition_point(|(_, since)| is_auto && since.elapsed() >= IDLE_TIMEOUT);
        self.idle.drain(..unused.min(self.open().saturating_sub(1) as usize));
        self.is_reviewed = is_auto && self.open() > 1;
        self.is_reviewed
    }

    /// Returns true if the caller has to call [`close_last`](Self::close_last) until that returns `None`.
    pub const fn begin_idle_timer(&mut self) -> bool {
        self.lent == 0 && !std::mem::replace(&mut self.has_idle_timer, true)
    }

    /// Closes all connections if the endpoint has been unused for long enough. Otherwise returns when to check again.
    /// A fixed number of connections stays open, unless their memory is scarce at that moment.
    pub fn close_last(&mut self, is_auto: bool) -> Option<Instant> {
        let is_recent = |since: &Instant| since.elapsed() < LAST_IDLE_TIMEOUT;
        if is_auto || !self.memory.may_stay() {
            self.idle.retain(|(_, since)| is_recent(since));
        }
        let last_idle = self.idle.last().map(|(_, since)| *since).filter(is_recent);
        let last_used = if self.lent > 0 { Some(Instant::now()) } else { last_idle };
        self.has_idle_timer = last_used.is_some();
        last_used.map(|at| at + LAST_IDLE_TIMEOUT)
    }

    /// On a stream, only the calls in flight take memory. A sender that waits for the endpoint to come back has no socket.
    pub fn account(&mut self, is_down: bool) {
        self.memory.set_open(self.open().max(self.lent).saturating_sub((is_down && self.idle.is_empty()).into()));
    }
}
