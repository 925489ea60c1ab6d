//! One measurement: the customers begin to hang, the load goes on steadily, and then the broker is killed and restarted.

use std::time::{Duration, Instant};

use hqueue::{HQueue, Position, SubscriberSpec};

use super::producer::{Puts, RATE};
use super::receiver::Receiver;
use super::tally::Delays;
use super::{CUSTOMERS, failed};
use crate::driver::{Clock, queue_name};
use crate::failure::{Doing, Failure, Outcome};
use crate::host::{Running, wait_for_port};
use crate::report::Figures;
use crate::scenarios::Bench;
use crate::scenarios::flow::PATIENCE;
use crate::setting::Durability;
use crate::sides::{Setup, Side};

/// All customers share one partition, so that only their keys keep them apart.
pub(super) const PARTITIONS: u16 = 1;

// The lengths of the phases are in messages.
/// After one message for each customer, all the hanging ones have begun to hang.
const ONSET: u64 = CUSTOMERS;
/// This outlasts the default call timeout of 30 s, so the first hanging requests time out and are retried.
const STEADY: u64 = 35 * RATE;
/// The goal covers the first 5 s after the restart.
const RESTART: u64 = 5 * RATE;
/// These are not measured. They keep up the load until a missing message is many times older than the goal allows.
const TAIL: u64 = 10 * RATE;

/// A pause in which the broker saves its progress. It then restarts with only hanging messages, and no repeat gives it an easy success.
const BEFORE_KILL: Duration = Duration::from_secs(2);
/// Waiting for the first delivery is not measured, so it can be coarse.
const POLL: Duration = Duration::from_millis(10);

pub(super) const P99_ONSET: &str = "p99 onset ms";
pub(super) const P99_STEADY: &str = "p99 steady ms";
pub(super) const P99_RESTART: &str = "p99 restart ms";

pub(super) async fn measure(bench: &Bench, side: Side) -> Outcome<Figures> {
    let clock = Clock::start();
    let receiver = Receiver::start(clock).doing(|| "opening the receiver's port".to_owned())?;
    let setup = Setup { durability: Durability::Sync, queues: 1, partitions: PARTITIONS, subscribers: Vec::new() };
    let mut running = side.start(&bench.places, &setup).await?;
    subscribe(&running, &receiver).await.map_err(failed)?;
    let mut puts = Puts::connect(running.address, clock).await?;
    puts.put(1).await?;
    wait_for_first_delivery(&mut running, &receiver).await?;

    let length = |phase| bench.puts.unwrap_or(phase);
    let onset = puts.put(length(ONSET)).await?;
    let steady = puts.put(length(STEADY)).await?;
    if bench.puts.is_none() {
        tokio::time::sleep(BEFORE_KILL).await;
    }

    running.check()?;
    running.process.kill_and_restart()?;
    wait_for_port(&mut running.process, running.address).await?;
    puts.reconnect(running.address).await?;
    // The schedule starts once the broker has accepted a put.
    puts.put(1).await?;
    let restart = puts.put(length(RESTART)).await?;
    puts.put(length(TAIL)).await?;
    running.check()?;

    let tally = receiver.tally.lock();
    if let Some(fault) = &tally.fault {
        return Err(Failure::Invalid(fault.clone()));
    }
    let delays = |stamps| tally.delays(stamps, clock.now_ns());
    let p99_ms = |mut delays: Delays| delays.all.percentile_us(99.0).map(|us| us / 1e3);
    let measured = [&onset[..], &steady, &restart].concat();
    let overall = delays(&measured);
    Ok(Figures::default()
        .maybe(P99_STEADY, p99_ms(delays(&steady)))
        .maybe(P99_RESTART, p99_ms(delays(&restart)))
        .with("peak connections", tally.peak_connections as f64)
        .maybe(P99_ONSET, p99_ms(delays(&onset)))
        .with("late", overall.late.into())
        .with("missing", overall.missing.into())
        .with("hung requests", tally.hung_requests.into())
        .with("messages", overall.all.len() as f64))
}

async fn subscribe(running: &Running, receiver: &Receiver) -> Result<(), hqueue::Error> {
    let spec = SubscriberSpec {
        name: "hooks".to_owned(),
        addresses: vec![receiver.url.clone()],
        start: Some(Position::Earliest),
        options: [("ordering".to_owned(), "key".to_owned())].into(),
        ..SubscriberSpec::default()
    };
    let client = HQueue::connect(&format!("hqueue://{}", running.address)).await?;
    client.admin().add_subscriber(&queue_name(0), &spec).await.map(drop)
}

/// Without this, a subscriber that does not work at all would only look slow.
async fn wait_for_first_delivery(running: &mut Running, receiver: &Receiver) -> Outcome<()> {
    let deadline = Instant::now() + PATIENCE;
    while receiver.tally.lock().arrived_ns.is_empty() {
        running.check()?;
        if Instant::now() > deadline {
            return Err(Failure::Invalid(format!("the first message was not delivered within {PATIENCE:?}")));
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}
