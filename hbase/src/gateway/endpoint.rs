//! One gateway: its connections, and whether HBase answers through it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::dial::{DialOptions, Dialer};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::args::table_of;
use super::connection::{CallError, Connection};
use super::probe::{Found, identify};
use super::reply::check;
use super::{GatewayError, GatewayOptions};

/// Every HBase has this table, and every user may read it.
pub(super) const META: &[u8] = b"hbase:meta";

#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) address: String,
    options: GatewayOptions,
    dialer: Dialer,
    /// Notified when the gateway goes down or comes back.
    changes: Arc<Notify>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    idle: Vec<Connection>,
    /// A connection failed, so other gateways are preferred until then.
    rests_until: Option<Instant>,
    /// When a region server last answered through this gateway, and for which table.
    answered_at: Instant,
    answered_table: Vec<u8>,
    /// Why the last probe failed, if nothing was answered since.
    down: Option<String>,
}

impl Endpoint {
    pub(super) fn new(address: &str, options: &GatewayOptions, changes: &Arc<Notify>) -> Self {
        let state =
            State { idle: Vec::new(), rests_until: None, answered_at: Instant::now(), answered_table: Vec::new(), down: None };
        Self {
            address: address.to_owned(),
            options: options.clone(),
            dialer: Dialer::new(address, DialOptions::default()),
            changes: Arc::clone(changes),
            state: Mutex::new(state),
        }
    }

    /// Lower is better.
    pub(super) fn rank(&self, now: Instant) -> (bool, bool) {
        let state = self.state.lock();
        (state.down.is_some(), state.rests_until.is_some_and(|until| until > now))
    }

    pub(super) fn why_down(&self) -> Option<String> {
        self.state.lock().down.clone()
    }

    pub(super) fn silent_for(&self) -> Duration {
        self.state.lock().answered_at.elapsed()
    }

    pub(super) fn answered_table(&self) -> Vec<u8> {
        self.state.lock().answered_table.clone()
    }

    /// Marks the gateway as down, unless it has answered since `probed_at`.
    pub(super) fn probe_failed(&self, probed_at: Instant, reason: &str) {
        let mut state = self.state.lock();
        if state.answered_at <= probed_at && state.down.replace(reason.to_owned()).is_none() {
            state.idle.clear();
            drop(state);
            let gateway = &self.address;
            tracing::warn!(
                gateway,
                reason,
                event = "hbase_gateway_unreachable",
                "a gateway of HBase does not answer: it is passed over while another does"
            );
            self.changes.notify_waiters();
        }
    }

    /// An idle connection that is still open, or a new one.
    pub(super) async fn connect(&self) -> io::Result<Connection> {
        let idle = || self.state.lock().idle.pop();
        while let Some(mut connection) = idle() {
            if connection.inner.is_quiet() && !connection.inner.lease.is_expired() {
                return Ok(connection);
            }
        }
        self.open().await.inspect_err(|_| self.rest())
    }

    async fn open(&self) -> io::Result<Connection> {
        let GatewayOptions { connect_timeout, call_timeout, max_reply_bytes, .. } = self.options;
        let mut connection = Connection::open(&self.dialer, connect_timeout, max_reply_bytes).await?;
        // Checked for each connection: a gateway can start, or be replaced, after the broker has.
        match identify(&mut connection, connect_timeout, call_timeout).await {
            Ok(Found::Thrift2) => Ok(connection),
            Ok(other) | Err(other) => {
                connection.inner.lease.report_failure();
                Err(io::Error::other(format!("found {other}")))
            }
        }
    }

    /// Makes one call. Dropping the future closes the connection.
    pub(super) async fn call(&self, mut connection: Connection, method: &str, args: &Bytes) -> Result<Bytes, GatewayError> {
        let (address, patience) = (&self.address, self.options.call_timeout);
        let reason = match timeout(patience, connection.call(method, args.clone())).await {
            Ok(Ok(body)) => {
                let result = check(body);
                // A gateway that cannot reach HBase answers too, with an error that can be retried.
                let is_from_hbase = matches!(result, Ok(_) | Err(GatewayError::Failed { can_retry: false, .. }));
                self.answered(connection, table_of(args).filter(|_| is_from_hbase));
                return result;
            }
            Ok(Err(CallError::Exception(reason))) => {
                self.answered(connection, None);
                return Err(GatewayError::Foreign { reason: format!("{address}: {reason}") });
            }
            Ok(Err(CallError::Broken(reason))) => reason,
            Err(_) => format!("timed out after {patience:?}"),
        };
        connection.inner.lease.report_failure();
        self.rest();
        Err(GatewayError::Unanswered { reason: format!("{address}: {reason}") })
    }

    /// `table` is set if the answer came from one of its regions.
    fn answered(&self, connection: Connection, table: Option<&[u8]>) {
        let mut state = self.state.lock();
        // One more for the probe.
        if state.idle.len() <= self.options.connections {
            state.idle.push(connection);
        }
        let Some(table) = table else { return };
        state.answered_at = Instant::now();
        if table != META {
            table.clone_into(&mut state.answered_table);
        }
        if state.down.take().is_some() {
            state.rests_until = None;
            drop(state);
            tracing::info!(gateway = self.address, "HBase gateway recovered");
            self.changes.notify_waiters();
        }
    }

    /// Its other connections may have ended as well.
    fn rest(&self) {
        let mut state = self.state.lock();
        state.rests_until = Some(Instant::now() + self.options.rest);
        state.idle.clear();
    }
}
