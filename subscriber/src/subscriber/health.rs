//! A subscriber's state, and the reporting of its failures.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use hqueue_protocol::log_gate::LogGate;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::frames::JobName;
use super::hung::Hung;
use crate::background::{BackgroundError, ErrorCallback, LOG_INTERVAL};
use crate::error::{Error, ErrorCode};

/// Several brokers may fail in turn, each for its own reason.
const LINES_PER_INTERVAL: u32 = 4;
/// A registration has a few warnings at most, but their text can change with each reconnect.
const REMEMBERED_WARNINGS: usize = 64;

/// Whether a subscriber can receive messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubscriberState {
    /// It is attached to the owners of all its partitions or, if it listens, is registered.
    Active,
    /// A broker is out of reach, or the queue is missing. The subscriber keeps trying.
    Connecting,
    /// Its credentials or its subscription are not accepted, or jobs that were given up fill all of its slots. It keeps trying, but
    /// someone probably has to act.
    ///
    /// The slots are full while hung jobs fill [`limit_listeners`](crate::HQueue::limit_listeners), block every thread of the
    /// runtime, or reach 64 jobs or 32 MiB.
    Refused,
    /// It is waiting for its running listeners.
    Stopping,
    /// It has not been started, or has ended.
    #[default]
    Stopped,
}

/// A live view of a subscriber for health checks. Cloning is cheap, and does not keep the subscriber running.
#[derive(Clone, Debug, Default)]
pub struct SubscriberHealth(Arc<Mutex<Status>>);

#[derive(Debug, Default)]
struct Status {
    state: SubscriberState,
    last_error: Option<Error>,
    /// Counts the starts, so that the tasks of an earlier run cannot change the state.
    run: u64,
    /// Until then, `start` returns the errors.
    has_connected: bool,
    activations: watch::Sender<()>,
    hung: Option<Arc<Hung>>,
}

impl Status {
    fn is_blocked(&self) -> bool {
        !matches!(self.state, SubscriberState::Stopping | SubscriberState::Stopped)
            && self.hung.as_ref().is_some_and(|hung| hung.is_blocked())
    }
}

fn blocked_error() -> Error {
    Error::Unreachable(
        "the subscriber cannot run jobs: every slot is held by a job that was given up and has not returned".to_owned(),
    )
}

impl SubscriberHealth {
    /// The current state. This calls no broker.
    #[must_use]
    pub fn state(&self) -> SubscriberState {
        let status = self.0.lock();
        if status.is_blocked() { SubscriberState::Refused } else { status.state }
    }

    /// The latest failure to connect or to run jobs since the start. It is kept after a recovery.
    #[must_use]
    pub fn last_error(&self) -> Option<Error> {
        let status = self.0.lock();
        if status.is_blocked() { Some(blocked_error()) } else { status.last_error.clone() }
    }

    /// Changes whenever this run of the subscriber becomes active again.
    pub(crate) fn activations(&self) -> watch::Receiver<()> {
        self.0.lock().activations.subscribe()
    }
}

/// Updates the health of one run of a subscriber.
#[derive(Debug)]
pub(super) struct Monitor {
    pub(super) queue: String,
    pub(super) subscriber: String,
    health: SubscriberHealth,
    run: u64,
    callback: ErrorCallback,
    repeats: LogGate,
    lines: LogGate,
    refusals: LogGate,
    /// The warnings that have been logged.
    warnings: Mutex<BTreeSet<String>>,
}

impl Monitor {
    pub(super) fn new(queue: String, subscriber: String, health: SubscriberHealth, callback: ErrorCallback) -> Self {
        let run = health.0.lock().run + 1;
        *health.0.lock() = Status { state: SubscriberState::Connecting, run, ..Status::default() };
        let [repeats, lines, refusals] = [LOG_INTERVAL; 3].map(LogGate::new);
        Self { queue, subscriber, health, run, callback, repeats, lines, refusals, warnings: Mutex::default() }
    }

    /// Changes the state unless the run is ending. Returns whether to report an error.
    fn update(&self, change: impl FnOnce(&mut Status)) -> bool {
        let mut status = self.health.0.lock();
        let is_running = status.run == self.run && !matches!(status.state, SubscriberState::Stopping | SubscriberState::Stopped);
        if is_running {
            change(&mut status);
        }
        is_running && status.has_connected
    }

    /// Lets hung jobs affect the state.
    pub(super) fn watch(&self, hung: Hung) {
        self.update(|status| status.hung = Some(Arc::new(hung)));
    }

    /// `failed_task` is the job's task, if it has timed out on its last attempt.
    pub(super) fn gave_up(&self, job: &JobName, job_id: Option<&str>, failed_task: Option<&str>) {
        let Self { queue, subscriber, .. } = self;
        let id = job.ids.first().map(ToString::to_string);
        let partition = job.partition;
        let running_ms = job.running_ms();
        if let Some(task) = failed_task {
            tracing::error!(queue, subscriber, task, partition, id, job_id, running_ms, "a job was given up on its last attempt");
        } else {
            tracing::warn!(queue, subscriber, partition, id, job_id, running_ms, "a job was given up");
        }
    }

    /// A job that was given up has not stopped.
    pub(super) fn hung(&self, bytes: &Weak<usize>) {
        let Some(hung) = self.health.0.lock().hung.clone() else { return };
        hung.add(bytes);
        let error = blocked_error();
        if hung.is_blocked() && self.update(|status| status.last_error = Some(error.clone())) {
            tracing::error!(queue = self.queue, subscriber = self.subscriber, "{error}");
            self.report(&error).print_unless_logged();
        }
    }

    pub(super) fn hung_jobs(&self) -> usize {
        self.health.0.lock().hung.as_ref().map_or(0, |hung| hung.own.count())
    }

    /// A broker has accepted the subscriber. It may still lack other owners.
    pub(super) fn connected(&self, is_complete: bool) {
        let state = if is_complete { SubscriberState::Active } else { SubscriberState::Connecting };
        self.update(|status| {
            if is_complete && status.state != SubscriberState::Active {
                status.activations.send_replace(());
            }
            status.state = state;
            status.has_connected = true;
        });
    }

    /// Logs each warning of a registration once, although every owner and every reconnect may repeat it.
    pub(super) fn warn(&self, warnings: &[String]) {
        let Self { queue, subscriber, .. } = self;
        let mut logged = self.warnings.lock();
        if logged.len() > REMEMBERED_WARNINGS {
            logged.retain(|warning| warnings.contains(warning));
        }
        for warning in warnings {
            if logged.insert(warning.clone()) {
                tracing::warn!(queue, subscriber, warning, "the broker warns about this subscription");
            }
        }
    }

    /// Records a failed attempt, and logs `consequence` at a limited rate. A refusal stands until a broker gives another answer.
    pub(super) fn failed(&self, error: &Error, broker: Option<&str>, consequence: &str) {
        use ErrorCode::{Exists, Forbidden, Invalid, TooLarge, Unauthenticated, Unsupported};
        let is_refusal = matches!(error.code(), Some(Unauthenticated | Forbidden | Invalid | Exists | TooLarge | Unsupported));
        let is_reported = self.update(|status| {
            if status.state != SubscriberState::Refused || error.code().is_some() {
                status.state = if is_refusal { SubscriberState::Refused } else { SubscriberState::Connecting };
                status.last_error = Some(error.clone());
            }
        });
        let (Self { queue, subscriber, .. }, reason) = (self, error.to_string());
        if !is_reported {
            tracing::debug!(queue, subscriber, broker, reason, "{consequence}");
        } else if is_refusal {
            if self.refusals.pass().is_some() {
                tracing::error!(queue, subscriber, broker, reason, "the subscriber is refused, retrying");
                self.report(error).print_unless_logged();
            }
        } else if self.repeats.pass_reason(&reason).is_some() && self.lines.pass_up_to(LINES_PER_INTERVAL).is_some() {
            tracing::warn!(queue, subscriber, broker, reason, "{consequence}");
            self.report(error);
        }
    }

    /// One of the subscriber's tasks has ended. Returns the error if it should still be running.
    pub(super) fn task_ended(&self) -> Option<Error> {
        let Self { queue, subscriber, .. } = self;
        let error = Error::Unreachable(format!("a background task of subscriber {subscriber} has ended unexpectedly"));
        self.update(|status| (status.state, status.last_error) = (SubscriberState::Stopped, Some(error.clone()))).then(|| {
            tracing::error!(queue, subscriber, "the subscriber has stopped, because one of its tasks has ended");
            self.report(&error).print_unless_logged();
            error
        })
    }

    pub(super) fn stopping(&self) {
        self.update(|status| status.state = SubscriberState::Stopping);
    }

    /// `error` is why the start has failed, if it has.
    pub(super) fn stopped(&self, error: Option<Error>) {
        let mut status = self.health.0.lock();
        if status.run == self.run {
            (status.state, status.last_error) = (SubscriberState::Stopped, error.or(status.last_error.take()));
        }
    }

    fn report(&self, error: &Error) -> BackgroundError {
        let (queue, subscriber) = (self.queue.clone(), Some(self.subscriber.clone()));
        let report = BackgroundError { queue, subscriber, dropped: 0, error: error.clone() };
        self.callback.call(report.clone());
        report
    }
}
