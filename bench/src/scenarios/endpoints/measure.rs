//! One measurement: the subscribers are added, the load runs, the broker is killed, and the load goes on.

use std::time::{Duration, Instant};

use super::load::{self, Load, RATE};
use super::receiver::Receiver;
use super::tally::healthy;
use super::{fleet, status};
use crate::driver::{Clock, Latencies};
use crate::failure::{Failure, Outcome};
use crate::host::{Running, peak_resident_bytes, wait_for_port};
use crate::messages::Stamp;
use crate::report::Figures;
use crate::scenarios::Bench;
use crate::scenarios::flow::PATIENCE;
use crate::setting::Durability;
use crate::sides::{Setup, Side};

pub(super) const PARTITIONS: u16 = 8;

/// The messages before the kill. They last twice the default call timeout, so hanging requests time out and are retried.
const BEFORE_KILL: u64 = 60 * RATE;
/// The messages after the kill. They last twice as long as the recovery may take, and reach each of 10,000 endpoints twice.
const AFTER_KILL: u64 = 20 * RATE;
/// Delivery has resumed once the first second of new messages has arrived. A single one would speak for only one subscriber.
const FIRST_NEW: usize = RATE as usize;
/// The wait for the last messages is not measured, so it can be coarse.
const POLL: Duration = Duration::from_millis(50);

pub(super) const P99: &str = "p99 ms";
pub(super) const MISSING: &str = "missing";
pub(super) const PEAK_MEMORY: &str = "peak RSS MiB";
pub(super) const STATUS_AFTER_KILL: &str = "kill to status s";
pub(super) const DELIVERING: &str = "kill to push s";

/// What was put to one process of the broker, and what was measured on it.
struct Phase {
    stamps: Vec<Stamp>,
    status: Duration,
    cpu: Duration,
}

pub(super) async fn measure(bench: &Bench, side: Side, endpoints: u32) -> Outcome<Figures> {
    let clock = Clock::start();
    let receiver = Receiver::start(clock, endpoints)?;
    let setup = Setup { durability: Durability::Sync, queues: 1, partitions: PARTITIONS, subscribers: Vec::new() };
    let mut running = side.start(&bench.places, &setup).await?;
    let additions = fleet::add(running.address, &receiver, endpoints).await?;

    let mut load = Load::new(endpoints, clock);
    let before = run_steadily(bench, &mut running, &mut load).await?;
    let first_peak_bytes = peak_resident_bytes(running.process.id())?;
    let killed_ns = clock.now_ns();
    let after = kill_and_go_on(bench, &mut running, &mut load).await?;
    let expected = healthy(&before.stamps).chain(healthy(&after.stamps)).count();
    wait_for_arrivals(&receiver, expected).await;
    running.check()?;
    let peak_bytes = first_peak_bytes.max(peak_resident_bytes(running.process.id())?);

    let tally = receiver.tally.lock();
    if let Some(fault) = &tally.fault {
        return Err(Failure::Invalid(fault.clone()));
    }
    let now_ns = clock.now_ns();
    let mut delays = tally.delays(&before.stamps, now_ns);
    let first_new = after.stamps.get(..FIRST_NEW).unwrap_or(&after.stamps);
    let delivering = Duration::from_nanos(tally.last_arrival_ns(first_new, now_ns).saturating_sub(killed_ns));
    Ok(Figures::default()
        .maybe(P99, percentile_ms(&mut delays, 99.0))
        .with(PEAK_MEMORY, peak_bytes as f64 / f64::from(1 << 20))
        .with(DELIVERING, delivering.as_secs_f64())
        .with(STATUS_AFTER_KILL, after.status.as_secs_f64())
        .with("add s", additions.total().as_secs_f64())
        .with("add slowdown", additions.slowdown())
        .maybe("p50 ms", percentile_ms(&mut delays, 50.0))
        .with("cores", before.cpu.div_duration_f64(load::length(&before.stamps)))
        .with("status ms", before.status.as_secs_f64() * 1e3)
        .maybe("p99 restart ms", percentile_ms(&mut tally.delays(&after.stamps, now_ns), 99.0))
        .with("restart CPU s", after.cpu.as_secs_f64())
        .with("messages", expected as f64)
        .with(MISSING, expected.saturating_sub(tally.arrived()) as f64)
        .with("repeated", tally.repeated.into())
        .with("connections", tally.connections.into())
        .with("hung requests", tally.hung_requests.into()))
}

async fn run_steadily(bench: &Bench, running: &mut Running, load: &mut Load) -> Outcome<Phase> {
    let idle = running.usage()?;
    let stamps = load.plan(bench.puts.unwrap_or(BEFORE_KILL));
    let (put, status) =
        tokio::join!(load.put(running.address, &stamps), status::slowest(&bench.places, running.address, load::length(&stamps)),);
    let cpu = running.usage()?.since(idle).cpu;
    put?;
    Ok(Phase { stamps, status: status?, cpu })
}

async fn kill_and_go_on(bench: &Bench, running: &mut Running, load: &mut Load) -> Outcome<Phase> {
    let killed = Instant::now();
    running.process.kill_and_restart()?;
    wait_for_port(&mut running.process, running.address).await?;
    let stamps = load.plan(bench.puts.unwrap_or(AFTER_KILL));
    let (put, status) =
        tokio::join!(load.put(running.address, &stamps), status::answered(&bench.places, running.address, killed));
    // The round keeps its other figures, and misses its goals through the messages that were not put.
    if let Err(failure) = put {
        eprintln!("after the kill: {failure}");
    }
    let cpu = running.usage()?.cpu;
    Ok(Phase { stamps, status: status?, cpu })
}

/// Waits for at most [`PATIENCE`]. What has not arrived by then is missing.
pub(super) async fn wait_for_arrivals(receiver: &Receiver, expected: usize) {
    let deadline = Instant::now() + PATIENCE;
    while receiver.tally.lock().arrived() < expected && Instant::now() < deadline {
        tokio::time::sleep(POLL).await;
    }
}

fn percentile_ms(delays: &mut Latencies, percent: f64) -> Option<f64> {
    delays.percentile_us(percent).map(|us| us / 1e3)
}
