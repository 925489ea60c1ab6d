//! What the commands that run a broker have in common: flags, start, signals, stop.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use hqueue_broker::{
    Broker, Coordination, Durability, HBaseOptions, HttpApi, MESSAGE_BYTES_LIMIT, MIN_MEMORY_LIMIT, Options, OutboxOptions,
    PostgresOptions, SMALLEST_TAIL_CACHE, Store,
};
use hqueue_protocol::dial::AllowRule;
use hqueue_protocol::size;
use hqueue_protocol::text::trim;

use super::postgres_url::{self, ParsedUrl};
use super::proxy_flags::ProxyFlags;
use super::security_flags::SecurityFlags;
use crate::failure::Failure;
use crate::paths;
use crate::signals::Signals;
use crate::stderr::say;
use crate::values::{self, UNLIMITED};

/// Calls in flight get 8 s. A queue that is still being recovered can take minutes, and loses nothing if that is cut short.
const EARLY_STOP_TIME: std::time::Duration = std::time::Duration::from_secs(10);

/// The flags of every broker.
#[derive(Args, Debug)]
pub(crate) struct Serving {
    /// Keep the broker's data in this directory.
    ///
    /// It is created if it does not exist, and only one broker can use it at a time. With the log store, it has the only copy of
    /// the messages.
    #[arg(long, value_name = "DIR", default_value = "./hqueue-data", value_parser = paths::directory())]
    data: PathBuf,
    /// Accept clients on this address.
    ///
    /// Only this machine can reach the default. An address that others can reach, such as 0.0.0.0:9190, needs --security or
    /// --insecure. Port 0 picks a free port.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9190", value_parser = values::listen)]
    listen: SocketAddr,
    /// Serve the console, the HTTP API, metrics and health checks on this address.
    ///
    /// /metrics, /healthz and /readyz are always served. An address other than loopback needs --security or --insecure. With
    /// --insecure, the console and the API on it also need --http-api on.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9191", value_parser = values::listen)]
    http: SocketAddr,
    /// Choose when the --http port serves the console and the HTTP API.
    ///
    /// Metrics and health checks are not affected.
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = ServeApi::Auto, hide_short_help = true)]
    http_api: ServeApi,
    /// Without --security, also serve the console and the HTTP API under this host name.
    ///
    /// Other names are refused, because a web site could point its own at the broker. IP addresses, localhost and the host of
    /// --advertise are always accepted. Can be repeated or comma-separated.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = host_name, hide_short_help = true)]
    http_host: Vec<String>,
    /// Choose where messages are stored, unless they are in PostgreSQL.
    ///
    /// All brokers of a cluster must use the same store.
    #[arg(long, value_enum, default_value_t = Kept::Log, requires_if("hbase", "hbase"), hide_short_help = true)]
    store: Kept,
    /// Reach HBase through these Thrift2 gateways, as HOST:PORT[,HOST:PORT].
    ///
    /// It is required with --store hbase. Calls rotate among the gateways and skip those that fail.
    #[arg(long, value_name = "GATEWAYS", value_parser = gateways, hide_short_help = true)]
    hbase: Option<Gateways>,
    /// With --store hbase, create the queues' tables in this namespace.
    ///
    /// The namespace is created if it does not exist.
    #[arg(long, value_name = "NAME", default_value = "default", value_parser = namespace, hide_short_help = true)]
    hbase_namespace: String,
    /// Keep partition state and delayed messages in --hbase-namespace too.
    ///
    /// The cluster then needs no rights outside that namespace. By default, all clusters share two tables in the namespace
    /// hqueue. The choice is fixed at a cluster's first start.
    #[arg(long, requires = "hbase", hide_short_help = true)]
    hbase_own_tables: bool,
    /// Choose when the log store acknowledges a put.
    ///
    /// With async, puts do not wait for the disk, but a power failure can lose acknowledged messages. With PostgreSQL or HBase, a
    /// put always waits for the commit.
    #[arg(long, value_enum, default_value_t = Acknowledge::Sync)]
    durability: Acknowledge,
    /// Accept message values up to this size, at most 16MB.
    ///
    /// A put with a larger value fails with TOO_LARGE. Keep --memory-limit at 32 times your largest put or more.
    #[arg(long, value_name = "SIZE", default_value_t = Options::default().max_message_bytes,
          value_parser = values::bytes::<usize>(1, MESSAGE_BYTES_LIMIT as i128), hide_short_help = true)]
    max_message_bytes: usize,
    /// Cache this many bytes of the newest messages for all subscribers.
    ///
    /// A subscriber that falls further behind reads from the store. The default shrinks to an eighth of the memory limit. Any
    /// other size gets at most half of --memory-limit, or raises the default limit.
    #[arg(long, value_name = "SIZE", default_value_t = Options::default().tail_cache_bytes,
          value_parser = values::bytes::<usize>(SMALLEST_TAIL_CACHE as i128, UNLIMITED), hide_short_help = true)]
    tail_cache_bytes: usize,
    /// Limit the broker's memory, to 64MiB or more.
    ///
    /// A lower limit means smaller caches, and room for fewer queues, subscribers and connections. The default is 75% of the
    /// cgroup limit or of physical memory, and at most 2GiB.
    #[arg(long, value_name = "SIZE", value_parser = values::bytes::<usize>(MIN_MEMORY_LIMIT as i128, UNLIMITED))]
    memory_limit: Option<usize>,
    /// Relay the messages that applications put in this PostgreSQL database.
    ///
    /// The form is postgres://USER@HOST:PORT[,HOST:PORT]/DATABASE, and `hqueue outbox sql` prints the schema that it needs. While
    /// no broker has this flag, the messages wait in the database. Can be repeated.
    #[arg(long, value_name = "URL", env = "HQUEUE_OUTBOX", hide_env_values = true, hide_short_help = true)]
    #[arg(value_parser = postgres_url::of_outbox)]
    outbox: Vec<ParsedUrl>,
    /// With --security, relay an outbox with the grants of this principal.
    ///
    /// It then puts only to queues on which the principal may produce. There is no default: give one for all outboxes, or one for
    /// each in order.
    #[arg(long, value_name = "NAME", requires_all = ["outbox", "security"], hide_short_help = true)]
    outbox_principal: Vec<String>,
    /// Push only to these CIDRs, IP addresses and host patterns, such as 10.0.0.0/8 or *.example.com.
    ///
    /// The rule @public allows every address of the internet. Can be repeated or comma-separated. By default, whoever may add a subscriber
    /// can make the broker connect to any host that is not link-local.
    #[arg(long, value_name = "RULE", value_delimiter = ',', hide_short_help = true)]
    push_allow: Vec<AllowRule>,
    #[command(flatten)]
    proxy: ProxyFlags,
    /// Push nothing, connect to no subscriber, relay no outbox and let no message expire.
    ///
    /// Use it to start a restored copy, which would otherwise deliver to your production endpoints. Puts, scans and polls still
    /// work, and raising a TTL keeps the messages that would have expired.
    #[arg(long, hide_short_help = true)]
    hold_delivery: bool,
    #[command(flatten)]
    security: SecurityFlags,
    /// Check the options and the --security directory, and exit without starting a broker.
    #[arg(long)]
    check: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Acknowledge {
    /// After syncing to disk. Survives a power failure.
    Sync,
    /// After writing, with a sync every 100 ms. Survives a broker crash.
    Async,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kept {
    /// In the data directory of the partition's owner.
    Log,
    /// In HBase, so any broker can own any partition.
    Hbase,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ServeApi {
    /// On a loopback address, or with --security.
    Auto,
    /// Always. Without --security, anyone who can reach the port has full access.
    On,
    /// Never.
    Off,
}

#[derive(Clone, Debug)]
struct Gateways(Vec<String>);

fn gateways(text: &str) -> Result<Gateways, String> {
    text.split(',').map(values::address).collect::<Result<_, _>>().map(Gateways)
}

fn host_name(text: &str) -> Result<String, &'static str> {
    let name = trim(text);
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if is_name { Ok(name.to_owned()) } else { Err("expected a host name without a scheme or a port, such as hqueue.internal") }
}

fn namespace(text: &str) -> Result<String, String> {
    let is_name = !text.is_empty() && text.len() <= 128 && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    if is_name && text != "hbase" && text != "hqueue" {
        return Ok(text.to_owned());
    }
    Err("a namespace has 1 to 128 characters from A-Z, a-z, 0-9 and _, and cannot be hbase or hqueue".to_owned())
}

/// A running broker only warns about these, because its other work does not depend on them.
fn check_principals(options: &Options) -> Result<(), Failure> {
    let Some(policy) = options.security.as_ref().map(|security| security.policy()) else { return Ok(()) };
    match options.outboxes.iter().filter_map(|outbox| outbox.principal.as_ref()).find(|name| policy.by_name(name).is_none()) {
        Some(name) => Err(Failure::failed(format_args!("--outbox-principal: there is no principal {name:?}"))),
        None => Ok(()),
    }
}

impl Serving {
    fn kept(&self, postgres: Option<PostgresOptions>) -> Result<Store, Failure> {
        match (&self.store, &self.hbase) {
            (Kept::Log, None) => Ok(postgres.map_or(Store::Log, |postgres| Store::Postgres(Box::new(postgres)))),
            (Kept::Log, Some(_)) => Err(Failure::Usage("--hbase requires --store hbase".to_owned())),
            (Kept::Hbase, gateways) => {
                let addresses = gateways.as_ref().map(|Gateways(addresses)| addresses.clone()).unwrap_or_default();
                let namespace = self.hbase_namespace.clone();
                Ok(Store::HBase(Box::new(HBaseOptions {
                    namespace,
                    own_tables: self.hbase_own_tables,
                    ..HBaseOptions::new(addresses)
                })))
            }
        }
    }

    fn outboxes(&self) -> Result<Vec<OutboxOptions>, Failure> {
        if self.security.is_on() && ![1, self.outbox.len()].contains(&self.outbox_principal.len()) {
            return Err(Failure::usage("with --security, give --outbox-principal once, or once for each --outbox"));
        }
        let mut principals = self.outbox_principal.iter().cloned().cycle();
        let options = |ParsedUrl(url)| match url {
            Ok(url) => Ok(OutboxOptions { url, principal: principals.next() }),
            Err(error) => Err(Failure::Usage(format!("--outbox: {error}"))),
        };
        self.outbox.iter().cloned().map(options).collect()
    }

    fn options(&self, coordination: Coordination, store: Store, advertise: Option<String>) -> Result<Options, Failure> {
        if let Some(half) = self.memory_limit.map(|limit| limit / 2)
            && self.tail_cache_bytes > half
            && self.tail_cache_bytes != Options::default().tail_cache_bytes
        {
            let half = size::format(half as u64);
            return Err(Failure::Usage(format!("--tail-cache-bytes can be at most {half}, half of --memory-limit")));
        }
        Ok(Options {
            coordination,
            store,
            advertise,
            data: self.data.clone(),
            listen: self.listen,
            http: Some(self.http),
            durability: match self.durability {
                Acknowledge::Sync => Durability::Sync,
                Acknowledge::Async => Durability::Async,
            },
            max_message_bytes: self.max_message_bytes,
            tail_cache_bytes: self.tail_cache_bytes,
            outboxes: self.outboxes()?,
            memory_limit: self.memory_limit,
            dropped_log_lines: Some(crate::stderr::dropped_lines),
            push_allow: self.push_allow.clone(),
            webhook_proxy: self.proxy.proxy()?,
            hold_delivery: self.hold_delivery,
            http_api: match self.http_api {
                ServeApi::Auto => HttpApi::Auto,
                ServeApi::On => HttpApi::On,
                ServeApi::Off => HttpApi::Off,
            },
            http_hosts: self.http_host.clone(),
            insecure: self.security.insecure,
            ..Options::default()
        })
    }

    /// Runs a broker until a signal ends it.
    pub(crate) async fn run(
        self,
        coordination: Coordination,
        postgres: Option<PostgresOptions>,
        advertise: Option<String>,
    ) -> Result<(), Failure> {
        let mut options = self.options(coordination, self.kept(postgres)?, advertise)?;
        if self.check {
            options.security = self.security.check(options.advertise.as_deref())?;
            check_principals(&options)?;
            return Broker::check(options).map_err(Failure::failed);
        }
        crate::allocator::fit_to(hqueue_broker::memory_limit(&options));
        // Only now, because re-executing the process would reset the handler of SIGHUP.
        let _reloads = self.security.apply(&mut options)?;
        let mut signals = Signals::new()?;
        let scheme = if options.security.is_some() { "https" } else { "http" };
        let (broker, rest_of_start) = tokio::select! {
            started = Broker::launch(options) => started.map_err(Failure::failed)?,
            // Nothing was promised to anybody yet: there is nothing to end in order.
            name = signals.next() => {
                say(format_args!("hqueue: {name} before the broker was up, exiting"));
                return Ok(());
            }
        };
        tokio::select! {
            () = rest_of_start => {}
            // The queues that are open have been delivering meanwhile.
            name = signals.next() => {
                say(format_args!("hqueue: {name} during the start, stopping"));
                signals.or_end(async { _ = tokio::time::timeout(EARLY_STOP_TIME, broker.stop()).await }).await;
                return Ok(());
            }
        }
        say(format_args!("hqueue: serving on {}, data in {}; stop with ^C", broker.address(), self.data.display()));
        if self.hold_delivery {
            say(format_args!("hqueue: delivery is held until a start without --hold-delivery"));
        }
        if let Some(http) = broker.http_address() {
            say(format_args!("hqueue: metrics on {scheme}://{http}/metrics"));
        }
        if let Some(url) = broker.console_url() {
            say(format_args!("hqueue: console on {url}"));
        }
        let name = signals.next().await;
        say(format_args!("hqueue: {name}, stopping"));
        signals.or_end(broker.stop()).await;
        Ok(())
    }
}
