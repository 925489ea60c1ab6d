//! One measurement: the quiet keys alone, and then beside the flood.

use std::ops::Range;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tokio::time::sleep;

use super::case::{Case, FLOOD_RATE, QUIET_KEYS, QUIET_RATE, SECOND_NS};
use super::handler::{Handler, Starts};
use super::traffic::{Schedule, Sender, Senders, Traffic};
use crate::driver::Metrics;
use crate::failure::{Failure, Outcome};
use crate::host::Running;
use crate::report::Figures;
use crate::scenarios::Bench;
use crate::scenarios::flow::{Busy, PATIENCE};

/// How long the quiet keys are measured alone.
const BASELINE: Duration = Duration::from_secs(3);
/// A gap between phases, which keeps the flood from delaying the last messages of the baseline.
const GAP: Duration = Duration::from_millis(100);
/// How long quiet messages may still arrive after the flood.
const GRACE: Duration = Duration::from_millis(500);

const P99: &str = "quiet p99 ms";
const P50: &str = "quiet p50 ms";
const P99_BEFORE: &str = "p99 before ms";
const P50_BEFORE: &str = "p50 before ms";
const WAITING: &str = "still waiting";
pub(super) const THROUGHPUT: &str = "msgs/s";
pub(super) const SLOWDOWN: &str = "p99 slowdown";
/// The figures that are published beside Kafka's.
pub(super) const COMPARED: [&str; 6] = [P50_BEFORE, P99_BEFORE, P50, P99, WAITING, THROUGHPUT];

pub(super) async fn measure(
    bench: &Bench,
    case: Case,
    running: &mut Running,
    handler: &Handler,
    senders: Senders<impl Sender>,
) -> Outcome<Figures> {
    let clock = handler.clock;
    let messages = bench.puts.unwrap_or(case.flood_messages);
    let (warm_up, baseline) = if bench.puts.is_some() { (GAP, GAP) } else { (GAP + bench.warm_up, BASELINE) };
    let mut quiet = Traffic::new(senders.quiet, 0..QUIET_KEYS, case);
    let mut flood = Traffic::new(senders.flood, QUIET_KEYS..QUIET_KEYS + case.flooded_keys, case);

    // One message for each quiet key shows that every partition is being consumed.
    quiet.put(clock, Schedule { start_ns: clock.now_ns(), per_second: FLOOD_RATE, messages: QUIET_KEYS.into() }).await?;
    wait_for(handler, |starts| starts.quiet.len() == usize::from(QUIET_KEYS)).await?;

    let schedule = Schedule { start_ns: clock.now_ns() + GAP.as_nanos() as u64, per_second: QUIET_RATE, messages: u64::MAX };
    let (stop, stopped) = oneshot::channel::<()>();
    let background = tokio::spawn(async move {
        tokio::select! {
            outcome = quiet.put(clock, schedule) => outcome?,
            _ = stopped => {}
        }
        quiet.sender.flush().await
    });
    sleep(warm_up).await;
    let warm_ns = clock.now_ns();
    sleep(baseline).await;
    let before = warm_ns..clock.now_ns();
    sleep(GAP).await;

    let (busy, start_ns) = (Busy::now(running)?, clock.now_ns());
    flood.put(clock, Schedule { start_ns, per_second: FLOOD_RATE, messages }).await?;
    // Even the shortest flood includes a quiet message.
    let during = start_ns..clock.now_ns().max(start_ns + SECOND_NS / QUIET_RATE);
    let used = Busy::now(running)?.since(busy);
    sleep(GRACE).await;
    let figures = delivery_figures(handler, schedule, &before, &during);
    let figures = with_reads(figures, running, handler).await?;
    drop(stop);
    background.await.map_err(|error| Failure::Side(error.to_string()))??;

    // Only a smoke test drains the backlog, so that it can count every message.
    if bench.puts.is_some() {
        wait_for(handler, |starts| starts.flood.len() as u64 == messages).await?;
    }
    handler.ledger.check()?;
    Ok(figures
        .with("flood puts/s", messages as f64 / seconds(&during))
        .with("broker cores", used.side.cpu.as_secs_f64() / seconds(&during))
        .with("driver cores", used.driver.cpu.as_secs_f64() / seconds(&during))
        .with("others' cores", used.others().as_secs_f64() / seconds(&during))
        .with("messages", handler.starts.lock().flood.len() as f64)
        .with("repeated", handler.ledger.repeated() as f64))
}

fn delivery_figures(handler: &Handler, quiet: Schedule, before: &Range<u64>, during: &Range<u64>) -> Figures {
    let (starts, now_ns) = (handler.starts.lock(), handler.clock.now_ns());
    let [(mut alone, _), (mut flooded, waiting)] = [before, during]
        .map(|period| starts.delays(quiet.times().skip_while(|at| *at < period.start).take_while(|at| *at < period.end), now_ns));
    let [[p50_before, p99_before], [p50, p99]] =
        [&mut alone, &mut flooded].map(|delays| [50.0, 99.0].map(|percent| delays.percentile_us(percent).map(|us| us / 1e3)));
    Figures::default()
        .maybe(P99, p99)
        .maybe(P99_BEFORE, p99_before)
        .with(THROUGHPUT, starts.count_in(during) as f64 / seconds(during))
        .maybe(SLOWDOWN, p99.zip(p99_before).map(|(during, before)| during / before))
        .maybe(P50, p50)
        .maybe(P50_BEFORE, p50_before)
        .with("quiet messages", flooded.len() as f64)
        .with(WAITING, waiting.into())
}

/// Adds how many messages a broker has read for each that it has delivered, from anywhere and from its files.
async fn with_reads(figures: Figures, running: &Running, handler: &Handler) -> Outcome<Figures> {
    let Some(address) = running.process.option("--http") else { return Ok(figures) };
    let metrics = Metrics::scrape(address).await?;
    let starts = handler.starts.lock();
    let delivered = (starts.flood.len() + starts.quiet.len()) as f64;
    let stored = metrics.get("hqueue_appended_bytes_total").zip(metrics.get("hqueue_appended_messages_total"));
    let delivered_bytes = stored.map(|(bytes, messages)| bytes / messages * delivered);
    let file_reads = metrics.get("hqueue_disk_read_bytes_total").zip(delivered_bytes).map(|(read, delivered)| read / delivered);
    let reads = metrics.sum("hqueue_reread_messages_total").map(|again| 1.0 + again / delivered);
    Ok(figures.maybe("reads/msg", reads).maybe("file reads/msg", file_reads))
}

fn seconds(period: &Range<u64>) -> f64 {
    Duration::from_nanos(period.end - period.start).as_secs_f64()
}

async fn wait_for(handler: &Handler, is_done: impl Fn(&Starts) -> bool) -> Outcome<()> {
    let deadline = Instant::now() + PATIENCE;
    while !is_done(&handler.starts.lock()) {
        handler.ledger.check()?;
        if Instant::now() > deadline {
            return Err(Failure::Invalid(format!("acknowledged messages were not delivered within {PATIENCE:?}")));
        }
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}
