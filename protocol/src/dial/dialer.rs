//! Resolves a name and connects to one of its addresses.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::options::DialOptions;
use super::targets::Targets;
use super::tunnel::TunnelDown;
use crate::address::{host_of, split_tls};
use crate::tls::{OfferHistory, Stream, TlsConnector};

/// If an address does not respond within this time, the next one is tried in parallel.
const STAGGER: Duration = Duration::from_millis(250);

/// Opens connections to one `[tls://]host:port` and spreads them over its addresses. Clones share their state.
#[derive(Clone, Debug)]
pub struct Dialer {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    name: String,
    /// Set if the name is an IP address, which needs no resolver.
    literal: Option<SocketAddr>,
    options: DialOptions,
    offers: OfferHistory,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    targets: Targets,
    looked_up_at: Instant,
    /// The last lookup that succeeded.
    resolved_at: Option<Instant>,
    lookup_failed: bool,
    is_cut_off: bool,
    /// At most one background lookup, aborted with the dialer.
    lookup: JoinSet<()>,
}

impl State {
    fn record(&mut self, resolved: io::Result<Vec<SocketAddr>>) -> io::Result<()> {
        self.looked_up_at = Instant::now();
        self.lookup_failed = resolved.is_err();
        self.targets.update(resolved?);
        self.resolved_at = Some(self.looked_up_at);
        Ok(())
    }

    fn resolved_within(&self, time: Duration) -> bool {
        self.resolved_at.is_some_and(|at| at.elapsed() < time)
    }
}

impl Dialer {
    #[must_use]
    pub fn new(name: impl Into<String>, options: DialOptions) -> Self {
        let name: String = name.into();
        let state = State {
            targets: Targets::default(),
            looked_up_at: Instant::now(),
            resolved_at: None,
            lookup_failed: false,
            is_cut_off: false,
            lookup: JoinSet::new(),
        };
        let literal = split_tls(&name).1.parse().ok();
        Self { shared: Arc::new(Shared { literal, name, options, offers: OfferHistory::default(), state: Mutex::new(state) }) }
    }

    /// `[tls://]host:port`, as given.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// How many hosts the name last resolved to; 0 before the first lookup.
    #[must_use]
    pub fn hosts(&self) -> usize {
        self.shared.state.lock().targets.hosts()
    }

    #[must_use]
    pub fn is_tls(&self) -> bool {
        split_tls(self.name()).0
    }

    /// Whether the latest attempt to connect failed because the proxy is down, and so says nothing about the destination.
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        self.shared.state.lock().is_cut_off
    }

    /// Resolves the name, connects and performs any TLS handshake, all within `timeout`. Keep the lease as long as the stream.
    /// Cancel-safe.
    pub async fn connect_stream(&self, timeout: Duration) -> io::Result<(Stream, Lease)> {
        let deadline = Instant::now() + timeout;
        if let Some(network) = &self.shared.options.network {
            self.shared.state.lock().record(Ok(self.shared.literal.into_iter().collect()))?;
            let lease = self.lease(&[]).ok_or(io::ErrorKind::NotFound)?;
            let stream = timeout_at(deadline, network.connect(lease.address)).await.map_err(|_| timed_out(timeout))??;
            return Ok((stream, lease));
        }
        let connected = self.connect_tcp(timeout).await;
        self.shared.state.lock().is_cut_off = connected.as_ref().is_err_and(TunnelDown::is_cause_of);
        let (socket, lease) = connected?;
        let stream = self.secure(socket, lease.address, deadline).await.inspect_err(|_| lease.report_failure())?;
        Ok((stream, lease))
    }

    /// Like [`connect_stream`](Self::connect_stream), for callers that support only plaintext.
    pub async fn connect(&self, timeout: Duration) -> io::Result<(TcpStream, Lease)> {
        if self.is_tls() {
            return Err(io::Error::new(io::ErrorKind::Unsupported, "TLS is not supported for this connection"));
        }
        self.connect_tcp(timeout).await
    }

    fn secure(&self, socket: TcpStream, address: SocketAddr, deadline: Instant) -> BoxFuture<'_, io::Result<Stream>> {
        Box::pin(async move {
            if !self.is_tls() {
                return Ok(socket.into());
            }
            let connector = self.shared.options.tls.clone().map_or_else(TlsConnector::system, Ok).map_err(io::Error::other)?;
            let silent = "TLS handshake failed: no answer (timeout); the peer may be busy or expect plaintext";
            let handshake = connector.connect_adaptive(self.name(), socket, &self.shared.offers, self.open_if_allowed(address));
            let connected = timeout_at(deadline, Box::pin(handshake)).await;
            connected.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, silent))?
        })
    }

    async fn open_if_allowed(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let DialOptions { allow, tunnel, .. } = &self.shared.options;
        let denied = |denied| io::Error::new(io::ErrorKind::PermissionDenied, denied);
        if let Some(allow) = allow {
            allow.check(host_of(self.name()), address).map_err(denied)?;
        }
        if let Some(tunnel) = tunnel {
            // A tunnel's socket does not show whether it leads back to this machine, but only a local address can be bound.
            if let Some(Err(own_port)) = allow.as_ref().map(|allow| allow.check_connected(address, address))
                && UdpSocket::bind((address.ip().to_canonical(), 0)).is_ok()
            {
                return Err(denied(own_port));
            }
            return tunnel.open(address).await;
        }
        let socket = open(address).await?;
        if let Some(allow) = allow {
            allow.check_connected(socket.local_addr()?, address).map_err(denied)?;
        }
        Ok(socket)
    }

    fn connect_tcp(&self, timeout: Duration) -> BoxFuture<'_, io::Result<(TcpStream, Lease)>> {
        Box::pin(async move {
            let deadline = Instant::now() + timeout;
            let has_fallback = self.shared.state.lock().resolved_within(self.shared.options.stale_after);
            let lookup_deadline = if has_fallback { deadline - timeout / 2 } else { deadline };
            let resolved = match self.shared.literal {
                Some(address) => Ok(vec![address]),
                None => match timeout_at(lookup_deadline, self.shared.options.resolver.resolve(split_tls(self.name()).1)).await {
                    Ok(found) => found.map_err(|error| io::Error::new(error.kind(), format!("cannot resolve the name: {error}"))),
                    Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "cannot resolve the name in time (timeout)")),
                },
            };
            self.shared.state.lock().record(resolved).or_else(|error| if has_fallback { Ok(()) } else { Err(error) })?;
            let connected = timeout_at(deadline, self.connect_to_any()).await;
            if let (Err(_), Some(tunnel)) = (&connected, &self.shared.options.tunnel) {
                tunnel.check().await?;
            }
            connected.map_err(|_| timed_out(timeout))?
        })
    }

    async fn connect_to_any(&self) -> io::Result<(TcpStream, Lease)> {
        let (mut tried, mut attempts) = (Vec::new(), FuturesUnordered::new());
        let mut last_error = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
        loop {
            match self.lease(&tried) {
                Some(lease) => {
                    // The previous address has failed or is slow.
                    if let Some(previous) = tried.last() {
                        self.avoid(*previous);
                    }
                    tried.push(lease.address);
                    attempts.push(async move { self.open_if_allowed(lease.address).await.map(|stream| (stream, lease)) });
                }
                None if attempts.is_empty() => return Err(last_error),
                None => {}
            }
            tokio::select! {
                Some(attempt) = attempts.next() => match attempt {
                    Ok(connected) => return Ok(connected),
                    Err(error) if TunnelDown::is_cause_of(&error) => return Err(error),
                    Err(error) => last_error = error,
                },
                () = sleep(STAGGER) => {}
            }
        }
    }

    fn lease(&self, tried: &[SocketAddr]) -> Option<Lease> {
        let opened = Instant::now();
        let address = self.shared.state.lock().targets.acquire(tried, opened)?;
        let max_age = self.shared.options.max_age.mul_f64(0.8 + 0.2 * fastrand::f64());
        Some(Lease { dialer: self.clone(), address, opened, max_age })
    }

    fn avoid(&self, address: SocketAddr) {
        self.shared.state.lock().targets.avoid(address, Instant::now() + self.shared.options.failure_backoff);
    }

    /// Starts a lookup if one is due. It runs in the background, so a slow resolver delays no call.
    fn refresh(&self, state: &mut State) {
        if state.looked_up_at.elapsed() < self.shared.options.refresh_interval {
            return;
        }
        state.lookup.try_join_next();
        if state.lookup.is_empty() {
            let (name, resolver) = (self.shared.name.clone(), Arc::clone(&self.shared.options.resolver));
            let shared = Arc::downgrade(&self.shared);
            state.lookup.spawn(async move {
                let resolved = resolver.resolve(split_tls(&name).1).await;
                if let Some(Err(error)) = shared.upgrade().map(|shared| shared.state.lock().record(resolved)) {
                    tracing::debug!(name, %error, "cannot resolve the name; keeping its open connections");
                }
            });
        }
    }
}

fn timed_out(timeout: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("no connection within {timeout:?} (timeout)"))
}

async fn open(address: SocketAddr) -> io::Result<TcpStream> {
    let refused = || io::Error::new(io::ErrorKind::ConnectionRefused, "connection refused");
    match TcpStream::connect(address).await {
        // A socket connects to itself if nobody listens on the port and the system picks that port for our end.
        Ok(stream) if stream.local_addr().ok() == stream.peer_addr().ok() => Err(refused()),
        Ok(stream) => stream.set_nodelay(true).map(|()| stream),
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Err(refused()),
        Err(error) => Err(error),
    }
}

/// Counts one connection against its address, and says when to replace it. Must be used inside a Tokio runtime.
#[derive(Debug)]
pub struct Lease {
    dialer: Dialer,
    address: SocketAddr,
    opened: Instant,
    max_age: Duration,
}

impl Lease {
    /// Whether to replace the connection before its next call. Only after a recent lookup, so that a DNS outage costs no connection.
    #[must_use]
    pub fn is_expired(&self) -> bool {
        let (shared, age) = (&self.dialer.shared, self.opened.elapsed());
        if shared.literal.is_some() {
            return age >= self.max_age;
        }
        if self.is_unlisted() {
            return true;
        }
        let state = shared.state.lock();
        let should_move = age >= shared.options.refresh_interval && state.targets.should_move(self.address, Instant::now());
        !state.lookup_failed && state.resolved_within(shared.options.stale_after / 2) && (should_move || age >= self.max_age)
    }

    /// Whether the name no longer resolves to this connection's address.
    #[must_use]
    pub fn is_unlisted(&self) -> bool {
        if self.dialer.shared.literal.is_some() {
            return false;
        }
        let mut state = self.dialer.shared.state.lock();
        self.dialer.refresh(&mut state);
        !state.targets.is_listed(self.address)
    }

    /// Connects to the same address again, after the lease's connection was closed.
    pub(crate) async fn redial(self, timeout: Duration) -> io::Result<(Stream, Self)> {
        if self.dialer.shared.options.network.is_some() {
            return self.dialer.connect_stream(timeout).await;
        }
        let deadline = Instant::now() + timeout;
        let socket = timeout_at(deadline, self.dialer.open_if_allowed(self.address)).await.map_err(|_| timed_out(timeout))??;
        let stream = self.dialer.secure(socket, self.address, deadline).await?;
        Ok((stream, self))
    }

    /// Reports that the peer accepted the connection but did not serve it. New connections prefer other addresses for a while.
    pub fn report_failure(&self) {
        self.dialer.avoid(self.address);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.dialer.shared.state.lock().targets.release(self.address);
    }
}
