//! Competes for the outbox's lock and, while holding it, polls for rows and runs the steps of their queues.

use std::sync::Arc;
use std::time::Duration;

use hqueue_postgres::Error;
use hqueue_postgres::outbox::{Owner, Session, Source, Watcher};
use parking_lot::Mutex;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::election::{Candidate, RETRY_DELAY};
use super::feeds::Feeds;
use super::progress::Progress;
use super::step::{Host, Step, Term};
use super::survey::survey;
use crate::api::{Api, Context, RelayState};
use crate::memory::Budget;
use crate::options::OutboxOptions;

/// The pause between polls is a twentieth of the time since the last batch, within these limits.
const MIN_POLL_PAUSE: Duration = Duration::from_millis(5);
const MAX_POLL_PAUSE: Duration = Duration::from_millis(250);
/// How soon the relay notices that the outbox was upgraded or handed over.
const OWNER_INTERVAL: Duration = Duration::from_secs(1);
/// How often all queues are checked once there are too many unknown names to track.
const OVERFLOW_INTERVAL: Duration = Duration::from_secs(5);
/// How long a relay that gives up the lock waits for the batches in flight.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

type Steps = JoinSet<(String, Progress, Result<Step, Error>)>;

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Database(#[from] Error),
    #[error(transparent)]
    Task(#[from] JoinError),
    #[error("the principal {0:?} of --outbox-principal does not exist: create it with `hqueue auth add`")]
    Principal(String),
}

/// Starts the relay of one outbox for the cluster with this id. It runs until the broker stops.
pub fn start(
    options: &OutboxOptions,
    cluster: &str,
    api: &Arc<Api>,
    broker: &Arc<Context>,
    memory: Budget,
    max_message_bytes: usize,
) {
    for setting in options.url.ignored_settings() {
        tracing::warn!("this PostgreSQL setting has no effect on the outbox: {setting}");
    }
    let source = Source::new(options.url.clone());
    let report = broker.outboxes.add(source.name());
    if broker.hold_delivery {
        return report.set(RelayState::Held);
    }
    let principal = options.principal.clone().unwrap_or_default();
    let caller = broker.access.acting_as(Some(&principal));
    let host = Host { api: Arc::clone(api), broker: Arc::clone(broker), principal, caller, memory, max_message_bytes, report };
    let candidate = Candidate::new(host.clone(), cluster.to_owned());
    broker.scope.spawn(Relay { source, host }.run(candidate));
}

struct Relay {
    source: Source,
    host: Host,
}

impl Relay {
    async fn run(self, mut candidate: Candidate) {
        let stop = &self.host.broker.scope.stop;
        let mut steps = Steps::new();
        while let Some(result) = stop.run_until_cancelled(self.serve(&mut candidate, &mut steps)).await {
            match result {
                Ok(()) => {
                    self.host.report.set(RelayState::Standby);
                    drain(&mut steps).await;
                }
                Err(failure) => {
                    self.host.report.set(RelayState::Failed(failure.to_string()));
                    steps.shutdown().await;
                }
            }
            stop.run_until_cancelled(sleep(RETRY_DELAY)).await;
        }
        drain(&mut steps).await;
    }

    /// Returns without an error if the broker is cut off from its cluster or the outbox was handed over, so that another one takes over.
    async fn serve(&self, candidate: &mut Candidate, steps: &mut Steps) -> Result<(), Failure> {
        if let Some(name) = self.host.unknown_principal() {
            return Err(Failure::Principal(name.to_owned()));
        }
        if !self.host.broker.router.has_session() {
            return Ok(());
        }
        let session = Session::open(&self.source).await?;
        if !candidate.campaign(&session).await? {
            return Ok(());
        }
        let database = &self.host.report.database;
        if let Err(error) = self.host.broker.known_outboxes.remember(database).await {
            tracing::warn!(database, "cannot record the outbox, so a start without --outbox would get no notice: {error}");
        }
        if matches!(session.owner().await?, Owner::Unsupported) {
            self.host.report.warn_of_old_schema();
        }
        let feeds = Mutex::new(Feeds::new(session.inherit_claims().await?));
        let term = Arc::new(Term::new(session, self.host.clone()));
        tokio::select! {
            result = self.lead(&term, &feeds, steps) => result,
            result = watch_owner(candidate, &term.session) => Ok(result?),
            Err(error) = survey(&self.source, &term.session, &self.host, &feeds) => Err(error.into()),
        }
    }

    async fn lead(&self, term: &Arc<Term>, feeds: &Mutex<Feeds>, steps: &mut Steps) -> Result<(), Failure> {
        let Context { router, registry, .. } = &*self.host.broker;
        let mut watcher = Watcher::default();
        let [mut next_poll, mut last_batch, mut last_overflow_check] = [Instant::now(); 3];
        while router.has_session() {
            if next_poll <= Instant::now() {
                let began = Instant::now();
                let mut queues = watcher.poll(&term.session).await?;
                let mut feeds = feeds.lock();
                if feeds.has_overflowed() && last_overflow_check.elapsed() >= OVERFLOW_INTERVAL {
                    last_overflow_check = began;
                    queues.extend(registry.queues().iter().map(|queue| queue.name.to_string()));
                }
                for queue in queues {
                    let exists = registry.contains(&queue);
                    feeds.wake(queue, exists);
                }
                feeds.set_floor(watcher.floor());
                let pause = (last_batch.elapsed() / 20).max(began.elapsed());
                next_poll = Instant::now() + pause.clamp(MIN_POLL_PAUSE, MAX_POLL_PAUSE);
            }
            for (queue, mut progress) in feeds.lock().start_due() {
                let term = Arc::clone(term);
                let floor = watcher.floor();
                steps.spawn(async move {
                    let step = term.step(&queue, &mut progress, floor).await;
                    (queue, progress, step)
                });
            }
            let next_due = feeds.lock().next_due().unwrap_or(next_poll);
            tokio::select! {
                biased;
                Some(finished) = steps.join_next() => {
                    // Steps that share a commit end together.
                    for finished in std::iter::once(finished).chain(std::iter::from_fn(|| steps.try_join_next())) {
                        let (queue, progress, step) = finished?;
                        if matches!(step, Ok(Step::Moved)) {
                            last_batch = Instant::now();
                            next_poll = next_poll.min(last_batch + MIN_POLL_PAUSE);
                        }
                        feeds.lock().finish(&queue, progress, step?);
                    }
                }
                () = sleep_until(next_poll.min(next_due)) => {}
            }
        }
        Ok(())
    }
}

/// Returns when this broker has to give up the lock.
async fn watch_owner(candidate: &mut Candidate, session: &Session) -> Result<(), Error> {
    loop {
        sleep(OWNER_INTERVAL).await;
        if !candidate.may_lead(session).await? {
            return Ok(());
        }
    }
}

async fn drain(steps: &mut Steps) {
    drop(timeout(DRAIN_TIMEOUT, async { while steps.join_next().await.is_some() {} }).await);
    steps.shutdown().await;
}
