//! One measurement on two brokers with PostgreSQL: under load, each is restarted in turn, and then one is killed.

use std::cell::Cell;
use std::time::Duration;

use hqueue::Producer;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::fleet::{self, History};
use super::load::{self, Load, RATE};
use super::measure::{MISSING, PARTITIONS, wait_for_arrivals};
use super::pair::{Broker, wait_for_owners};
use super::receiver::Receiver;
use super::tally::healthy;
use crate::driver::{Admin, Clock, queue_name};
use crate::failure::{Failure, Outcome};
use crate::report::Figures;
use crate::scenarios::Bench;
use crate::scenarios::flow::PATIENCE;
use crate::scenarios::postgres::reset;

/// The messages between two events. They reach each of 10,000 endpoints, and last three times the goal for repeats.
const BETWEEN_EVENTS: u64 = 15 * RATE;
/// The schedule of a phase, of which it normally uses a fifth.
const PLANNED: u64 = 400 * RATE;

const ROLLING_PUT: &str = "rolling put s";
const ROLLING_FAILED: &str = "rolling failed";
const ROLLING_PAUSE: &str = "rolling pause s";
const ROLLING_REPEATED: &str = "rolling repeated";
const REPEATS: &str = "kill repeats s";
pub(super) const GOALS: [(&str, f64); 6] =
    [(ROLLING_PUT, 2.0), (ROLLING_FAILED, 0.0), (ROLLING_PAUSE, 2.0), (ROLLING_REPEATED, 0.0), (REPEATS, 5.0), (MISSING, 0.0)];

struct Traffic {
    clock: Clock,
    load: Load,
    producer: Producer,
    receiver: Receiver,
    /// The messages for healthy endpoints so far.
    expected: usize,
}

/// What producers and healthy endpoints have noticed.
struct Phase {
    longest_put: Duration,
    failed_puts: usize,
    longest_delay_s: Option<f64>,
    repeated: u32,
    oldest_repeated_ns: Option<u64>,
}

pub(super) async fn measure(bench: &Bench, url: &str, endpoints: u32) -> Outcome<Figures> {
    reset(url, "").await?;
    let clock = Clock::start();
    let receiver = Receiver::start(clock, endpoints)?;
    let mut first = Broker::start(bench, url).await?;
    Admin::connect(first.address).await?.create_queue(&queue_name(0), PARTITIONS).await?;
    fleet::add_together(first.address, &receiver, endpoints, History::Default).await?;
    let mut second = Broker::start(bench, url).await?;
    wait_for_owners(url, 2).await?;
    let producer = load::producer(&[first.address, second.address]).await?;
    let mut traffic = Traffic { clock, load: Load::new(endpoints, clock), producer, receiver, expected: 0 };
    let calm = Duration::from_secs_f64(bench.puts.unwrap_or(BETWEEN_EVENTS) as f64 / RATE as f64);

    let warm_up = async {
        sleep(calm).await;
        Ok(())
    };
    traffic.during(warm_up).await?;
    let restart = async {
        for broker in [&mut first, &mut second] {
            sleep(calm).await;
            broker.replace(url).await?;
        }
        sleep(calm).await;
        Ok(())
    };
    let rolling = traffic.during(restart).await?;
    let mut killed_ns = 0;
    let kill = async {
        sleep(calm).await;
        killed_ns = clock.now_ns();
        first.process.kill()?;
        wait_for_owners(url, 1).await?;
        sleep(calm).await;
        Ok(())
    };
    let killed = traffic.during(kill).await?;
    second.process.check()?;

    let repeats = Duration::from_nanos(killed.oldest_repeated_ns.map_or(0, |oldest_ns| killed_ns.saturating_sub(oldest_ns)));
    let missing = traffic.expected.saturating_sub(traffic.receiver.tally.lock().arrived());
    Ok(Figures::default()
        .with(ROLLING_PUT, rolling.longest_put.as_secs_f64())
        .maybe(ROLLING_PAUSE, rolling.longest_delay_s)
        .with(REPEATS, repeats.as_secs_f64())
        .with(ROLLING_FAILED, rolling.failed_puts as f64)
        .with(ROLLING_REPEATED, rolling.repeated.into())
        .with("kill put s", killed.longest_put.as_secs_f64())
        .with("kill failed", killed.failed_puts as f64)
        .maybe("kill pause s", killed.longest_delay_s)
        .with("kill repeated", killed.repeated.into())
        .with("messages", traffic.expected as f64)
        .with(MISSING, missing as f64))
}

impl Traffic {
    /// Keeps up the load until the events are over, and waits for its messages.
    async fn during(&mut self, events: impl Future<Output = Outcome<()>>) -> Outcome<Phase> {
        let clock = self.clock;
        let planned = self.load.plan(PLANNED);
        let is_over = Cell::new(false);
        let mut puts = JoinSet::new();
        let putting = self.load.enqueue_on_schedule(&self.producer, &planned, |&stamp, pending| {
            puts.spawn(async move {
                let is_stored = timeout(PATIENCE, pending.placed()).await.is_ok_and(|placed| placed.is_ok());
                (is_stored.then_some(stamp), clock.now_ns().saturating_sub(stamp.sent_ns))
            });
            !is_over.get()
        });
        tokio::try_join!(putting, async { events.await.map(|()| is_over.set(true)) })?;
        let puts = puts.join_all().await;
        if puts.len() == planned.len() {
            return Err(Failure::Invalid(format!("a phase took more than {:?}", load::length(&planned))));
        }
        let stored: Vec<_> = puts.iter().filter_map(|(stamp, _)| *stamp).collect();
        self.expected += healthy(&stored).count();
        wait_for_arrivals(&self.receiver, self.expected).await;

        let mut tally = self.receiver.tally.lock();
        if let Some(fault) = &tally.fault {
            return Err(Failure::Invalid(fault.clone()));
        }
        Ok(Phase {
            longest_put: Duration::from_nanos(puts.iter().map(|(_, ns)| *ns).max().unwrap_or(0)),
            failed_puts: puts.len() - stored.len(),
            longest_delay_s: tally.delays(&stored, clock.now_ns()).percentile_us(100.0).map(|us| us / 1e6),
            repeated: std::mem::take(&mut tally.repeated),
            oldest_repeated_ns: tally.oldest_repeated_ns.take(),
        })
    }
}
