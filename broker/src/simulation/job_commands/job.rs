//! What a job does, and what has happened to it.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use hqueue_protocol::JobId;
use hqueue_protocol::generated::{TJobSelector, TJobStatus, TPushFailure, TTask};
use hqueue_protocol::id::MessageId;

use crate::simulation::clients::worker::DEFERRED;
use crate::simulation::world::host::millis;
use crate::time::Moment;

pub(super) const MAIL: &str = "mail";
pub(super) const REPORT: &str = "report";
/// Its jobs are skipped unless they start promptly.
pub(super) const EXPIRING: &str = "expiring";
pub(super) const KEYS: [&str; 4] = ["a", "b", "c", "d"];
/// A job with this delay stays scheduled unless a command changes it.
pub(super) const NEXT_DAY_MS: i64 = 86_400_000;

pub(super) fn tasks() -> Vec<TTask> {
    let task = |name: &str, attempts: i32, backoff_ms: i64, expires_ms: Option<i64>| {
        TTask::new(name.as_bytes().to_vec(), attempts, backoff_ms, backoff_ms, None, expires_ms, None)
    };
    vec![task(MAIL, 2, 2000, None), task(REPORT, 3, 300, None), task(EXPIRING, 1, 300, Some(2000))]
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) task: &'static str,
    pub(super) key: Option<&'static str>,
    pub(super) delay_ms: Option<i64>,
    pub(super) run_time: Duration,
    /// This many runs end with `failure`, and the later ones succeed.
    pub(super) failures: usize,
    pub(super) failure: TPushFailure,
    /// Each of those failures kills its worker.
    pub(super) crashes: bool,
}

impl Plan {
    /// A job without a key that succeeds at once.
    pub(super) const fn of(task: &'static str) -> Self {
        Self {
            task,
            key: None,
            delay_ms: None,
            run_time: Duration::from_millis(5),
            failures: 0,
            failure: TPushFailure::REJECTED,
            crashes: false,
        }
    }

    pub(super) fn random() -> Self {
        let delay_ms = match fastrand::u8(..12) {
            0 => Some(NEXT_DAY_MS),
            1 | 2 => Some(fastrand::i64(100..5000)),
            _ => None,
        };
        let failures = fastrand::choice([0, 0, 0, 0, 0, 1, 2, 3, 4, usize::MAX]).unwrap();
        // Its key waits meanwhile, also with its retries.
        let is_deferred = failures == 1 && fastrand::bool();
        Self {
            task: fastrand::choice([MAIL, MAIL, REPORT, REPORT, EXPIRING]).unwrap(),
            key: fastrand::choice(KEYS).filter(|_| fastrand::u8(..3) > 0),
            delay_ms,
            run_time: if fastrand::u8(..7) == 0 { millis(300..5000) } else { millis(0..70) },
            failures,
            failure: fastrand::choice([TPushFailure::FAILED, TPushFailure::REJECTED])
                .filter(|_| !is_deferred)
                .unwrap_or(DEFERRED),
            crashes: false,
        }
    }

    pub(super) fn matches(&self, selector: &TJobSelector) -> bool {
        let allows = |wanted: &Option<Vec<u8>>, own: &str| wanted.as_ref().is_none_or(|wanted| wanted == own.as_bytes());
        allows(&selector.topic, self.task) && allows(&selector.key, self.key.unwrap_or_default())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum What {
    Succeeded,
    Failed,
    /// A worker has crashed that may have had it.
    MayHaveLostWorker,
    /// A broker has given this state, followed by a slash and the reason if there is one.
    Status(String),
    /// A cancellation by id was applied.
    Cancelled,
    /// The same for a job that had succeeded before, and keeps that state.
    RepeatCancelled,
    /// A selection that covers it was cancelled.
    SelectionCancelled,
    /// A call for one of those has failed.
    CancelFailed,
    /// It accompanies those four, and selections that may cover the job.
    MayBeCancelled,
    /// A retry was applied.
    Retried,
    /// A retry was applied, and the job had a letter at some time after this event began.
    LetterRetried,
    MayBeRetried,
    MayBeReplayed,
    MayBeSkipped,
    MayHaveExpired,
    /// Its handle is no longer known, so the id of its message stands for it.
    Renamed,
}

#[derive(Clone, Debug)]
pub(super) struct Event {
    pub(super) what: What,
    pub(super) began: Moment,
    pub(super) ended: Moment,
}

#[derive(Debug)]
pub(super) struct Job {
    pub(super) plan: Plan,
    /// Set when its put has been acknowledged.
    pub(super) id: Option<String>,
    /// The id of its message. That of a scheduled job is known once it has run.
    pub(super) stored_id: Option<String>,
    /// Contains the timestamp of its message.
    pub(super) entered_ms: Range<i64>,
    pub(super) events: Vec<Event>,
}

impl Job {
    pub(super) fn new(plan: Plan) -> Self {
        Self { plan, id: None, stored_id: None, entered_ms: Moment::now().0..i64::MAX, events: Vec::new() }
    }

    /// Adds an event that ends now.
    pub(super) fn note(&mut self, what: What, began: Moment) {
        self.events.push(Event { what, began, ended: Moment::now() });
    }

    pub(super) fn set_place(&mut self, partition: i16, id: MessageId) {
        self.stored_id = Some(JobId::Stored { partition, id }.to_string());
        self.entered_ms = id.timestamp..id.timestamp + 1;
    }

    /// A handle expires with its message, which a letter outlasts. Returns whether the job has another id.
    pub(super) fn rename(&mut self) -> bool {
        let has_other_id = self.stored_id.is_some() && self.stored_id != self.id;
        if has_other_id {
            self.id = self.stored_id.clone();
            self.note(What::Renamed, Moment::now());
        }
        has_other_id
    }

    /// Starts a run, and returns how it ends.
    pub(super) fn run(&mut self) -> Option<TPushFailure> {
        let fails = self.runs().count() < self.plan.failures;
        self.note(if fails { What::Failed } else { What::Succeeded }, Moment::now());
        fails.then_some(self.plan.failure)
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(|event| matches!(event.what, What::Succeeded | What::Failed))
    }

    pub(super) fn all(&self, what: What) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(move |event| event.what == what)
    }

    pub(super) fn has(&self, what: What) -> bool {
        self.all(what).next().is_some()
    }
}

impl fmt::Display for Job {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "job {:?} with {:?}", self.id, self.plan)?;
        self.events.iter().try_for_each(|event| write!(out, "\n  {} to {}: {:?}", event.began, event.ended, event.what))
    }
}

/// The text of a [`What::Status`].
pub(super) fn state_and_reason(status: &TJobStatus) -> String {
    let state = status.state.clone().unwrap();
    status.reason.as_ref().map_or(state.clone(), |reason| format!("{state}/{reason}"))
}
