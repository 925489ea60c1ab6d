//! The validated settings of a broker. The rest of the start reads these, and not the public options.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use hqueue_coordination::CoordinationError;
use hqueue_coordination::zookeeper::ZooKeeperOptions;
use hqueue_hbase::store::HBaseOptions;
use hqueue_protocol::dial::{AllowList, AllowRule, DialOptions};
use hqueue_storage::store::{Durability, StoreError};

use super::advertised::check_advertised;
use super::start_error::StartError;
use crate::api::AccessControl;
use crate::lookups::Lookups;
use crate::options::{Coordination, HttpApi, Options, OutboxOptions, PostgresOptions, Store, WebhookProxy};

/// Where messages are stored.
#[derive(Debug)]
pub enum Backend {
    Log(Durability),
    HBase(Box<HBaseOptions>),
    /// The database also holds the metadata.
    Postgres(Box<PostgresOptions>),
}

/// [`Options`] describes the fields.
#[derive(Debug)]
pub struct Config {
    pub backend: Backend,
    pub zookeeper: Option<ZooKeeperOptions>,
    #[cfg_attr(not(feature = "postgres"), allow(dead_code))]
    pub outboxes: Vec<OutboxOptions>,
    pub data: PathBuf,
    pub listen: SocketAddr,
    pub advertise: Option<String>,
    pub http: Option<SocketAddr>,
    pub http_api: HttpApi,
    /// Includes the advertised host.
    pub http_hosts: Vec<String>,
    pub access: Arc<AccessControl>,
    push_allow: Vec<AllowRule>,
    pub webhook_proxy: Option<WebhookProxy>,
    pub hold_delivery: bool,
    pub memory_limit: Option<usize>,
    pub tail_cache_bytes: usize,
    pub max_message_bytes: usize,
    pub dropped_log_lines: Option<fn() -> u64>,
}

impl Config {
    pub fn new(options: Options) -> Result<Self, StartError> {
        options.check()?;
        options.advertise.as_deref().map_or(Ok(()), check_advertised)?;
        let zookeeper = match options.coordination {
            Coordination::Embedded => None,
            Coordination::ZooKeeper(zookeeper) => Some(zookeeper),
        };
        if options.security.is_some() && zookeeper.as_ref().is_some_and(|zookeeper| zookeeper.auth.is_none()) {
            let reason =
                "--security requires --zookeeper-auth (or HQUEUE_ZOOKEEPER_AUTH), because writing a znode bypasses all grants";
            return Err(CoordinationError::Failed(reason.to_owned()).into());
        }
        let backend = match options.store {
            Store::Log => Backend::Log(options.durability),
            Store::HBase(hbase) => Backend::HBase(hbase),
            Store::Postgres(postgres) if zookeeper.is_none() => Backend::Postgres(postgres),
            Store::Postgres(_) => {
                let reason = "it holds both messages and metadata, and cannot be combined with ZooKeeper or HBase".to_owned();
                return Err(StoreError::Remote { what: "--postgres", reason, retryable: false }.into());
            }
        };
        let mut http_hosts = options.http_hosts;
        http_hosts.extend(options.advertise.as_deref().and_then(|address| Some(address.rsplit_once(':')?.0.to_owned())));
        Ok(Self {
            backend,
            zookeeper,
            outboxes: options.outboxes,
            data: options.data,
            listen: options.listen,
            advertise: options.advertise,
            http: options.http,
            http_api: options.http_api,
            http_hosts,
            access: Arc::new(AccessControl::new(options.security, options.allow_plaintext)),
            push_allow: options.push_allow,
            webhook_proxy: options.webhook_proxy,
            hold_delivery: options.hold_delivery,
            memory_limit: options.memory_limit,
            tail_cache_bytes: options.tail_cache_bytes,
            max_message_bytes: options.max_message_bytes,
            dropped_log_lines: options.dropped_log_lines,
        })
    }

    /// The servers that hold the metadata, or `None` for a standalone broker.
    pub fn metadata_servers(&self) -> Option<Vec<String>> {
        match &self.backend {
            Backend::Postgres(postgres) => Some(postgres.url.addresses()),
            _ => self.zookeeper.as_ref().map(|zookeeper| zookeeper.hosts.clone()),
        }
    }

    pub fn is_cluster(&self) -> bool {
        self.metadata_servers().is_some()
    }

    /// Whether the start has to wait for ZooKeeper, PostgreSQL or HBase.
    pub fn needs_servers(&self) -> bool {
        self.zookeeper.is_some() || !matches!(self.backend, Backend::Log(_))
    }

    /// How subscribers are dialed. `own` are the addresses at which this broker is reached.
    pub fn push_dial(&self, own: [Option<SocketAddr>; 3], lookups: Lookups) -> DialOptions {
        let allow = own.into_iter().flatten().fold(AllowList::new(self.push_allow.clone()), AllowList::deny_own);
        DialOptions {
            resolver: Arc::new(lookups),
            allow: Some(Arc::new(allow)),
            tls: self.access.security().map(|security| security.subscriber_connector().clone()),
            ..DialOptions::default()
        }
    }
}
