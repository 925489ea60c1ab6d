//! Accepts connections until it is told to stop.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use super::connections::Connections;
use super::counters::ServerCounters;
use super::handshake::Accepted;
use super::options::{BadServerOption, ServerOptions};
use super::security::ServerSecurity;
use super::service::Service;
use super::shared::{Shared, log_gate};
use super::throttle::RequestThrottle;
use crate::backoff::Backoff;
use crate::log_gate::LogGate;
use crate::tls::Stream;

/// After an accept that failed.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));

/// A Thrift server, not running yet.
#[derive(Debug)]
pub struct Server {
    shared: Shared,
}

/// How a server came to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stopped {
    /// Connections whose calls had not ended, or whose replies were not read, when the grace period was over.
    pub cut_off: usize,
}

impl Server {
    /// Refuses options that are outside their limits.
    pub fn new(options: ServerOptions, service: Arc<dyn Service>) -> Result<Self, BadServerOption> {
        Self::with_throttle(options, service, RequestThrottle::new(usize::MAX))
    }

    /// Like [`new`](Self::new), but delays large requests while the throttle is at its limit.
    pub fn with_throttle(
        options: ServerOptions,
        service: Arc<dyn Service>,
        throttle: Arc<RequestThrottle>,
    ) -> Result<Self, BadServerOption> {
        options.check()?;
        Ok(Self { shared: Shared::new(options, service, throttle) })
    }

    /// Serves TLS, and limits each connection until the service marks its [`Session`](super::Session) as authenticated.
    #[must_use]
    pub fn secured(mut self, security: ServerSecurity) -> Self {
        self.shared.security = Some(security);
        self
    }

    /// To be read at any time, also after the end.
    #[must_use]
    pub fn counters(&self) -> Arc<ServerCounters> {
        self.shared.counters.clone()
    }

    /// Serves the listener's connections until `stop` is ready; then accepts no more, lets the calls in hand end for up to
    /// [`ServerOptions::stop_grace`] and closes every connection. When it returns, everything has ended.
    ///
    /// Dropped half-way, it cuts all connections off.
    pub async fn run(self, listener: TcpListener, stop: impl Future<Output = ()>) -> Stopped {
        self.serve(Listener::Tcp(listener), stop).await
    }

    /// Like [`run`](Self::run), for the connections of a simulated network.
    pub async fn run_simulated(self, arrivals: mpsc::Receiver<(Stream, SocketAddr)>, stop: impl Future<Output = ()>) -> Stopped {
        self.serve(Listener::Simulated(arrivals), stop).await
    }

    async fn serve(self, listener: Listener, stop: impl Future<Output = ()>) -> Stopped {
        let mut stop = pin!(stop);
        let shared = Arc::new(self.shared);
        let grace = shared.options.stop_grace;
        let mut connections = Connections::new(shared.clone());
        let mut accepting = Accepting { shared: &shared, listener, pause: None, errors: log_gate(), full: log_gate() };
        let mut sweeps = interval(shared.options.sweep_period());
        sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                () = &mut stop => break,
                Some(()) = connections.ended() => {}
                _ = sweeps.tick(), if !connections.is_empty() => connections.sweep(),
                accepted = accepting.next() => {
                    if let Some((socket, peer)) = accepted {
                        accepting.admit(&mut connections, socket, peer);
                    }
                }
            }
        }
        drop(accepting);
        Stopped { cut_off: connections.stop(grace).await }
    }
}

enum Listener {
    Tcp(TcpListener),
    Simulated(mpsc::Receiver<(Stream, SocketAddr)>),
}

impl Listener {
    async fn accept(&mut self) -> io::Result<(Accepted, SocketAddr)> {
        match self {
            Self::Tcp(listener) => listener.accept().await.map(|(socket, peer)| (Accepted::Tcp(socket), peer)),
            Self::Simulated(arrivals) => {
                let (stream, peer) = arrivals.recv().await.ok_or(io::ErrorKind::NetworkDown)?;
                Ok((Accepted::Simulated(stream), peer))
            }
        }
    }
}

struct Accepting<'a> {
    shared: &'a Shared,
    listener: Listener,
    /// After an error: how many there were in a row, and until when to wait.
    pause: Option<(u32, Instant)>,
    errors: LogGate,
    full: LogGate,
}

impl Accepting<'_> {
    /// The next connection, or `None` if accepting failed. Cancel-safe.
    async fn next(&mut self) -> Option<(Accepted, SocketAddr)> {
        if let Some((_, until)) = self.pause {
            sleep_until(until).await;
        }
        match self.listener.accept().await {
            Ok(accepted) => {
                self.pause = None;
                Some(accepted)
            }
            Err(error) => {
                self.failed(&error);
                None
            }
        }
    }

    /// Out of file descriptors or memory, an accept fails again at once: a tight loop would only make it worse.
    fn failed(&mut self, error: &io::Error) {
        use io::ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted};
        if matches!(error.kind(), ConnectionAborted | ConnectionReset | Interrupted) {
            tracing::debug!(%error, "a connection ended before it was accepted");
            return;
        }
        let failures = self.pause.map_or(1, |(failures, _)| failures.saturating_add(1));
        let pause = BACKOFF.delay(failures);
        self.pause = Some((failures, Instant::now() + pause));
        if let Some(suppressed) = self.errors.pass() {
            tracing::error!(%error, suppressed, ?pause, event = "accept_failed", "cannot accept connections");
        }
    }

    fn admit(&self, connections: &mut Connections, socket: Accepted, peer: SocketAddr) {
        let limit = self.shared.options.max_connections;
        if connections.len() >= limit && !connections.evict_unauthenticated() {
            self.shared.counters.refused();
            if let Some(suppressed) = self.full.pass() {
                tracing::warn!(%peer, suppressed, limit, "connection refused: too many open connections");
            }
            return;
        }
        if let Accepted::Tcp(socket) = &socket
            && let Err(error) = socket.set_nodelay(true)
        {
            tracing::debug!(%peer, %error, "a connection ended as soon as it was accepted");
            return;
        }
        connections.add(socket, peer);
    }
}
