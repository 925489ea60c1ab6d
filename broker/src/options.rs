//! Every option of a broker, with its effect, unit, default and limits.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hqueue_coordination::zookeeper::{ZooKeeperOptions, ZooKeeperOptionsError};

use hqueue_hbase::store::HBaseOptions;
#[cfg(feature = "postgres")]
pub use hqueue_postgres::PostgresUrl;
use hqueue_protocol::limits;
use hqueue_protocol::text::trim;
use hqueue_security::Security;
use hqueue_storage::store::Durability;

use hqueue_metadata::{check_address, is_address};
use hqueue_protocol::dial::AllowRule;

use crate::memory::{DEFAULT_TAIL_CACHE, effective_limit};

#[cfg(not(feature = "postgres"))]
pub use crate::no_postgres::PostgresUrl;

/// Where brokers meet.
#[derive(Clone, Debug)]
pub enum Coordination {
    /// Nowhere: there is one broker, which keeps what has to be known in its data folder.
    Embedded,
    ZooKeeper(ZooKeeperOptions),
}

/// Where messages are kept.
#[derive(Clone, Debug)]
pub enum Store {
    /// In the broker's data folder.
    Log,
    /// In HBase. The tail cache is that of the broker's options; a broker without others owns everything, whatever the options say.
    HBase(Box<HBaseOptions>),
    /// In PostgreSQL, which also holds the metadata, so [`Options::coordination`] must have its default.
    Postgres(Box<PostgresOptions>),
}

/// How a broker runs.
#[derive(Clone, Debug)]
pub struct Options {
    /// Default: embedded.
    pub coordination: Coordination,
    /// Default: the log.
    pub store: Store,
    /// `host:port` that clients and other brokers are told. Default: where it listens; if that is every address, the one by which it
    /// reaches ZooKeeper.
    pub advertise: Option<String>,
    /// The folder that holds everything it keeps. One broker at a time uses it. Default `hqueue-data`.
    pub data: PathBuf,
    /// Where clients reach it; port 0 takes a free one. Default 127.0.0.1:9190.
    pub listen: SocketAddr,
    /// Where `/metrics` and `/healthz` are served; `None`: nowhere. Default 127.0.0.1:9191.
    pub http: Option<SocketAddr>,
    /// When a put is acknowledged. Default: when it is synced to the disk.
    pub durability: Durability,
    /// The largest value of a message, in bytes. Default 4 MiB (4,194,304); 1 to 16,000,000, so that a push with one message stays
    /// below what stock Thrift libraries take.
    pub max_message_bytes: usize,
    /// Recent messages that are kept in memory for all subscribers, in bytes. 1 MiB or more, and at most half of a given memory
    /// limit. The default, 192 MiB, shrinks to an eighth of the memory limit.
    pub tail_cache_bytes: usize,
    /// Bytes for caches, requests, replies and deliveries together; less than 64 MiB is raised to that. Default: 75% of the cgroup limit
    /// or of physical memory, at most 2 GiB.
    pub memory_limit: Option<usize>,
    /// Returns how many log lines the process has dropped, for `/metrics`.
    pub dropped_log_lines: Option<fn() -> u64>,
    /// The destinations that the broker may push to. Empty allows all.
    pub push_allow: Vec<AllowRule>,
    /// Send all webhooks through this proxy. Default: connect directly.
    pub webhook_proxy: Option<WebhookProxy>,
    /// Push nothing, connect to no subscriber, relay no outbox and let no message expire. This is for starting a restored copy.
    pub hold_delivery: bool,
    pub http_api: HttpApi,
    /// Without `security`: the host names under which the API is served, besides `localhost` and the advertised one.
    pub http_hosts: Vec<String>,
    /// Without `security`: allow addresses other than loopback.
    pub insecure: bool,
    /// Turns on TLS, authentication and grants. Call [`Security::reload`] to apply changes.
    pub security: Option<Arc<Security>>,
    /// With `security`: also accept plaintext connections, with full access, while a cluster is being secured.
    pub allow_plaintext: bool,
    /// The outboxes to relay.
    pub outboxes: Vec<OutboxOptions>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            coordination: Coordination::Embedded,
            store: Store::Log,
            advertise: None,
            data: PathBuf::from("hqueue-data"),
            listen: SocketAddr::from(([127, 0, 0, 1], 9190)),
            http: Some(SocketAddr::from(([127, 0, 0, 1], 9191))),
            durability: Durability::default(),
            max_message_bytes: limits::DEFAULT_MAX_MESSAGE_BYTES,
            tail_cache_bytes: DEFAULT_TAIL_CACHE,
            memory_limit: None,
            dropped_log_lines: None,
            push_allow: Vec::new(),
            webhook_proxy: None,
            hold_delivery: false,
            http_api: HttpApi::Auto,
            http_hosts: Vec::new(),
            insecure: false,
            security: None,
            allow_plaintext: false,
            outboxes: Vec::new(),
        }
    }
}

/// The HTTP proxy through which a broker sends all webhooks. Neither its `Debug` output nor any error contains its credentials.
#[derive(Clone)]
pub struct WebhookProxy {
    /// `host:port`.
    pub(crate) address: String,
    pub(crate) authorization: Option<String>,
}

impl WebhookProxy {
    /// Parses `http://HOST:PORT`.
    pub fn new(url: &str) -> Result<Self, &'static str> {
        let expected = "expected http://HOST:PORT";
        let (scheme, rest) = trim(url).split_once("://").ok_or(expected)?;
        let address = rest.strip_suffix('/').unwrap_or(rest);
        if address.contains('@') {
            Err("the URL cannot have credentials; use --webhook-proxy-auth-file or HQUEUE_WEBHOOK_PROXY_AUTH")
        } else if scheme.eq_ignore_ascii_case("https") {
            Err("TLS to the proxy itself is not supported; use http://HOST:PORT, which keeps https:// webhooks encrypted")
        } else if scheme.eq_ignore_ascii_case("http") && !address.contains('/') && is_address(address) {
            Ok(Self { address: address.to_owned(), authorization: None })
        } else {
            Err(expected)
        }
    }

    /// Adds `USER:PASSWORD`, for basic authentication.
    pub fn with_credentials(self, credentials: &str) -> Result<Self, &'static str> {
        let credentials = trim(credentials);
        if !credentials.contains(':') || credentials.contains(char::is_control) {
            return Err("expected one line with USER:PASSWORD");
        }
        Ok(Self { authorization: Some(format!("Basic {}", STANDARD.encode(credentials))), ..self })
    }
}

impl fmt::Debug for WebhookProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebhookProxy").field("address", &self.address).finish_non_exhaustive()
    }
}

/// A cluster on PostgreSQL.
#[derive(Clone, Debug)]
pub struct PostgresOptions {
    pub url: PostgresUrl,
    /// A disconnected broker stops serving within this time, and the others wait this long for a broker that died.
    pub session_timeout: Duration,
}

/// An outbox in an application's PostgreSQL database.
#[derive(Clone, Debug)]
pub struct OutboxOptions {
    pub url: PostgresUrl,
    /// The principal whose grants limit the queues. A secured broker requires one.
    pub principal: Option<String>,
}

/// Whether the HTTP port serves the API and the console, in addition to metrics and health checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HttpApi {
    /// If the port is on a loopback address or the broker is secured.
    #[default]
    Auto,
    On,
    Off,
}

/// The memory limit, in bytes, of a broker that is started with these options.
#[must_use]
pub fn memory_limit(options: &Options) -> usize {
    effective_limit(options.memory_limit, options.tail_cache_bytes)
}

/// The largest `max_message_bytes`.
pub const MESSAGE_BYTES_LIMIT: usize = 16_000_000;
/// The smallest `tail_cache_bytes`.
pub const SMALLEST_TAIL_CACHE: usize = 1 << 20;

/// An option is outside its limits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionsError {
    #[error("max_message_bytes is {0}; expected 1 to {MESSAGE_BYTES_LIMIT}")]
    MaxMessageBytes(usize),
    #[error("tail_cache_bytes is {0}; expected {SMALLEST_TAIL_CACHE} or more")]
    TailCacheBytes(usize),
    #[error("invalid HBase gateway address {0:?}: expected host:port")]
    Gateway(String),
    #[error("no HBase gateway was given")]
    NoGateway,
    #[error(
        "other machines can reach {0}: use --security DIR to require TLS and credentials, or --insecure to give full access to anyone \
         who can connect"
    )]
    Exposed(SocketAddr),
    #[error(transparent)]
    ZooKeeper(#[from] ZooKeeperOptionsError),
}

impl Options {
    fn exposed_address(&self) -> Option<SocketAddr> {
        [self.listen].into_iter().chain(self.http).find(|address| !address.ip().to_canonical().is_loopback())
    }

    /// Compares the options with their limits.
    pub fn check(&self) -> Result<(), OptionsError> {
        if !(1..=MESSAGE_BYTES_LIMIT).contains(&self.max_message_bytes) {
            return Err(OptionsError::MaxMessageBytes(self.max_message_bytes));
        }
        if self.tail_cache_bytes < SMALLEST_TAIL_CACHE {
            return Err(OptionsError::TailCacheBytes(self.tail_cache_bytes));
        }
        if let Some(address) = self.exposed_address().filter(|_| self.security.is_none() && !self.insecure) {
            return Err(OptionsError::Exposed(address));
        }
        if let Coordination::ZooKeeper(zookeeper) = &self.coordination {
            zookeeper.check()?;
        }
        if let Store::HBase(hbase) = &self.store {
            let addresses = &hbase.gateway.addresses;
            if addresses.is_empty() {
                return Err(OptionsError::NoGateway);
            }
            if let Some(address) = addresses.iter().find(|address| check_address(address).is_err()) {
                return Err(OptionsError::Gateway(address.clone()));
            }
        }
        Ok(())
    }
}
