//! What the commands that run a broker have in common: flags, start, signals, stop.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use hqueue_broker::{
    Broker, Coordination, Durability, HBaseOptions, HttpApi, MESSAGE_BYTES_LIMIT, MIN_MEMORY_LIMIT, Options, OutboxOptions,
    PostgresOptions, ProcessOptions, SMALLEST_TAIL_CACHE, Store,
};
use hqueue_protocol::dial::AllowRule;
use hqueue_protocol::size;

use super::postgres_url::ParsedUrl;
use super::security_flags::SecurityFlags;
use crate::failure::Failure;
use crate::paths;
use crate::signals::Signals;
use crate::stderr::say;
use crate::values::{self, UNLIMITED};

/// The flags of every broker.
#[derive(Args, Debug)]
pub(crate) struct Serving {
    /// The data directory. Only one broker can use it at a time.
    #[arg(long, value_name = "DIR", default_value = "./hqueue-data", value_parser = paths::directory())]
    data: PathBuf,
    /// Address for client connections. Port 0 picks a free port.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9190", value_parser = values::listen)]
    listen: SocketAddr,
    /// Address for the console, the HTTP API, /metrics, /healthz and /readyz.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9191", value_parser = values::listen)]
    http: SocketAddr,
    /// Whether the --http port serves the console and the HTTP API.
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = ServeApi::Auto)]
    http_api: ServeApi,
    /// Where messages are stored. All brokers of a cluster must use the same store.
    #[arg(long, value_enum, default_value_t = Kept::Log, requires_if("hbase", "hbase"))]
    store: Kept,
    /// With --store hbase: Thrift2 gateways, as HOST:PORT[,HOST:PORT]. Calls rotate among them and skip those that fail.
    #[arg(long, value_name = "GATEWAYS", value_parser = gateways)]
    hbase: Option<Gateways>,
    /// With --store hbase: the namespace for the queues' tables. It is created if it does not exist.
    #[arg(long, value_name = "NAME", default_value = "default", value_parser = namespace)]
    hbase_namespace: String,
    /// With --store hbase: keep partition state and delayed messages in that namespace too. It is fixed at a cluster's first start.
    #[arg(long, requires = "hbase")]
    hbase_own_tables: bool,
    /// When the log store acknowledges a put. With PostgreSQL or HBase, a put always waits for the commit.
    #[arg(long, value_enum, default_value_t = Acknowledge::Sync)]
    durability: Acknowledge,
    /// Maximum size of a message value.
    #[arg(long, value_name = "SIZE", default_value_t = Options::default().max_message_bytes,
          value_parser = values::bytes::<usize>(1, MESSAGE_BYTES_LIMIT as i128))]
    max_message_bytes: usize,
    /// Size of the cache of recent messages that all subscribers share. The default shrinks to an eighth of the memory limit.
    #[arg(long, value_name = "SIZE", default_value_t = Options::default().tail_cache_bytes,
          value_parser = values::bytes::<usize>(SMALLEST_TAIL_CACHE as i128, UNLIMITED))]
    tail_cache_bytes: usize,
    /// Memory for caches, requests, replies and deliveries together, at least 64MiB [default: 75% of the cgroup limit or of physical
    /// memory, at most 2GiB]
    #[arg(long, value_name = "SIZE", value_parser = values::bytes::<usize>(MIN_MEMORY_LIMIT as i128, UNLIMITED))]
    memory_limit: Option<usize>,
    /// Relay the messages that applications put in this PostgreSQL database: postgres://USER@HOST:PORT[,HOST:PORT]/DATABASE. See
    /// `hqueue outbox`. Can be repeated.
    #[arg(long, value_name = "URL", env = "HQUEUE_OUTBOX", hide_env_values = true)]
    outbox: Vec<ParsedUrl>,
    /// With --security: the principal whose grants limit the queues of an outbox. Give one for all outboxes, or one for each in order.
    #[arg(long, value_name = "NAME", requires_all = ["outbox", "security"])]
    outbox_principal: Vec<String>,
    /// Push only to these CIDRs, IP addresses and host patterns, such as 10.0.0.0/8 or *.example.com. Can be repeated or
    /// comma-separated [default: any address]
    #[arg(long, value_name = "RULE", value_delimiter = ',')]
    push_allow: Vec<AllowRule>,
    /// Push nothing, connect to no subscriber and relay no outbox, so that a restored copy does not reach production. Puts, scans and
    /// polls still work.
    #[arg(long)]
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

fn namespace(text: &str) -> Result<String, String> {
    let is_name = !text.is_empty() && text.len() <= 128 && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    if is_name && text != "hbase" && text != "hqueue" {
        return Ok(text.to_owned());
    }
    Err("a namespace has 1 to 128 characters from A-Z, a-z, 0-9 and _, and cannot be hbase or hqueue".to_owned())
}

impl Serving {
    fn kept(&self) -> Result<Store, Failure> {
        match (&self.store, &self.hbase) {
            (Kept::Log, None) => Ok(Store::Log),
            (Kept::Log, Some(_)) => Err(Failure::Usage("--hbase requires --store hbase".to_owned())),
            (Kept::Hbase, gateways) => {
                let addresses = gateways.as_ref().map(|Gateways(addresses)| addresses.clone()).unwrap_or_default();
                let namespace = self.hbase_namespace.clone();
                Ok(Store::HBase(Box::new(HBaseOptions { namespace, ..HBaseOptions::new(addresses) })))
            }
        }
    }

    fn outboxes(&self) -> Result<Vec<OutboxOptions>, Failure> {
        if self.security.is_on() && ![1, self.outbox.len()].contains(&self.outbox_principal.len()) {
            return Err(Failure::usage("with --security, give --outbox-principal once, or once for each --outbox"));
        }
        let mut principals = self.outbox_principal.iter().cloned().cycle();
        let options = |ParsedUrl(url)| match url {
            Ok(url) => Ok(OutboxOptions::new(url, principals.next())),
            Err(error) => Err(Failure::Usage(format!("--outbox: {error}"))),
        };
        self.outbox.iter().cloned().map(options).collect()
    }

    fn process_options(&self) -> Result<ProcessOptions, Failure> {
        if let Some(half) = self.memory_limit.map(|limit| limit / 2)
            && self.tail_cache_bytes > half
            && self.tail_cache_bytes != Options::default().tail_cache_bytes
        {
            let half = size::format(half as u64);
            return Err(Failure::Usage(format!("--tail-cache-bytes can be at most {half}, half of --memory-limit")));
        }
        let mut process = ProcessOptions::default();
        process.outboxes = self.outboxes()?;
        process.memory_limit = self.memory_limit;
        process.dropped_log_lines = Some(crate::stderr::dropped_lines);
        process.push_allow.clone_from(&self.push_allow);
        process.hold_delivery = self.hold_delivery;
        process.hbase_own_tables = self.hbase_own_tables;
        process.http_api = match self.http_api {
            ServeApi::Auto => HttpApi::Auto,
            ServeApi::On => HttpApi::On,
            ServeApi::Off => HttpApi::Off,
        };
        Ok(process)
    }

    /// Runs a broker until a signal ends it.
    pub(crate) async fn run(
        self,
        coordination: Coordination,
        postgres: Option<PostgresOptions>,
        advertise: Option<String>,
    ) -> Result<(), Failure> {
        let (store, mut process) = (self.kept()?, self.process_options()?);
        process.postgres = postgres;
        let options = Options {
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
        };
        if self.check {
            process.security = self.security.check(options.advertise.as_deref())?;
            return Broker::check(options, process).map_err(Failure::failed);
        }
        crate::allocator::fit_to(hqueue_broker::memory_limit(&options, &process));
        // Only now, because re-executing the process would reset the handler of SIGHUP.
        let _reloads = self.security.apply(&mut process)?;
        let mut signals = Signals::new()?;
        let scheme = if process.security.is_some() { "https" } else { "http" };
        let start = Broker::start_with(options, process);
        let broker = tokio::select! {
            started = start => started.map_err(Failure::failed)?,
            // Nothing was promised to anybody yet: there is nothing to end in order.
            name = signals.next() => {
                say(format_args!("hqueue: {name} before the broker was up, exiting"));
                return Ok(());
            }
        };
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
