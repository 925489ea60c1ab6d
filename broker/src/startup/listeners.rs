//! The broker's ports, and the tasks that serve them.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_protocol::tls::TlsAcceptor;
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::start_error::StartError;
use crate::http;

/// With the usual backlog of 128, a burst of clients has its SYNs dropped and waits a second to repeat them.
const BACKLOG: u32 = 1024;
/// A start that is quicker than this opens the HTTP port only when all of it works.
const PROBE_DELAY: Duration = Duration::from_secs(1);

/// A bound socket, which refuses connections until it listens.
#[derive(Debug)]
pub struct Port {
    socket: TcpSocket,
    pub address: SocketAddr,
}

impl Port {
    pub fn bind(address: SocketAddr) -> Result<Self, StartError> {
        let failed = |error| StartError::Listen { address, error };
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.map_err(failed)?;
        // A restarted broker gets its port although old connections linger.
        socket.set_reuseaddr(true).map_err(failed)?;
        socket.bind(address).map_err(failed)?;
        Ok(Self { address: socket.local_addr().map_err(failed)?, socket })
    }

    /// The port stays open until both it and its listeners are dropped, so one server can follow another without a gap.
    pub fn listen(&self) -> Result<TcpListener, StartError> {
        let socket = self.socket.as_fd().try_clone_to_owned().map(|descriptor| TcpSocket::from_std_stream(descriptor.into()));
        socket.and_then(|socket| socket.listen(BACKLOG)).map_err(|error| StartError::Listen { address: self.address, error })
    }

    /// Tells health checks that the broker is alive but not ready, for as long as `start` takes.
    pub async fn answer_probes_during<T>(&self, mut start: BoxFuture<'_, T>, tls: Option<TlsAcceptor>) -> Result<T, StartError> {
        if let Ok(started) = timeout(PROBE_DELAY, &mut start).await {
            return Ok(started);
        }
        let stop = CancellationToken::new();
        tokio::spawn(http::serve_starting(self.listen()?, tls, stop.clone()));
        let _stops_on_return = stop.drop_guard();
        Ok(start.await)
    }
}

/// The running servers.
#[derive(Debug, Default)]
pub struct Listeners {
    /// Tells the servers to finish their requests and close their ports.
    pub close: CancellationToken,
    tasks: Vec<(&'static str, JoinHandle<()>)>,
}

impl Listeners {
    pub fn spawn(&mut self, what: &'static str, server: impl Future<Output = ()> + Send + 'static) {
        self.tasks.push((what, tokio::spawn(server)));
    }

    pub async fn ended(self) {
        for (what, task) in self.tasks {
            if let Err(error) = task.await {
                tracing::error!(event = "panic", "{what} panicked: {error}");
            }
        }
    }
}
