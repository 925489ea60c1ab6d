//! The client: one connection at a time to one of several addresses.

mod pending;
mod repeat;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub use self::pending::PendingCall;
use self::repeat::OnSilence;
pub use self::repeat::Pipeline;
use super::addresses::{Addresses, ChangingAddresses};
use super::connection::{Connection, ReplyLimits};
use super::credentials::Credentials;
use super::health::{self, CHECK_INTERVAL, Health, IdlePing};
use super::{ClientError, FIRST_PATIENCE};
use crate::dial::{DialOptions, Dialer};
use crate::generated::HQueueError;
use crate::rpc::Method;
use crate::wire::Protocol;

/// When no broker has a session, a client stays with one for this long before it looks again.
const SETTLE_FOR: Duration = Duration::from_secs(1);

/// Where a client connects to, and how long it waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    /// `host:port` of one or more brokers; tried in turn, beginning with the one that worked last.
    pub addresses: Vec<String>,
    /// For a connection to be made, all addresses together. Default 3 s.
    pub connect_timeout: Duration,
    /// From the call to its reply, connecting included. Default 30 s.
    pub call_timeout: Duration,
    /// Largest reply that is taken, in bytes. Default 32 MiB: twice what a broker sends.
    pub max_reply_bytes: usize,
}

impl ClientOptions {
    #[must_use]
    pub fn new(addresses: Vec<String>) -> Self {
        Self {
            addresses,
            connect_timeout: Duration::from_secs(3),
            call_timeout: Duration::from_secs(30),
            max_reply_bytes: 32 * 1024 * 1024,
        }
    }
}

/// Calls a broker. Clones share the connection; it ends with the last of them.
#[derive(Clone, Debug)]
pub struct RpcClient {
    shared: Arc<Shared>,
    call_timeout: Duration,
    on_silence: OnSilence,
}

impl Shared {
    fn can_fail_over(&self) -> bool {
        self.health.patience.get().is_some() && self.addresses.count() > 1
    }

    /// Completes once the connection's broker has stopped answering pings, and returns how long the last one was given.
    fn silence<'a>(&'a self, connection: &'a Connection) -> BoxFuture<'a, Duration> {
        Box::pin(async move {
            let address = connection.address();
            loop {
                let is_the_only_one = matches!(self.addresses, Addresses::Changing(_))
                    && self.addresses.count() <= 1
                    && self.addresses.has(address);
                if let Some(&patience) = self.health.patience.get().filter(|_| !is_the_only_one) {
                    let open = async {
                        let dialer = self.credentials.dialer(address, &self.dial);
                        Connection::open(address, &dialer, &self.credentials, patience * 2, self.reply_limits.clone()).await
                    };
                    if self.health.check(connection, open).await {
                        return patience;
                    }
                }
                sleep(CHECK_INTERVAL).await;
            }
        })
    }

    /// Leaves a broker that has no session. Returns false if the others had none either a moment ago.
    fn leave(&self, connection: &Arc<Connection>) -> bool {
        self.health.avoid(connection.address());
        // Waiting for the lock could block on a caller that is not being polled. Its holder is most likely reconnecting.
        let Ok(mut slot) = self.slot.try_lock() else { return true };
        if slot.settled_until.is_some_and(|until| Instant::now() < until) {
            return false;
        }
        slot.connection.take_if(|current| Arc::ptr_eq(current, connection));
        true
    }
}

#[derive(Debug)]
struct Shared {
    addresses: Addresses,
    dial: DialOptions,
    credentials: Credentials,
    connect_timeout: Duration,
    reply_limits: ReplyLimits,
    slot: Mutex<Slot>,
    health: Arc<Health>,
    /// Attempts to connect that failed. Whoever waited for one that fails shares its error in place of a further attempt.
    failures: AtomicU64,
    reorders: AtomicBool,
    replaces_silent: AtomicBool,
}

#[derive(Debug, Default)]
struct Slot {
    connection: Option<Arc<Connection>>,
    idle_ping: IdlePing,
    /// The address that worked last: tried first.
    preferred: Option<String>,
    /// It was left: tried last.
    left: bool,
    /// Set if the connection is to a broker without a session, for lack of a better one.
    settled_until: Option<Instant>,
    last_failure: Option<ClientError>,
    dialers: HashMap<String, Dialer>,
}

impl RpcClient {
    /// Connects to nothing yet.
    #[must_use]
    pub fn new(options: ClientOptions) -> Self {
        Self::with_dial_options(&options, DialOptions::default())
    }

    /// Like [`RpcClient::new`], with another resolver or connection age.
    #[must_use]
    pub fn with_dial_options(options: &ClientOptions, dial: DialOptions) -> Self {
        Self::of(Addresses::Fixed(options.addresses.clone()), options, dial)
    }

    /// The same, with addresses that change; those of the options do not count. A call that finds none waits for one as long as it may
    /// take to connect. A connection to a broker that is not among them any more takes no new calls, unless none is left.
    #[must_use]
    pub fn following(addresses: ChangingAddresses, options: &ClientOptions) -> Self {
        Self::of(Addresses::Changing(addresses), options, DialOptions::default())
    }

    fn of(addresses: Addresses, options: &ClientOptions, dial: DialOptions) -> Self {
        let ClientOptions { connect_timeout, call_timeout, max_reply_bytes, .. } = *options;
        let (slot, failures) = (Mutex::default(), AtomicU64::new(0));
        let (credentials, health) = (Credentials::default(), Arc::default());
        let reply_limits = ReplyLimits { max_bytes: max_reply_bytes, large: None };
        let shared = Shared {
            addresses,
            dial,
            credentials,
            connect_timeout,
            reply_limits,
            slot,
            health,
            failures,
            reorders: false.into(),
            replaces_silent: false.into(),
        };
        Self { shared: Arc::new(shared), call_timeout, on_silence: OnSilence::Wait }
    }

    /// A client with the same options and its own connection, which uses `credentials`.
    #[must_use]
    pub fn with_credentials(&self, credentials: Credentials) -> Self {
        self.derive(credentials, self.shared.reply_limits.clone())
    }

    /// A client with its own connection. Together with the clients that are made from it, it receives at most `count` replies of more
    /// than 64 KiB at a time. The others wait in their sockets.
    #[must_use]
    pub fn with_large_replies(&self, count: usize) -> Self {
        let large = Some(Arc::new(Semaphore::new(count.clamp(1, Semaphore::MAX_PERMITS))));
        self.derive(self.shared.credentials.clone(), ReplyLimits { large, ..self.shared.reply_limits })
    }

    fn derive(&self, credentials: Credentials, reply_limits: ReplyLimits) -> Self {
        let shared = Shared {
            addresses: self.shared.addresses.clone(),
            dial: self.shared.dial.clone(),
            credentials,
            reply_limits,
            slot: Mutex::default(),
            health: Arc::clone(&self.shared.health),
            failures: AtomicU64::new(0),
            reorders: false.into(),
            replaces_silent: false.into(),
            ..*self.shared
        };
        Self { shared: Arc::new(shared), ..*self }
    }

    /// From now on, pings the broker while a call waits, and fails the call if a ping goes unanswered for `patience`. Of several
    /// brokers, prefers one that answers and has a ZooKeeper session, and repeats there a call that was refused for lack of one.
    ///
    /// Also applies to clones, and to clients made by [`with_credentials`](Self::with_credentials). Only the first call has an effect.
    pub fn leave_silent_brokers(&self, patience: Duration) {
        self.shared.health.patience.get_or_init(|| patience);
    }

    /// From now on, pings a connection that has been idle before using it, and replaces it if there is no reply. This applies to the same
    /// clients as [`leave_silent_brokers`](Self::leave_silent_brokers).
    pub fn ping_idle_connections(&self) {
        self.shared.health.pings_idle.store(true, Ordering::Relaxed);
    }

    /// From now on, lets the broker answer puts in any order, so that one queue cannot delay another. This also applies to clones.
    pub fn reorder_replies(&self) {
        self.shared.reorders.store(true, Ordering::Relaxed);
    }

    /// Whether so many calls are in flight that a new one would mostly wait. This is only a hint.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.shared.slot.try_lock().is_ok_and(|slot| slot.connection.as_ref().is_some_and(|connection| connection.is_crowded()))
    }

    /// The same connection with another time for a call.
    #[must_use]
    pub fn with_call_timeout(&self, call_timeout: Duration) -> Self {
        Self { shared: Arc::clone(&self.shared), call_timeout, ..*self }
    }

    /// Calls a method.
    ///
    /// A dropped future does not stop the broker from carrying the call out; the connection stays usable.
    pub async fn call<M: Method>(&self, args: &M::Args) -> Result<M::Success, ClientError> {
        Ok(self.call_with_refusal::<M>(args).await??)
    }

    /// Like [`call`](Self::call), but returns a refusal with its reason.
    pub async fn call_with_refusal<M: Method>(&self, args: &M::Args) -> Result<Result<M::Success, HQueueError>, ClientError> {
        let (body, address) = self.exchange(M::name_for(args), M::encode_args(Protocol::Binary, args).into()).await?;
        M::decode_result(Protocol::Binary, &body).map_err(|e| ClientError::BadReply { address, reason: e.to_string() })
    }

    /// Has a broker do its own part of a call, without asking others: for calls between brokers.
    pub async fn call_owner<M: Method>(&self, args: &M::Args) -> Result<M::Success, ClientError> {
        let (body, address) = self.exchange(M::owner_name_for(args), M::encode_args(Protocol::Binary, args).into()).await?;
        let result =
            M::decode_result(Protocol::Binary, &body).map_err(|e| ClientError::BadReply { address, reason: e.to_string() })?;
        Ok(result?)
    }

    /// Calls a method with arguments that are encoded already (a struct in the binary protocol), and returns the struct of the
    /// result: complete and of allowed depth. It may be a refusal, which [`Method::decode_result`] tells.
    pub async fn call_encoded(&self, method: &'static str, args: Bytes) -> Result<Bytes, ClientError> {
        self.exchange(method, args).await.map(|(body, _)| body)
    }

    /// Our end of the connection, which is made if there is none: the address by which this machine reaches the broker.
    pub async fn local_address(&self) -> Result<SocketAddr, ClientError> {
        Ok(self.connection().await?.local())
    }

    /// Leaves the broker in use, which takes connections but does not do what it is asked to: the next call begins with the address behind
    /// its own. Calls that wait for replies still get them.
    pub async fn leave_broker(&self) {
        let mut slot = self.shared.slot.lock().await;
        slot.connection = None;
        slot.left = true;
    }

    /// How many addresses there are now.
    #[must_use]
    pub fn addresses(&self) -> usize {
        self.shared.addresses.count()
    }

    /// Sends a call and returns before its reply is there. Calls that one task starts one after the other reach the broker in that
    /// order, if they share a connection.
    pub async fn start(&self, method: &'static str, args: Bytes) -> Result<PendingCall, ClientError> {
        self.start_after(&Pipeline::default(), method, args).await
    }

    async fn start_after(&self, earlier: &Pipeline, method: &'static str, args: Bytes) -> Result<PendingCall, ClientError> {
        let deadline = Instant::now() + self.call_timeout;
        let mut early = self.send_with_ping(method, &args).await;
        loop {
            let connection = match timeout_at(deadline, self.connection()).await {
                Ok(connection) => earlier.silent_connection().map_or(connection, Ok)?,
                Err(_) => {
                    let reason = format!("timeout after {:?}", self.call_timeout);
                    return Err(ClientError::Connect { address: self.shared.addresses.name(), reason });
                }
            };
            let start = async {
                if let Some((_, receiver)) = early.take().filter(|(pinged, _)| Arc::ptr_eq(pinged, &connection)) {
                    return Some(receiver);
                }
                if self.shared.reorders.load(Ordering::Relaxed) {
                    connection.reorder_replies().await;
                }
                tokio::select! {
                    biased;
                    started = connection.start(method, args.clone()) => started.ok(),
                    () = connection.silence.reaches(FIRST_PATIENCE), if !connection.silence.has_occurred() => None,
                }
            };
            match timeout_at(deadline, start).await {
                Ok(Some(receiver)) => {
                    return Ok(PendingCall {
                        shared: Arc::clone(&self.shared),
                        connection,
                        receiver,
                        deadline,
                        after: self.call_timeout,
                        on_silence: self.on_silence,
                    });
                }
                // It broke or went silent before the call was sent, so the next one may do.
                Ok(None) => {}
                Err(_) => return Err(connection.start_timed_out(self.call_timeout)),
            }
        }
    }

    /// The result's struct, and the address that it came from.
    fn exchange(&self, method: &'static str, args: Bytes) -> BoxFuture<'_, Result<(Bytes, String), ClientError>> {
        Box::pin(async move {
            let (mut again, mut tried) = (true, 1);
            loop {
                let call = self.start(method, args.clone()).await?;
                let address = call.connection.address().to_owned();
                match self.await_reply(call, method, &args).await {
                    Ok((_, true)) if tried < self.addresses() => tried += 1,
                    Ok((body, _)) => return Ok((body, address)),
                    // The connection broke while it was idle, and that was seen too late.
                    Err(ClientError::Lost { sent: false, .. }) if again => again = false,
                    Err(error) => return Err(error),
                }
            }
        })
    }

    /// The connection that works, or a new one.
    async fn connection(&self) -> Result<Arc<Connection>, ClientError> {
        let failures = self.shared.failures.load(Ordering::Acquire);
        let mut slot = self.shared.slot.lock().await;
        // Another holder of the connection may be about to start a call on it.
        let expired = |c: &Arc<Connection>| Arc::strong_count(c) == 1 && c.is_expired();
        let usable = |c: &&Arc<Connection>| {
            !c.is_broken()
                && !c.was_silent()
                && !expired(c)
                && self.shared.addresses.has(c.address())
                && !self.shared.health.has_given_up(c)
        };
        if let Some(connection) = slot.connection.as_ref().filter(usable).cloned() {
            if !self.shared.health.pings_idle.load(Ordering::Relaxed) || slot.idle_ping.confirm(&connection).await {
                return Ok(connection);
            }
            // Its broker may be frozen, so any other is tried first.
            connection.retire();
            slot.left = true;
        }
        if self.shared.failures.load(Ordering::Acquire) != failures
            && let Some(failure) = &slot.last_failure
        {
            return Err(failure.clone());
        }
        // Calls that wait for replies keep it open.
        (slot.connection, slot.idle_ping) = Default::default();
        match self.connect(&mut slot).await {
            Ok(connection) => {
                if self.shared.replaces_silent.load(Ordering::Relaxed) {
                    connection.silence.watch();
                }
                let connection = Arc::new(connection);
                slot.preferred = Some(connection.address().to_owned());
                slot.left = false;
                slot.connection = Some(Arc::clone(&connection));
                Ok(connection)
            }
            Err(error) => {
                slot.last_failure = Some(error.clone());
                self.shared.failures.fetch_add(1, Ordering::Release);
                Err(error)
            }
        }
    }

    /// Tries the addresses in turn, from the preferred one on, or from the one behind it. Each may use its share of the time that is left.
    fn connect<'a>(&'a self, slot: &'a mut Slot) -> BoxFuture<'a, Result<Connection, ClientError>> {
        Box::pin(async move {
            let Shared { addresses, dial, credentials, connect_timeout, reply_limits, health, .. } = &*self.shared;
            let deadline = Instant::now() + *connect_timeout;
            let (mut reasons, mut refused, mut fallback) = (Vec::new(), None, None);
            let mut list = addresses.to_try(deadline).await;
            if let Some(first) = list.iter().position(|address| Some(address) == slot.preferred.as_ref()) {
                let begin = (first + usize::from(slot.left)) % list.len();
                list.rotate_left(begin);
            }
            health.rank(&mut list);
            slot.settled_until = None;
            slot.dialers.retain(|address, _| list.contains(address));
            for (tried, address) in list.iter().enumerate() {
                let left = u32::try_from(list.len() - tried).unwrap_or(u32::MAX);
                // With a fallback, time is left over for the caller to use it.
                let share = deadline.saturating_duration_since(Instant::now()) / left.saturating_add(fallback.is_some().into());
                let dialer = slot.dialers.entry(address.clone()).or_insert_with(|| credentials.dialer(address, dial));
                match Connection::open(address, dialer, credentials, share, reply_limits.clone()).await {
                    Ok(connection) if !self.shared.can_fail_over() || (left == 1 && fallback.is_none()) => return Ok(connection),
                    // The operating system accepts connections for a frozen broker too.
                    Ok(connection) => match timeout(share, health::ping(&connection)).await {
                        Ok(true) => return Ok(connection),
                        answered => {
                            health.avoid(address);
                            if fallback.is_none() || answered.is_ok() {
                                fallback = Some(connection);
                            }
                        }
                    },
                    Err(ClientError::Connect { reason, .. }) => {
                        if matches!(addresses, Addresses::Changing(_)) {
                            health.avoid(address);
                        }
                        reasons.push(reason);
                    }
                    // Another broker may already know a new token.
                    Err(error) => refused = Some(error),
                }
            }
            if let Some(connection) = fallback {
                slot.settled_until = Some(Instant::now() + SETTLE_FOR);
                return Ok(connection);
            }
            reasons.dedup();
            let reason = if reasons.is_empty() { "there is no address".to_owned() } else { reasons.join("; ") };
            let address = if list.is_empty() { addresses.name() } else { list.join(", ") };
            Err(refused.unwrap_or(ClientError::Connect { address, reason }))
        })
    }
}
