//! What is measured.

mod comparison;
mod compression;
mod customers;
mod delayed;
mod end_to_end;
mod endpoints;
mod features;
mod floods;
mod flow;
mod goals;
mod handlers;
mod hbase;
mod headline;
mod jobs;
mod outbox;
mod postgres;
mod postgres_far;
mod put_latency;
mod rounds;
mod schedules;
mod soak;
mod spread;
mod syncs;
mod throughput;
mod waiting;

use std::fmt;
use std::time::Duration;

use clap::ValueEnum;

pub use self::jobs::run_worker;
use crate::failure::Outcome;
use crate::report::ScenarioReport;
use crate::sides::Places;

/// A scenario's name on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Scenario {
    /// 500 messages of 100 B a put, 4 producers with 4 puts in flight, end to end
    #[value(name = "tput-100b")]
    Tput100b,
    /// 100 messages of 1 KiB a put, likewise
    #[value(name = "tput-1k")]
    Tput1k,
    /// One message of 1 KiB a put, from 1 and from 64 clients
    PutLat,
    /// 1,000, 5,000 and 20,000 messages of 1 KiB a second by a schedule, in both classes: their age on arrival
    #[value(name = "e2e-fixed")]
    EndToEnd,
    /// How often each side syncs, in both classes, counted from outside
    Syncs,
    /// Handlers of 1, 5 and 50 ms, in the SDK and in a stock Java server
    Handlers,
    /// 12 worker processes share one partition with jobs of 10 ms to 10 s; and 2 workers with failing jobs and kills
    Jobs,
    /// The delay of quiet keys while 1 to 5,000 other keys are flooded
    Floods,
    /// The published comparison: the SDK against warm, tuned peers
    Headline,
    /// The cost of TLS, idempotency keys, HTTP puts and webhooks
    Features,
    /// Latency and highest rate of keyed messages on 1, 32 and 256 partitions, and on 128 queues
    Spread,
    /// Throughput and size on disk for batches of JSON with zstd
    Compression,
    /// A million pending delayed messages
    Delayed,
    /// One broker at full speed with retention active
    Soak,
    /// A broker on the server of `--postgres`, against direct inserts and a SKIP LOCKED table
    Postgres,
    /// Puts, a start and a takeover with 1,000 queues, at 0 and 20 ms from the server of `--postgres`
    PostgresFar,
    /// An outbox on the server of `--postgres`: the relay's rate and latency, and the cost of a put
    Outbox,
    /// Messages in the HBase of `--hbase`, beside rows that are only written; not without that option
    #[value(name = "hbase")]
    HBase,
    /// New messages, a kill and memory while a million jobs, or 100,000 keys, are deferred
    Waiting,
    /// Webhooks for 3,000 customers of whom 100 hang, before and after a restart
    Customers,
    /// 100,000 schedules that are due together, and the cost of a name with a thousand or a million pending
    Schedules,
    /// 1,000 and 10,000 webhook subscribers on one queue, some with dead endpoints, before and after a kill
    Endpoints,
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().as_ref().map_or("", |value| value.get_name()))
    }
}

/// How long and how often.
#[derive(Clone, Debug)]
pub struct Bench {
    pub places: Places,
    pub rounds: usize,
    /// How long producers put in one measurement.
    pub time: Duration,
    /// Not measured, before it.
    pub warm_up: Duration,
    /// So many puts instead, for a short look.
    pub puts: Option<u64>,
    /// Ports of the receiver, each an endpoint of HQueue's subscriber. The floor has a connection a partition anyway.
    pub endpoints: usize,
    /// Queues over which the throughput scenarios spread, each with 8 partitions.
    pub queues: u16,
    /// Selects some cases of a scenario. If it is empty, all of them run.
    pub case: String,
    /// Messages per second in `spread`.
    pub spread_rate: u32,
    /// How long `soak` runs.
    pub soak: Duration,
    /// The URL of the server for `postgres`.
    pub postgres: Option<String>,
}

/// Receives all results that a long scenario has so far, after each of its cases.
pub type Progress<'a> = &'a dyn Fn(&[ScenarioReport]) -> Outcome<()>;

/// Runs one scenario; some give several reports.
pub async fn run(scenario: Scenario, bench: &Bench, progress: Progress<'_>) -> Outcome<Vec<ScenarioReport>> {
    match scenario {
        Scenario::Tput100b => throughput::run(bench, &throughput::SMALL).await,
        Scenario::Tput1k => throughput::run(bench, &throughput::MEDIUM).await,
        Scenario::PutLat => put_latency::run(bench).await,
        Scenario::EndToEnd => end_to_end::run(bench).await,
        Scenario::Syncs => syncs::run(bench).await,
        Scenario::Handlers => handlers::run(bench, &bench.case).await,
        Scenario::Jobs => jobs::run(bench, &bench.case).await,
        Scenario::Floods => floods::run(bench, &bench.case).await,
        Scenario::Headline => headline::run(bench, progress).await,
        Scenario::Features => features::run(bench).await,
        Scenario::Spread => spread::run(bench, progress).await,
        Scenario::Compression => compression::run(bench).await,
        Scenario::Delayed => delayed::run(bench).await,
        Scenario::Soak => soak::run(bench, bench.soak).await,
        Scenario::Postgres => postgres::run(bench, bench.postgres.as_deref()).await,
        Scenario::PostgresFar => postgres_far::run(bench, bench.postgres.as_deref()).await,
        Scenario::Outbox => outbox::run(bench, bench.postgres.as_deref()).await,
        Scenario::HBase => hbase::run(bench).await,
        Scenario::Waiting => waiting::run(bench, &bench.case).await,
        Scenario::Customers => customers::run(bench).await,
        Scenario::Schedules => schedules::run(bench).await,
        Scenario::Endpoints => endpoints::run(bench).await,
    }
}
