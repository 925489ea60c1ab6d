//! Competes for the outbox's lock and, while holding it, polls for rows and runs the steps of their queues.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use hqueue_postgres::Error;
use hqueue_postgres::outbox::{Backlog, Census, Session, Source, Watcher};
use hqueue_protocol::generated::TOutboxBacklog;
use hqueue_protocol::text::sanitized;
use parking_lot::Mutex;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::lanes::Lanes;
use super::step::{Host, Progress, Step, Term};
use crate::api::{Api, Context, RelayState};
use crate::memory::Budget;
use crate::options::OutboxOptions;

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The pause between polls is a twentieth of the time since the last batch, within these limits.
const MIN_POLL_PAUSE: Duration = Duration::from_millis(5);
const MAX_POLL_PAUSE: Duration = Duration::from_millis(250);
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// How often all queues are checked once there are too many unknown names to track.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// How long a shutdown waits for the batches in flight.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

type Steps = JoinSet<(String, Progress, Result<Step, Error>)>;

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Database(#[from] Error),
    #[error(transparent)]
    Task(#[from] JoinError),
}

/// Starts the relay of one outbox. It runs until the broker stops.
pub fn start(options: &OutboxOptions, api: &Arc<Api>, broker: &Arc<Context>, memory: Budget, max_message_bytes: usize) {
    for setting in options.url.ignored_settings() {
        tracing::warn!("this PostgreSQL setting has no effect on the outbox: {setting}");
    }
    let source = Source::new(options.url.clone());
    let (caller, report) = (broker.access.acting_as(options.principal.as_deref()), broker.outboxes.add(source.name()));
    let host = Host { api: Arc::clone(api), broker: Arc::clone(broker), caller, memory, max_message_bytes, report };
    broker.scope.spawn(Relay { source, host }.run());
}

struct Relay {
    source: Source,
    host: Host,
}

impl Relay {
    async fn run(self) {
        let (stop, report, mut steps) = (&self.host.broker.scope.stop, &self.host.report, Steps::new());
        while let Some(result) = stop.run_until_cancelled(self.serve(&mut steps)).await {
            steps.shutdown().await;
            let error = result.err().map(|failure| failure.to_string());
            if let Some(error) = error.as_ref().filter(|error| report.log_gate.pass_reason(error).is_some()) {
                tracing::warn!(database = report.database, error, "cannot relay the outbox");
            }
            report.set(error.map_or(RelayState::Standby, RelayState::Failed));
            stop.run_until_cancelled(sleep(RETRY_DELAY)).await;
        }
        drop(timeout(DRAIN_TIMEOUT, async { while steps.join_next().await.is_some() {} }).await);
        steps.shutdown().await;
    }

    /// Returns without an error if the broker is cut off from its cluster, so that another one takes over.
    async fn serve(&self, steps: &mut Steps) -> Result<(), Failure> {
        let Host { broker, report, .. } = &self.host;
        if !broker.router.has_session() {
            return Ok(());
        }
        let session = Session::open(&self.source).await?;
        let lanes = loop {
            if let Some(claims) = session.try_lead().await? {
                break Mutex::new(Lanes::new(claims));
            }
            report.set(RelayState::Standby);
            sleep(RETRY_DELAY).await;
        };
        let term = Arc::new(Term::new(session, self.host.clone()));
        tokio::select! {
            result = self.lead(&term, &lanes, steps) => result,
            Err(error) = self.count(&lanes) => Err(error.into()),
        }
    }

    async fn lead(&self, term: &Arc<Term>, lanes: &Mutex<Lanes>, steps: &mut Steps) -> Result<(), Failure> {
        let (Context { router, registry, .. }, mut watcher) = (&*self.host.broker, Watcher::default());
        let [mut next_poll, mut last_batch, mut last_sweep] = [Instant::now(); 3];
        while router.has_session() {
            if next_poll <= Instant::now() {
                let (floor, began) = (watcher.floor(), Instant::now());
                let mut queues = watcher.poll(&term.session).await?;
                let mut lanes = lanes.lock();
                if lanes.has_overflowed() && last_sweep.elapsed() >= SWEEP_INTERVAL {
                    last_sweep = began;
                    queues.extend(registry.queues().iter().map(|queue| queue.name.to_string()));
                }
                for queue in queues {
                    let exists = registry.contains(&queue);
                    lanes.wake(queue, floor, exists);
                }
                let pause = (last_batch.elapsed() / 20).max(began.elapsed());
                next_poll = Instant::now() + pause.clamp(MIN_POLL_PAUSE, MAX_POLL_PAUSE);
            }
            for (queue, mut progress) in lanes.lock().start_due() {
                let (term, floor) = (Arc::clone(term), watcher.floor());
                steps.spawn(async move {
                    let step = term.step(&queue, &mut progress, floor).await;
                    (queue, progress, step)
                });
            }
            let next_due = lanes.lock().next_due().unwrap_or(next_poll);
            tokio::select! {
                biased;
                Some(finished) = steps.join_next() => {
                    let (queue, progress, step) = finished?;
                    if matches!(step, Ok(Step::Moved)) {
                        last_batch = Instant::now();
                        next_poll = next_poll.min(last_batch + MIN_POLL_PAUSE);
                    }
                    lanes.lock().finish(&queue, progress, step?);
                }
                () = sleep_until(next_poll.min(next_due)) => {}
            }
        }
        Ok(())
    }

    /// Keeps the report current, and spends at most a tenth of the time on that.
    async fn count(&self, lanes: &Mutex<Lanes>) -> Result<Infallible, Error> {
        // A relay that fails at once keeps showing its error.
        sleep(COUNT_INTERVAL).await;
        let (census, report) = (Census::open(&self.source).await?, &self.host.report);
        tracing::info!(database = report.database, "relaying the outbox");
        loop {
            let ranges = lanes.lock().ranges();
            let began = Instant::now();
            let backlogs = census.count(ranges).await?;
            let describe = |Backlog { queue, waiting, oldest_seconds, failed }| {
                let refusal = lanes.lock().cause(&queue).filter(|_| waiting > 0);
                TOutboxBacklog {
                    database: Some(report.database.clone()),
                    code: refusal.as_ref().map(|refusal| refusal.code.0),
                    cause: refusal.map(|refusal| refusal.message),
                    queue: Some(sanitized(&queue, 256)),
                    waiting: Some(waiting),
                    oldest_seconds: Some(oldest_seconds.into()),
                    failed: Some(failed),
                }
            };
            report.set(RelayState::Active(backlogs.into_iter().map(describe).collect()));
            sleep(COUNT_INTERVAL.max(9 * began.elapsed())).await;
        }
    }
}
