//! Connections that a proxy opens for a dialer.

use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use tokio::net::TcpStream;

/// Replaces the TCP connection. The dialer still resolves the name, checks the address and performs the TLS handshake.
pub trait Tunnel: Debug + Send + Sync {
    /// Returns a socket that leads to `address`. The error holds a [`TunnelDown`] if the destination is not at fault.
    fn open(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<TcpStream>>;

    /// Whether the proxy itself responds. A timeout alone does not show whether the proxy or the destination is silent.
    fn check(&self) -> BoxFuture<'_, Result<(), TunnelDown>>;
}

/// The proxy serves no destination.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TunnelDown(pub String);

impl TunnelDown {
    pub(super) fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<Self>)
    }
}

impl From<TunnelDown> for io::Error {
    fn from(down: TunnelDown) -> Self {
        Self::other(down)
    }
}
