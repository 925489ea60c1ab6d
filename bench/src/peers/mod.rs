//! The peers: how each is started, set up and spoken to, with its own client library.
//!
//! Every peer is a feature of this crate, since their clients are many crates: a build has those that it was asked for. All run alone on
//! this machine, listen on free ports of the loopback and keep their data where HQueue keeps its own. A partition is what orders messages:
//! a stream (NATS, Redis), a partition of a topic (Kafka), a queue (RabbitMQ, RocketMQ).

mod adapter;
#[cfg(feature = "kafka")]
pub(crate) mod kafka;
#[cfg(feature = "nats")]
mod nats;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;
#[cfg(feature = "redis")]
mod redis;
#[cfg(feature = "rocketmq")]
mod rocketmq;

use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

pub(crate) use self::adapter::Hearing;
use self::adapter::{Adapter, Site};
use crate::driver::{Intake, Link, Load, Plan};
use crate::failure::{Doing, Failure, Outcome};
use crate::host::{Running, free_port};
use crate::messages::Keys;
use crate::setting::Durability;

/// A peer's name on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Peer {
    Kafka,
    Nats,
    #[value(name = "rabbitmq")]
    RabbitMq,
    Redis,
    #[value(name = "rocketmq")]
    RocketMq,
}

/// What took part beside HQueue, and how it was set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerReport {
    pub name: String,
    pub version: String,
    pub client: String,
    /// Name, value, reason.
    pub knobs: Vec<[String; 3]>,
}

impl Peer {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Kafka => "kafka",
            Self::Nats => "nats",
            Self::RabbitMq => "rabbitmq",
            Self::Redis => "redis",
            Self::RocketMq => "rocketmq",
        }
    }

    fn adapter(self) -> Outcome<Box<dyn Adapter>> {
        match self {
            #[cfg(feature = "kafka")]
            Self::Kafka => Ok(Box::new(kafka::Kafka)),
            #[cfg(feature = "nats")]
            Self::Nats => Ok(Box::new(nats::Nats)),
            #[cfg(feature = "rabbitmq")]
            Self::RabbitMq => Ok(Box::new(rabbitmq::RabbitMq)),
            #[cfg(feature = "redis")]
            Self::Redis => Ok(Box::new(redis::Redis)),
            #[cfg(feature = "rocketmq")]
            Self::RocketMq => Ok(Box::new(rocketmq::RocketMq)),
            #[allow(unreachable_patterns, reason = "of the peers that are built in")]
            other => Err(Failure::Usage(format!(
                "this build cannot speak to {0}: build hqueue-bench with --features {0} (bench/run does)",
                other.name()
            ))),
        }
    }

    /// What it is, and what is set for it in both classes.
    pub fn report(self, installed: &Path) -> Outcome<PeerReport> {
        let adapter = self.adapter()?;
        let mut knobs = adapter.knobs(Durability::Sync);
        for knob in adapter.knobs(Durability::Async) {
            if !knobs.contains(&knob) {
                let [name, value, why] = knob;
                knobs.insert(1, [format!("{name}, async"), value, why]);
            }
        }
        let client = match self {
            Self::Kafka => "rdkafka 0.40 with librdkafka 2.16.0",
            Self::Nats => "async-nats 0.53",
            Self::RabbitMq => "lapin 4.12",
            Self::Redis => "redis 1.8",
            Self::RocketMq => "rocketmq-client 5.5.1, Java, in a process of its own",
        };
        Ok(PeerReport { name: self.name().to_owned(), version: self.version(installed), client: client.to_owned(), knobs })
    }

    /// As its installed files tell.
    fn version(self, installed: &Path) -> String {
        let (folder, prefix, suffix) = match self {
            Self::Kafka => ("kafka", "kafka_2.13-", ".jar"),
            Self::Nats => {
                let version = std::fs::read_to_string(installed.join("nats.done")).unwrap_or_default();
                return version.trim().trim_start_matches('v').to_owned();
            }
            Self::RabbitMq => ("debian/usr/lib/rabbitmq/lib", "rabbitmq_server-", ""),
            Self::Redis => match std::fs::read_to_string(installed.join("redis.done")) {
                Ok(version) => return version.trim().to_owned(),
                Err(_) => ("versions", "redis-server-", ""),
            },
            Self::RocketMq => ("rocketmq", "rocketmq-broker-", ".jar"),
        };
        let names = std::fs::read_dir(installed.join(folder)).into_iter().flatten();
        let mut names = names.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let version = names.find_map(|name| Some(name.strip_prefix(prefix)?.strip_suffix(suffix)?.to_owned()));
        version.unwrap_or_else(|| "of unknown version".to_owned())
    }
}

/// Starts a peer on a new data folder and makes what the plan needs.
pub(crate) async fn start(
    peer: Peer,
    installed: &Path,
    directory: &Path,
    plan: &Plan,
    intakes: &[Arc<Intake>],
) -> Outcome<(Running, Vec<Hearing>)> {
    let adapter = peer.adapter()?;
    let data = directory.join(peer.name());
    std::fs::create_dir_all(&data).doing(|| format!("making {}", data.display()))?;
    let address = free_port()?;
    let more_ports = [free_port()?.port(), free_port()?.port(), free_port()?.port()];
    let (installed, output) = (installed.to_owned(), directory.to_owned());
    let site = Site { installed, data, output, address, more_ports, durability: plan.durability };
    let mut running = run(&*adapter, &site)?;
    match listen(&*adapter, &site, &mut running, plan, intakes).await {
        Ok(hearing) => Ok((running, hearing)),
        Err(failure) => {
            // Its last words say more than a connection that was refused.
            running.check()?;
            Err(failure)
        }
    }
}

async fn listen(
    adapter: &dyn Adapter,
    site: &Site,
    running: &mut Running,
    plan: &Plan,
    intakes: &[Arc<Intake>],
) -> Outcome<Vec<Hearing>> {
    adapter.set_up(site, plan).await?;
    adapter.listen(site, running, plan, intakes).await
}

fn run(adapter: &dyn Adapter, site: &Site) -> Outcome<Running> {
    let mut processes = adapter.spawn(site)?;
    let process = processes.pop().ok_or_else(|| Failure::Side(format!("{adapter:?} started nothing")))?;
    Ok(Running {
        process,
        others: processes,
        clients: Vec::new(),
        beside: Vec::new(),
        address: site.address,
        data: site.data.clone(),
    })
}

pub(crate) fn settings(peer: Peer, load: &Load) -> Outcome<&'static [&'static str]> {
    Ok(peer.adapter()?.settings(load))
}

pub(crate) async fn connect(peer: Peer, running: &Running, load: &Load, setting: Option<&str>) -> Outcome<Box<dyn Link>> {
    peer.adapter()?.connect(running.address, load, setting).await
}

pub(crate) async fn add_queues(
    peer: Peer,
    address: SocketAddr,
    queues: Range<u16>,
    plan: &Plan,
    intake: &Arc<Intake>,
) -> Outcome<Hearing> {
    peer.adapter()?.add_queues(address, queues, plan, intake).await
}

pub(crate) async fn connect_keyed(
    peer: Peer,
    address: SocketAddr,
    load: &Load,
    keys: Keys,
    setting: Option<&str>,
) -> Outcome<Box<dyn Link>> {
    peer.adapter()?.connect_keyed(address, load, keys, setting).await
}
