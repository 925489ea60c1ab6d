//! `hqueue-bench`: see the library.

use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, Parser, Subcommand};
use hqueue_bench::failure::{Doing, Failure, Outcome};
use hqueue_bench::floor;
use hqueue_bench::hbase::HBase;
use hqueue_bench::peers::Peer;
use hqueue_bench::report::{Machine, Report, ScenarioReport, Took, print, write_page};
use hqueue_bench::scenarios::{self, Bench, Scenario};
use hqueue_bench::sides::Places;
use tokio::signal::unix::{SignalKind, signal};

#[derive(Debug, Parser)]
#[command(version, about = "Measures HQueue against the floor of the machine")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs scenarios
    Run(Box<RunOptions>),
    /// Makes a page with tables and pictures from what `run --json` has written
    Report {
        /// JSON files of runs, or `rounds.json` of a page; of a scenario in several, the last one counts
        #[arg(required = true)]
        json: Vec<PathBuf>,
        /// The page, of which only the generated part is replaced; its pictures, and all rounds as `rounds.json`, go into a folder beside it
        #[arg(long, default_value = "docs/benchmarks.md")]
        page: PathBuf,
    },
    /// Runs the floor: receives, writes, syncs, pushes, and nothing else
    Floor(floor::FloorOptions),
    /// Runs one worker process of `jobs`
    #[command(hide = true)]
    Worker {
        #[arg(long)]
        broker: SocketAddr,
        #[arg(long)]
        by_key: bool,
        #[arg(long)]
        slots: NonZeroU16,
    },
}

const SHORT_PUTS: u64 = 200;

#[derive(Args, Debug)]
struct RunOptions {
    /// What to measure; default: `syncs`, `tput-1k`, `put-lat` and `e2e-fixed`
    scenarios: Vec<Scenario>,
    /// Rounds; in each, every side runs once
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// How long producers put in one measurement
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    /// How long each side is warmed up before a measurement, in milliseconds
    #[arg(long, default_value_t = 1000)]
    warm_up_ms: u64,
    /// How long `soak` runs, in seconds
    #[arg(long, default_value_t = 600)]
    soak_seconds: u64,
    /// Run only the `headline`, `handlers`, `jobs`, `floods` or `waiting` cases whose name starts with this; for `spread`, any of
    /// a size (`1`, `32`, `256`, `128`), `fixed` or `highest`, and `sync` or `async`, with commas between them; for `endpoints`, their number,
    /// which may follow `history,`
    #[arg(long, default_value = "")]
    case: String,
    /// Messages per second at the fixed rate of `spread`, and where its search for the highest rate starts
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    spread_rate: u32,
    /// Ports of the receiver, each an endpoint of HQueue's subscriber; one where there are many subscribers
    #[arg(long, default_value_t = 4)]
    endpoints: usize,
    /// Queues over which the throughput scenarios spread, each with 8 partitions
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1000))]
    queues: u16,
    /// Where the data of all sides goes: on the disk that is measured. A new folder is made in it and removed at the end
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// The `hqueue` binary; default: beside this program
    #[arg(long)]
    hqueue: Option<PathBuf>,
    /// Another build of `hqueue`, which takes part in the rounds of throughput, latency, `handlers`, `jobs`, `floods`, `customers` and `endpoints`
    #[arg(long)]
    other: Option<PathBuf>,
    /// Peers that take part, with commas between them
    #[arg(long, value_delimiter = ',')]
    peers: Vec<Peer>,
    /// Where `bench/peers/install` has installed them
    #[arg(long, default_value = "target/bench-peers")]
    installed: PathBuf,
    /// HQueue's own client library takes part too
    #[arg(long)]
    sdk: bool,
    /// The folder of an HBase that `scripts/hbase start` has started, for `hbase`
    #[arg(long)]
    hbase: Option<PathBuf>,
    /// For `postgres`, and to run `endpoints` on two brokers: the URL of a superuser on a server without TLS. The schema `hqueue_bench` is dropped
    #[arg(long)]
    postgres: Option<String>,
    /// So many puts in each measurement, whatever time they take
    #[arg(long)]
    puts: Option<u64>,
    /// A smoke test with one round of 200 puts. Its figures mean nothing
    #[arg(long)]
    short: bool,
    /// Writes everything as JSON to this file
    #[arg(long)]
    json: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        // What is dropped here ends the processes that were started.
        Command::Run(options) => tokio::select! {
            done = run(*options) => done,
            signal = interrupted() => Err(signal),
        },
        Command::Report { json, page } => report(&json, &page),
        Command::Floor(options) => floor::run(options).await,
        Command::Worker { broker, by_key, slots } => scenarios::run_worker(broker, by_key, slots).await,
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure @ Failure::Usage(_)) => fail(&failure, 2),
        Err(failure) => fail(&failure, 1),
    }
}

/// Waits until somebody wants this program to end.
async fn interrupted() -> Failure {
    let ended = async {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        Ok(())
    };
    match ended.await.doing(|| "waiting for signals".to_owned()) {
        Ok(()) => Failure::Usage("interrupted".to_owned()),
        Err(failure) => failure,
    }
}

fn fail(failure: &Failure, code: u8) -> ExitCode {
    eprintln!("{failure}");
    ExitCode::from(code)
}

async fn run(options: RunOptions) -> Outcome<()> {
    let bench_program = std::env::current_exe().doing(|| "looking for this program".to_owned())?;
    let hqueue = options.hqueue.unwrap_or_else(|| bench_program.with_file_name("hqueue"));
    let absolute = |path: PathBuf| {
        path.canonicalize().map_err(|error| Failure::Usage(format!("{}: {error}: build it, or say where it is", path.display())))
    };
    let (hqueue, other) = (absolute(hqueue)?, options.other.map(absolute).transpose()?);
    let dir = options.dir.canonicalize().doing(|| format!("looking for {}", options.dir.display()))?;
    let data = tempfile::Builder::new().prefix("hqueue-bench-").tempdir_in(&dir);
    let data = data.doing(|| format!("making a folder in {}", dir.display()))?;
    let installed = std::path::absolute(&options.installed).doing(|| format!("looking for {}", options.installed.display()))?;
    let places = Places {
        hqueue,
        other,
        bench: bench_program,
        data: data.path().to_owned(),
        installed,
        peers: options.peers,
        sdk: options.sdk,
        hbase: options.hbase.as_deref().map(HBase::in_folder).transpose()?,
    };
    let bench = Bench {
        rounds: if options.short { 1 } else { options.rounds },
        time: Duration::from_secs(options.seconds),
        warm_up: Duration::from_millis(options.warm_up_ms),
        puts: options.puts.or(options.short.then_some(SHORT_PUTS)),
        endpoints: options.endpoints.max(1),
        queues: options.queues,
        case: options.case,
        spread_rate: options.spread_rate,
        soak: Duration::from_secs(options.soak_seconds),
        postgres: options.postgres,
        places,
    };
    let wanted = match options.scenarios.as_slice() {
        [] => vec![Scenario::Syncs, Scenario::Tput1k, Scenario::PutLat, Scenario::EndToEnd],
        named => named.to_vec(),
    };
    let mut report = Report { machine: Machine::look(&bench.places), peers: Vec::new(), scenarios: Vec::new(), took: Vec::new() };
    for peer in &bench.places.peers {
        report.peers.push(peer.report(&bench.places.installed)?);
    }
    for scenario in wanted {
        let began = Instant::now();
        let save = |partial: &[ScenarioReport]| {
            let mut report = report.clone();
            report.scenarios.extend_from_slice(partial);
            options.json.as_deref().map_or(Ok(()), |path| write_json(path, &report))
        };
        let results = scenarios::run(scenario, &bench, &save).await?;
        report.scenarios.extend(results);
        report.took.push(Took { scenario: scenario.to_string(), minutes: began.elapsed().as_secs_f64() / 60.0 });
        if let Some(path) = &options.json {
            write_json(path, &report)?;
        }
    }
    println!("{}", print(&report));
    Ok(())
}

fn report(json: &[PathBuf], page: &Path) -> Outcome<()> {
    let mut reports: Vec<Report> = Vec::new();
    for path in json {
        for report in Report::read_all(path)? {
            reports.iter_mut().for_each(|earlier| earlier.forget(&report));
            let other = match reports.last_mut() {
                Some(last) => last.join(report),
                None => Some(report),
            };
            reports.extend(other);
        }
    }
    reports.retain(|report| !report.scenarios.is_empty());
    write_page(&reports, page)
}

/// Called whenever there are new results, so that an interrupted run keeps them.
fn write_json(path: &Path, report: &Report) -> Outcome<()> {
    let json = serde_json::to_vec_pretty(report).map_err(std::io::Error::from);
    json.and_then(|json| std::fs::write(path, json)).doing(|| format!("writing {}", path.display()))
}
