//! The traits between the senders and the network.

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use hqueue_delivery::Epoch;
use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::stored::StoredSlice;
use hqueue_protocol::tls::WriteProgress;
use parking_lot::Mutex;

use super::bodies::Bodies;
use super::job::Job;
use super::link::Link;
use super::spec::EndpointSpec;
use crate::subscription::outcome::{Exchange, Outcome};

/// How long an empty call may take when detecting the dialect or testing an extra connection.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The memory of a sender's task and a plain socket.
pub const CONNECTION_BYTES: usize = 8 << 10;
/// What TLS adds to that.
pub const TLS_BYTES: usize = 24 << 10;

/// One batch on its way to an endpoint.
pub struct Outgoing<'a> {
    /// Alive at least until `may_free` is set.
    pub bodies: Weak<Bodies>,
    pub partition: i16,
    pub messages: u32,
    /// Which attempt this is for the first message, from 1.
    pub attempt: u32,
    /// Set for a worker that has named its tasks.
    pub is_last_attempt: Option<bool>,
    /// Only a worker is told these two.
    pub epoch: Option<Epoch>,
    pub may_have_run: bool,
    /// Whether a sequential transport may start another request.
    pub may_continue: &'a (dyn Fn() -> bool + Sync),
    /// Set by the transport once it has written the bodies, or holds a reservation for those that it has not.
    pub may_free: AtomicBool,
    /// Set by a sequential transport or a stream: how many messages are consumed so far. It holds even if the call fails or is cancelled.
    pub acknowledged: AtomicU32,
    pub exchange: Mutex<Exchange>,
}

#[derive(Debug)]
pub struct PingError {
    pub reason: String,
    /// Something accepted the connection, but did not speak the protocol.
    pub is_undetected: bool,
}

/// One connection to an endpoint, opened on first use and reopened when needed. It carries one call at a time.
pub trait Transport: Debug + Send {
    /// Cancelling closes the connection.
    fn send<'a>(&'a mut self, call: &'a Outgoing<'a>) -> BoxFuture<'a, Outcome>;

    /// Sends one message that is in no partition, and returns the response without judging it. The error says why there is none.
    fn send_test(&mut self, _message: StoredSlice) -> BoxFuture<'_, Result<TestResponse, String>> {
        Box::pin(std::future::ready(Err("only a webhook takes test events".to_owned())))
    }

    /// The job that the last call has left running on a worker. If there is one, it decides the outcome of that call.
    fn take_job(&mut self) -> Option<Box<Job>> {
        None
    }

    /// Checks that the endpoint is reachable, without sending a message. Returns true if its handler answered.
    fn ping(&mut self) -> BoxFuture<'_, Result<bool, PingError>>;

    /// Checks that the server will serve this extra connection. Servers with a fixed number of threads accept some that they never do.
    fn probe(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(async { matches!(tokio::time::timeout(PROBE_TIMEOUT, self.ping()).await, Ok(Ok(_))) })
    }

    /// Whether the next call can do without another probe.
    fn is_connected(&mut self) -> bool;

    /// Counts the bytes that its socket accepts, if it has one of its own.
    fn write_progress(&self) -> Option<WriteProgress> {
        None
    }

    /// For a transport without probes: the next call is on a connection that the server has never served.
    fn is_unproven(&self) -> bool {
        false
    }

    /// For a transport without probes: frees the server's thread for such a call on another connection.
    fn make_room(&mut self) {}
}

/// A webhook's response to a test event.
#[derive(Debug)]
pub struct TestResponse {
    pub status: u16,
    /// Its start, without secrets.
    pub body: String,
}

/// What is at the other end. `endpoint::policy` derives every difference in treatment from this.
#[derive(Clone, Debug)]
pub enum EndpointKind {
    /// A Thrift server, with a connection for each call.
    Server,
    /// A consumer that gets all calls on one stream.
    Stream,
    /// A consumer that runs jobs, with its stream.
    Worker(Arc<Link>),
    Webhook,
}

/// What the connections to one endpoint share.
pub trait Connector: Debug + Send + Sync {
    fn transport(self: Arc<Self>) -> Box<dyn Transport>;

    fn kind(&self) -> EndpointKind {
        EndpointKind::Server
    }

    /// The approximate memory of one connection with a call in flight, without the messages.
    fn connection_bytes(&self) -> usize {
        CONNECTION_BYTES
    }

    /// The number of addresses behind the host name, if connections should be spread over them.
    fn hosts(&self) -> u32 {
        1
    }

    /// Whether the latest connection failed at the broker's own proxy, so that the endpoint is not to blame.
    fn is_cut_off(&self) -> bool {
        false
    }
}

/// Chooses the transport of each endpoint.
pub trait Transports: Debug + Send + Sync {
    fn connector(&self, spec: &EndpointSpec, options: &SubscriptionConfig, queue: &str, subscriber: &str) -> Arc<dyn Connector>;
}
