//! One measurement: new messages alone, then beside the deferred jobs, then a kill, and finally the jobs themselves.

use std::ffi::OsString;
use std::num::NonZeroU16;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hqueue::{ConsumeError, HQueue, Listeners, Message, Subscription};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::producer::{NEW_RATE, Puts};
use super::tally::Tally;
use super::{Case, failed};
use crate::driver::{Clock, Latencies, queue_name};
use crate::failure::{Failure, Outcome};
use crate::host::{Running, Usage, wait_for_port};
use crate::messages::Stamp;
use crate::report::Figures;
use crate::scenarios::Bench;
use crate::scenarios::flow::PATIENCE;
use crate::setting::Durability;
use crate::sides::{Setup, broker_with_flags};

pub(super) const MEMORY_LIMIT_MIB: u16 = 256;
const HANDLERS: NonZeroU16 = NonZeroU16::new(16).unwrap();
const SUBSCRIBER: &str = "waiting";
const POLL: Duration = Duration::from_millis(20);
/// The first pass shows how fast jobs are deferred, and so how long the real wait has to be. It has to outlast the broker's warm-up.
const TRIAL: Duration = Duration::from_secs(4);
/// The time between the end of a pass and the return of its jobs, and between that and the earliest end of the next pass.
const GAP: Duration = Duration::from_secs(1);
/// How much longer than estimated it may take to defer all jobs.
const MARGIN: f64 = 1.5;
/// The cost of reading a message that queues behind a deferred one, relative to a deferral. A low guess only costs another pass.
const QUEUED_COST: f64 = 0.25;
/// The time that is set aside for the restart, which is a little more than its goal.
const RESTART: Duration = Duration::from_secs(6);
/// Longer than any measurement. A `resume` ends this wait.
const LONG_WAIT: Duration = Duration::from_secs(3600);

pub(super) const SLOWDOWN: &str = "p99 slowdown";
pub(super) const REPEATED: &str = "repeated s";
pub(super) const RESUMED: &str = "resumed ms";
pub(super) const PEAK_RSS: &str = "peak RSS MiB";
pub(super) const QUIET: &str = "quiet key ms";
pub(super) const EARLY: &str = "early";

struct Measurement<'a> {
    bench: &'a Bench,
    running: Running,
    clock: Clock,
    tally: Arc<Mutex<Tally>>,
    puts: Puts,
    peak_bytes: u64,
}

pub(super) async fn measure(bench: &Bench, case: Case, lanes: u32) -> Outcome<Figures> {
    let setup = Setup { durability: Durability::Sync, queues: 1, partitions: 1, subscribers: Vec::new() };
    let flags: [OsString; 2] = ["--memory-limit".into(), format!("{MEMORY_LIMIT_MIB}MiB").into()];
    let running = broker_with_flags(&bench.places, &setup, &flags).await?;
    let clock = Clock::start();
    let tally = Arc::new(Mutex::new(Tally::new(lanes)));

    let client = HQueue::connect(&format!("hqueue://{}", running.address)).await.map_err(failed)?.limit_listeners(HANDLERS);
    let shared = Arc::clone(&tally);
    let listener = Listeners::one(move |message: &Message| -> Result<(), ConsumeError> {
        let wait = shared.lock().handle(Stamp::read(&message.value), clock.now_ns());
        wait.map_or(Ok(()), |wait| Err(ConsumeError::retry_after("not due", wait)))
    });
    let queue = client.queue(&queue_name(0)).map_err(failed)?;
    let mut subscriber = queue.create_subscriber(Subscription::new(SUBSCRIBER), listener).attach().ordering(case.ordering);
    subscriber.start().await.map_err(failed)?;

    let puts = Puts::connect(running.address, clock).await?;
    let mut measurement = Measurement { bench, running, clock, tally, puts, peak_bytes: 0 };
    let figures = if case.keeps_sending {
        measurement.run_sending(&client, case, lanes).await
    } else {
        measurement.run(&client, case, lanes).await
    };
    subscriber.stop("the measurement is over").await;
    figures
}

impl Measurement<'_> {
    async fn run(&mut self, client: &HQueue, case: Case, lanes: u32) -> Outcome<Figures> {
        let messages = u64::from(lanes) * case.messages_per_lane;
        let mut before = self.measure_new_messages().await?;

        client.admin().pause_subscriber(&queue_name(0), SUBSCRIBER).await.map_err(failed)?;
        self.puts.jobs(lanes, 0..case.messages_per_lane).await?;
        let last = self.puts.new_messages(Duration::ZERO).await?;
        let (due_ns, filling) = self.defer_all(client, case, lanes, last).await?;

        let mut during = self.measure_new_messages().await?;
        let resumed = self.kill_and_resume().await?;

        self.drain(messages, due_ns).await?;
        let tally = self.tally.lock();
        let first_ns = tally.first_finished_ns.unwrap_or(due_ns);
        let draining = Duration::from_nanos(tally.last_finished_ns.saturating_sub(first_ns).max(1));
        let [p99_before, p99] = [&mut before, &mut during].map(|delays| delays.percentile_us(99.0).map(|us| us / 1e3));
        Ok(Figures::default()
            .maybe(SLOWDOWN, p99.zip(p99_before).map(|(during, before)| during / before))
            .with(REPEATED, f64::from(tally.repeated) / f64::from(NEW_RATE))
            .with(RESUMED, resumed.as_secs_f64() * 1e3)
            .with(PEAK_RSS, self.peak_bytes as f64 / f64::from(1 << 20))
            .maybe("p99 empty ms", p99_before)
            .maybe("p99 waiting ms", p99)
            .with(EARLY, tally.early.into())
            .with("first late ms", first_ns.saturating_sub(due_ns) as f64 / 1e6)
            .with("deferred/s", f64::from(lanes) / filling.as_secs_f64())
            .with("drained/s", messages as f64 / draining.as_secs_f64())
            .with("messages", tally.finished as f64))
    }

    /// Defers the first message of every key. The keys then send their other messages, and a quiet key follows those.
    async fn run_sending(&mut self, client: &HQueue, case: Case, lanes: u32) -> Outcome<Figures> {
        self.tally.lock().defer_to(self.clock.now_ns() + nanos(LONG_WAIT));
        self.puts.jobs(lanes, 0..1).await?;
        let mut deferred = 0;
        let mut deadline = Instant::now() + PATIENCE;
        while deferred < lanes {
            self.pause().await?;
            let latest = self.tally.lock().deferred;
            if latest > deferred {
                deferred = latest;
                deadline = Instant::now() + PATIENCE;
            } else if Instant::now() > deadline {
                return Err(stalled("jobs"));
            }
        }
        sleep(GAP).await;

        self.puts.jobs(lanes, 1..case.messages_per_lane).await?;
        let first = self.puts.new_messages(Duration::ZERO).await?;
        let later = self.puts.new_messages(self.bench.time).await?;
        let mut first = self.delays(first).await?;
        let mut later = self.delays(later).await?;

        let early = self.tally.lock().early;
        self.tally.lock().defer_to(0);
        client.admin().resume_subscriber(&queue_name(0), SUBSCRIBER).await.map_err(failed)?;
        self.drain(u64::from(lanes) * case.messages_per_lane, self.clock.now_ns()).await?;
        Ok(Figures::default()
            .maybe(QUIET, first.percentile_us(100.0).map(|us| us / 1e3))
            .maybe("p99 waiting ms", later.percentile_us(99.0).map(|us| us / 1e3))
            .maybe("slowest ms", later.percentile_us(100.0).map(|us| us / 1e3))
            .with(PEAK_RSS, self.peak_bytes as f64 / f64::from(1 << 20))
            .with(EARLY, early.into())
            .with("messages", self.tally.lock().finished as f64))
    }

    async fn measure_new_messages(&mut self) -> Outcome<Latencies> {
        self.puts.new_messages(self.bench.warm_up).await?;
        let numbers = self.puts.new_messages(self.bench.time).await?;
        self.delays(numbers).await
    }

    async fn delays(&mut self, numbers: Range<u32>) -> Outcome<Latencies> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let delays = self.tally.lock().delays(numbers.clone());
            match delays {
                Some(delays) => return Ok(delays),
                None if Instant::now() > deadline => return Err(stalled("new messages")),
                None => self.pause().await?,
            }
        }
    }

    /// Defers every lane to a time that leaves room for the measurements. The `last` message shows that the broker has read all jobs.
    /// Returns that time, and how long the final pass took.
    async fn defer_all(&mut self, client: &HQueue, case: Case, lanes: u32, last: Range<u32>) -> Outcome<(u64, Duration)> {
        let measuring = self.bench.warm_up + self.bench.time + RESTART;
        let work = f64::from(lanes) * (1.0 + (case.messages_per_lane - 1) as f64 * QUEUED_COST);
        let mut deadline_ns = self.clock.now_ns() + nanos(TRIAL);
        // No job may be accepted between two passes, so each pass ends well before its jobs are due.
        let mut due_ns = deadline_ns + nanos(GAP);
        self.tally.lock().defer_to(due_ns);
        client.admin().resume_subscriber(&queue_name(0), SUBSCRIBER).await.map_err(failed)?;
        let is_complete = |tally: &Tally| tally.deferred == lanes && tally.delays(last.clone()).is_some();
        let mut is_trial = true;
        loop {
            let began = Instant::now();
            while self.clock.now_ns() < deadline_ns && !is_complete(&self.tally.lock()) {
                self.pause().await?;
            }
            let mut tally = self.tally.lock();
            if is_complete(&tally) && !is_trial {
                return Ok((due_ns, began.elapsed()));
            } else if tally.deferred == 0 && !is_trial {
                return Err(stalled("jobs"));
            }
            let scale = if is_complete(&tally) || tally.deferred == 0 { 1.0 } else { work / f64::from(tally.deferred) };
            // The jobs of this pass can be deferred again only when they come back.
            deadline_ns = due_ns + nanos(GAP + began.elapsed().mul_f64(scale * MARGIN));
            due_ns = deadline_ns + nanos(measuring);
            eprintln!(
                "{}: the jobs are due in {} s",
                case.name,
                Duration::from_nanos(due_ns.saturating_sub(self.clock.now_ns())).as_secs()
            );
            tally.defer_to(due_ns);
            is_trial = false;
        }
    }

    /// The time from the start of the new process until a new message is handled.
    async fn kill_and_resume(&mut self) -> Outcome<Duration> {
        self.running.process.kill_and_restart()?;
        wait_for_port(&mut self.running.process, self.running.address).await?;
        self.puts.reconnect(self.running.address).await?;
        let message = self.puts.new_messages(Duration::ZERO).await?;
        self.delays(message).await?;
        Ok(self.running.process.started.elapsed())
    }

    async fn drain(&mut self, messages: u64, due_ns: u64) -> Outcome<()> {
        loop {
            let (finished, last_ns) = {
                let tally = self.tally.lock();
                (tally.finished, tally.last_finished_ns)
            };
            if finished == messages {
                return Ok(());
            } else if self.clock.now_ns() > last_ns.max(due_ns) + nanos(PATIENCE) {
                return Err(stalled("jobs that are due"));
            }
            self.pause().await?;
        }
    }

    /// Waits a moment, samples the broker's memory, and fails if the broker or the handler has.
    async fn pause(&mut self) -> Outcome<()> {
        sleep(POLL).await;
        self.running.check()?;
        self.peak_bytes = self.peak_bytes.max(Usage::of(self.running.process.id())?.resident_bytes);
        self.tally.lock().fault.take().map_or(Ok(()), |fault| Err(Failure::Invalid(fault)))
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

fn stalled(what: &str) -> Failure {
    Failure::Invalid(format!("{what} were not delivered in time"))
}
