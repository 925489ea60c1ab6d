//! Settings of a dialer, and its source of addresses.

use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::allow::AllowList;
use super::tunnel::Tunnel;
use crate::tls::{Stream, TlsConnector};

/// Turns `host:port` into addresses.
pub trait Resolver: Debug + Send + Sync {
    /// All addresses of the name, the preferred IP version first.
    fn resolve<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;
}

/// The operating system's resolver.
#[derive(Clone, Copy, Debug)]
pub struct SystemResolver;

impl Resolver for SystemResolver {
    fn resolve<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async move { Ok(tokio::net::lookup_host(name).await?.collect()) })
    }
}

/// Carries connections in place of TCP and TLS.
pub trait Network: Debug + Send + Sync {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Stream>>;
}

/// Settings of a [`Dialer`](super::Dialer).
#[derive(Clone, Debug)]
pub struct DialOptions {
    /// Default: [`SystemResolver`].
    pub resolver: Arc<dyn Resolver>,
    /// How often a name in use is resolved, and how long a connection stays before it moves to a less used address. Default 5 s.
    pub refresh_interval: Duration,
    /// A connection is replaced after 80 to 100% of this time. Default 60 s.
    pub max_age: Duration,
    /// How long an address that failed is tried last. Default 30 s.
    pub failure_backoff: Duration,
    /// How long the last known addresses are dialed while lookups fail. Later they may belong to someone else. Default 60 s.
    pub stale_after: Duration,
    /// For `tls://` names. Default: the system's CAs and no client certificate.
    pub tls: Option<TlsConnector>,
    /// Default: every address is allowed.
    pub allow: Option<Arc<AllowList>>,
    /// Opens every connection through a proxy.
    pub tunnel: Option<Arc<dyn Tunnel>>,
    /// For simulations, in which every name is an IP address.
    pub network: Option<Arc<dyn Network>>,
}

impl Default for DialOptions {
    fn default() -> Self {
        Self {
            resolver: Arc::new(SystemResolver),
            refresh_interval: Duration::from_secs(5),
            max_age: Duration::from_secs(60),
            failure_backoff: Duration::from_secs(30),
            stale_after: Duration::from_secs(60),
            tls: None,
            allow: None,
            tunnel: None,
            network: None,
        }
    }
}
