//! Reduces a verdict to one of the eight states of a job, with its attempts and times.

use std::sync::Arc;

use hqueue_delivery::Stale;
use hqueue_metadata::is_webhook;
use hqueue_protocol::generated::TJobStatus;

use super::delay::Delay;
use super::facts::{Facts, Letter};
use super::released::Release;
use super::verdict::{
    Reason, Verdict, Wait, has_ended_since, is_repeat_cancelled, last_success, of_gone, wait_of_retry, was_buried,
};
use crate::catalog::letter_format::Removal;
use crate::subscription::{Call, MessageState, Mover, Standing, StandingDoubt, What};
use crate::time::Moment;
use crate::wire::{to_i32, to_i64};

/// Two copies of an error may have been cut at different points, but not before this one.
const COMPARED_BYTES: usize = 60;
/// The reason of a job that is known to have been consumed, but not to have succeeded.
const ACKNOWLEDGED: &str = "acknowledged";
const CANCELLED: &str = "cancelled";
const BLOCKED: &str = "blocked";
const RECOVERING: &str = "recovering";

/// In the order in which subscribers are chosen to stand for a message: the one that needs the most attention comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JobState {
    Dead,
    Retrying,
    Scheduled,
    Queued,
    Running,
    Unknown,
    Skipped,
    Succeeded,
}

impl JobState {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Scheduled => "scheduled",
            Self::Queued => "queued",
            Self::Running => "running",
            Self::Retrying => "retrying",
            Self::Succeeded => "succeeded",
            Self::Dead => "dead",
            Self::Skipped => "skipped",
            Self::Unknown => "unknown",
        }
    }
}

/// Whether a job has a letter in the dead-letter queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetterState {
    Absent,
    Dead,
    /// The job is being retried.
    Pending,
    /// The dead-letter queue cannot be asked.
    Unknown,
}

/// What has become of a job. `TJobStatus` describes the fields.
#[derive(Clone, Debug)]
pub struct JobOutcome {
    pub state: JobState,
    pub reason: Option<&'static str>,
    pub due: Option<Moment>,
    /// Why the state is unknown, if asking again may help.
    pub unavailable: Option<String>,
    /// Its dead letter is about to be stored.
    pub awaits_letter: bool,
    pub letter: LetterState,
    /// It has been dead, or a replay may have come after that.
    pub may_have_been_dead: bool,
    /// Its latest run that has ended it was a success. A replay may have made it unfinished again.
    pub has_succeeded: bool,
    /// It keeps the state of that success, because its replay was cancelled.
    is_replay_cancelled: bool,
    pub(super) subscriber: Option<Vec<u8>>,
    attempts: u32,
    error: Option<String>,
    worker: Option<Arc<str>>,
    started: Option<Moment>,
    finished: Option<Moment>,
}

impl JobOutcome {
    /// The outcome of a job that has no attempts.
    pub const fn new(state: JobState, reason: Option<&'static str>) -> Self {
        Self {
            state,
            reason,
            due: None,
            unavailable: None,
            awaits_letter: false,
            letter: LetterState::Absent,
            may_have_been_dead: false,
            has_succeeded: false,
            is_replay_cancelled: false,
            subscriber: None,
            attempts: 0,
            error: None,
            worker: None,
            started: None,
            finished: None,
        }
    }

    /// The outcome of a job that only waits for its turn.
    pub const fn in_backlog() -> Self {
        Self::new(JobState::Queued, Some(Delay::Backlog.name()))
    }

    /// The outcome of a delayed put that has no message.
    pub const fn of_release(release: &Release) -> Self {
        match release {
            Release::Pending { .. } => Self::new(JobState::Scheduled, None),
            Release::Cancelled => Self::new(JobState::Skipped, Some(CANCELLED)),
            Release::MayBeGone => Self::new(JobState::Unknown, Some("gone")),
            _ => Self::new(JobState::Unknown, Some("not_found")),
        }
    }

    /// Whether a cancel has ended the job or its replay.
    pub fn is_cancelled(&self) -> bool {
        self.reason == Some(CANCELLED) || self.is_replay_cancelled
    }

    /// Whether a worker may yet report that it is running or has ended.
    pub fn is_recovering(&self) -> bool {
        self.reason == Some(RECOVERING)
    }

    pub fn is_blocked(&self) -> bool {
        self.state == JobState::Dead && self.reason == Some(BLOCKED)
    }

    /// The outcome of this job once it has been cancelled while it was waiting.
    #[must_use]
    pub fn into_cancelled(self) -> Self {
        Self { state: JobState::Skipped, reason: Some(CANCELLED), due: None, ..self }
    }

    pub(super) fn unavailable(why: String) -> Self {
        Self { unavailable: Some(why), ..Self::new(JobState::Unknown, Some("unavailable")) }
    }

    pub(super) fn of(facts: &Facts, verdict: &Verdict) -> Self {
        let (state, reason) = state_of(facts, verdict);
        if let Some(why) = missing_source(facts, verdict, state) {
            return Self::unavailable(why);
        }
        let mut outcome = Self::new(state, reason);
        outcome.letter = match &facts.letter {
            Some(Letter { retry: Some(_), .. }) => LetterState::Pending,
            Some(_) => LetterState::Dead,
            None if facts.letters_away.is_some() => LetterState::Unknown,
            None => LetterState::Absent,
        };
        let is_replayed = facts.standing.as_ref().is_some_and(|standing| standing.replayed.is_some());
        outcome.may_have_been_dead = was_buried(facts) || (facts.lacks_history && is_replayed);
        outcome.has_succeeded = last_success(facts).is_some();
        outcome.is_replay_cancelled =
            matches!(verdict, Verdict::Delivered { .. } | Verdict::Redriven { .. }) && is_repeat_cancelled(facts);
        let mut last_call = None;
        for past in &facts.past {
            if let Some(call) = past.own_result(facts.id) {
                outcome.add_call(call);
                last_call = Some((past.event.at, call));
            } else if let What::Buried { attempts, error, .. } = &past.event.what {
                outcome.add_letter(*attempts, error);
            }
        }
        outcome.add_verdict(facts, verdict);
        if let Some((at, call)) = last_call.filter(|_| state == JobState::Dead) {
            outcome.add_last_failure(at, call);
        }
        if let Some(error) = connection_error(facts, verdict) {
            outcome.error = Some(error.to_owned());
        }
        // An error would make a job look failed when only its success is missing.
        outcome.error.take_if(|error| error.is_empty() || matches!(state, JobState::Succeeded | JobState::Unknown));
        outcome.finished.take_if(|_| state == JobState::Unknown && reason != Some(ACKNOWLEDGED));
        outcome
    }

    fn add_call(&mut self, call: &Call) {
        // The history leaves out some calls of a job that keeps failing, and the number leaves out failures during an outage.
        self.attempts = call.attempt.max(self.attempts.saturating_add((!call.is_busy()).into()));
        self.set_start(call);
        if !call.is_busy() {
            self.error = call.result.error().map(str::to_owned);
        }
    }

    fn set_start(&mut self, call: &Call) {
        self.worker = Some(Arc::clone(&call.endpoint)).filter(|endpoint| !endpoint.is_empty());
        self.started = call.began();
    }

    /// A dead letter does not tell of a later redrive, nor of the last error if the job has run out of time.
    fn add_last_failure(&mut self, at: Moment, call: &Call) {
        self.finished = self.finished.map(|finished| finished.max(at));
        let (Some(error), Some(last)) = (&mut self.error, call.result.error()) else { return };
        let start = (0..=COMPARED_BYTES).rev().find_map(|end| last.get(..end)).unwrap_or_default();
        if !error.contains(start) && !last.contains(error.as_str()) {
            error.push_str("; last error: ");
            error.push_str(last);
        }
    }

    fn add_letter(&mut self, attempts: u32, error: &str) {
        // A redrive that has failed since then has the newer error.
        if attempts >= self.attempts || self.error.is_none() {
            self.error = Some(error.to_owned());
        }
        self.attempts = self.attempts.max(attempts);
    }

    fn add_verdict(&mut self, facts: &Facts, verdict: &Verdict) {
        match verdict {
            Verdict::InFlight(call) => {
                // The history is read later than the calls in flight, so it may have the result of this one already.
                let is_recorded =
                    facts.past.iter().any(|past| past.event.at >= call.began && past.own_result(facts.id).is_some());
                self.attempts = self.attempts.saturating_add((!is_recorded).into()).max(call.attempts.saturating_add(1));
                self.worker = Some(Arc::clone(&call.endpoint));
                self.started = Some(call.began);
            }
            Verdict::Waiting(_) if self.state == JobState::Running => {
                self.attempts = self.attempts.saturating_add(1);
                self.worker = None;
                self.started = None;
            }
            Verdict::Waiting(_) => {
                let Some(own) = facts.own_obstacle() else { return };
                self.attempts = self.attempts.max(own.attempts.saturating_add(own.uncounted));
                self.error = own.cause.as_deref().map(str::to_owned).or(self.error.take());
                self.awaits_letter = own.state == MessageState::DeadLettering;
                let wait = own.wait.filter(|_| self.state != JobState::Dead);
                self.due = wait.map(|wait| Moment(Moment::now().0.saturating_add(to_i64(wait.as_millis()))));
            }
            Verdict::DeadLettered(letter) => {
                self.add_letter(letter.attempts, &letter.error);
                self.finished = Some(Moment(letter.id.timestamp));
            }
            Verdict::Retried(letter) => {
                self.add_letter(letter.attempts, &letter.error);
                self.due = letter.retry.map(|(due, _)| due).filter(|_| self.state == JobState::Retrying);
                // A deferral is no error, and the failure from before the retry would be taken for its cause.
                let has_failed = letter.retry.is_some_and(|(_, has_failed)| has_failed);
                self.error.take_if(|_| !has_failed && facts.last_redelivery().is_some_and(Call::is_busy));
            }
            Verdict::Cancelled { at } => {
                self.finished = *at;
                if let Some(run) = unanswered_run(facts) {
                    self.attempts = self.attempts.saturating_add(1);
                    self.set_start(run);
                }
            }
            Verdict::LetterRemoved(letter) => {
                let is_accepted = letter.removal == Some(Removal::Accepted);
                self.add_letter(letter.attempts.saturating_add(is_accepted.into()), &letter.error);
                self.finished = Some(Moment(if is_accepted { letter.removed_ms } else { letter.stored_ms }));
            }
            // A resend may have failed since then.
            Verdict::Delivered { at, call } | Verdict::Redriven { at, call } => {
                self.set_start(call);
                self.finished = Some(*at);
            }
            Verdict::Committed { at }
            | Verdict::LetterAway { at }
            | Verdict::LetterGone { at }
            | Verdict::PassedOver { at, .. } => self.finished = Some(*at),
            Verdict::Filtered { .. } | Verdict::Gone(_) | Verdict::BelowCheckpoint | Verdict::BeforeStart | Verdict::NotRead => {}
        }
    }

    pub fn into_wire(self, job_id: String) -> TJobStatus {
        TJobStatus {
            job_i_d: Some(job_id),
            state: Some(self.state.name().to_owned()),
            reason: self.reason.map(str::to_owned),
            attempts: Some(to_i32(self.attempts)),
            error: self.error,
            worker: self.worker.as_deref().map(str::to_owned),
            started_at_ms: self.started.map(|at| at.0),
            finished_at_ms: self.finished.map(|at| at.0),
            due_at_ms: self.due.map(|at| at.0),
            subscriber: self.subscriber,
        }
    }
}

/// The job's last call, if that was cut off while a consumer had it. A webhook's call may also have been cut off before it arrived.
fn unanswered_run(facts: &Facts) -> Option<&Call> {
    let last = facts.past.iter().rev().find(|past| past.is_own_call(facts.id))?;
    let What::Call(call) = &last.event.what else { return None };
    (call.is_cut_off() && !is_webhook(&call.endpoint)).then_some(call)
}

/// Why the webhook that a job waits for cannot be reached. Most events are never tried during such an outage, and have no error of their own.
fn connection_error<'a>(facts: &'a Facts, verdict: &Verdict) -> Option<&'a str> {
    let Verdict::Waiting(Wait { reason: Reason::EndpointAway, endpoint: Some(endpoint), .. }) = verdict else { return None };
    facts.last_error.as_deref().filter(|_| is_webhook(endpoint))
}

/// Names what could not be asked, if its answer might change the state.
fn missing_source(facts: &Facts, verdict: &Verdict, state: JobState) -> Option<String> {
    if facts.standing.is_none() && (facts.reads_partition || matches!(verdict, Verdict::Waiting(_))) {
        return Some("the subscriber's delivery has not started in this partition".to_owned());
    }
    let history = facts.history_away.as_ref().map(|why| format!("the history cannot be read: {why}"));
    let letters = facts.letters_away.as_ref().map(|why| format!("the dead letters cannot be read: {why}"));
    match state {
        JobState::Unknown => history.or(letters),
        JobState::Skipped | JobState::Dead => history,
        _ => None,
    }
}

fn state_of(facts: &Facts, verdict: &Verdict) -> (JobState, Option<&'static str>) {
    let unknown = (JobState::Unknown, Some(if facts.gone.is_some() { "gone" } else { "no_history" }));
    let consumed =
        if facts.acknowledges_without_success { (JobState::Unknown, Some(ACKNOWLEDGED)) } else { (JobState::Succeeded, None) };
    let skipped = |reason| (JobState::Skipped, Some(reason));
    match verdict {
        // A call may be known only by its range, and the message is no longer there to be compared with the filter.
        Verdict::Delivered { call, .. } if facts.may_be_unwanted && call.applies_to(facts.id) != Some(true) => unknown,
        Verdict::Delivered { call, .. } | Verdict::Redriven { call, .. } if call.acknowledged_error().is_some() => {
            (JobState::Dead, Some("no_letter"))
        }
        Verdict::Delivered { call, .. } | Verdict::Redriven { call, .. } if call.succeeded_to >= Some(facts.id) => {
            (JobState::Succeeded, None)
        }
        Verdict::Delivered { .. } | Verdict::Committed { .. } | Verdict::Redriven { .. } => consumed,
        Verdict::InFlight(_) => (JobState::Running, None),
        Verdict::Waiting(wait) => of_waiting(facts, wait),
        Verdict::DeadLettered(letter) if is_replay_forgotten(facts, letter) => unknown,
        Verdict::DeadLettered(_) | Verdict::LetterAway { .. } => (JobState::Dead, None),
        Verdict::Retried(letter) => of_retried(facts, letter),
        Verdict::Cancelled { .. } => skipped(CANCELLED),
        Verdict::LetterGone { .. } => (JobState::Dead, Some("letter_gone")),
        Verdict::LetterRemoved(letter) => match letter.removal {
            Some(Removal::Accepted) => consumed,
            Some(Removal::Dropped) => (JobState::Dead, Some("letter_gone")),
            _ => unknown,
        },
        Verdict::PassedOver { by: Mover::Task(Stale::Missed), .. } => skipped("missed"),
        Verdict::PassedOver { by: Mover::Task(Stale::Duplicate), .. } => skipped("duplicate"),
        Verdict::PassedOver { by: Mover::Task(Stale::Expired), .. } => skipped("expires"),
        Verdict::PassedOver { by: Mover::Interruption, .. } if !facts.was_excluded => skipped("interrupted"),
        Verdict::PassedOver { .. } if facts.was_skipped() => skipped("seek"),
        Verdict::PassedOver { .. } | Verdict::Filtered { .. } if is_certainly_excluded(facts) => skipped("filtered"),
        Verdict::PassedOver { .. } | Verdict::Filtered { .. } | Verdict::BelowCheckpoint => unknown,
        Verdict::Gone(why) => skipped(of_gone(*why)),
        Verdict::BeforeStart => skipped("before_start"),
        Verdict::NotRead => skipped("not_read"),
    }
}

/// A letter does not tell how a later replay has ended, because the broker may have stopped before it could remove the letter.
fn is_replay_forgotten(facts: &Facts, letter: &Letter) -> bool {
    let replayed = facts.standing.as_ref().and_then(|standing| standing.replayed);
    facts.lacks_history && replayed > Some(Moment(letter.id.timestamp)) && !has_ended_since(facts, replayed)
}

/// The present filter is no evidence for a finished message, since an earlier one may have had it delivered.
fn is_certainly_excluded(facts: &Facts) -> bool {
    let may_be_finished = |standing: &Standing| standing.is_finished || (standing.doubt.is_some() && !facts.knows_filters);
    !facts.standing.as_ref().is_some_and(may_be_finished) || facts.was_skipped() || (facts.was_excluded && facts.knows_filters)
}

fn of_retried(facts: &Facts, letter: &Letter) -> (JobState, Option<&'static str>) {
    let has_waited = letter.retry.is_some_and(|(due, has_failed)| has_failed || due > Moment::now());
    let delay = Delay::of(facts, &wait_of_retry(facts, letter));
    (if has_waited { JobState::Retrying } else { JobState::Queued }, Some(delay.name()))
}

fn of_waiting(facts: &Facts, wait: &Wait) -> (JobState, Option<&'static str>) {
    let doubt_of = |standing: &Standing| if standing.awaits_redrive { Some(StandingDoubt::Running) } else { standing.doubt };
    let doubt = facts.standing.as_ref().and_then(doubt_of);
    let is_recovering = matches!(doubt, Some(StandingDoubt::Takeover | StandingDoubt::Running));
    let reason = Some(if is_recovering { RECOVERING } else { Delay::of(facts, wait).name() });
    match facts.own_obstacle() {
        Some(own) if own.state == MessageState::Blocked => (JobState::Dead, Some(BLOCKED)),
        Some(own) if own.state == MessageState::DeadLettering => (JobState::Dead, Some("dead_letter_queue")),
        _ if doubt == Some(StandingDoubt::Running) => (JobState::Running, reason),
        Some(own) if own.attempts > 0 || own.uncounted > 0 || own.is_postponed => (JobState::Retrying, reason),
        _ if has_just_failed(facts) => (JobState::Retrying, reason),
        _ => (JobState::Queued, reason),
    }
}

/// Delivery does not hold a failure against a message if the endpoint was to blame, but the message is tried again all the same.
/// A replay starts afresh, so a run that began before it does not count.
fn has_just_failed(facts: &Facts) -> bool {
    let replayed = facts.standing.as_ref().and_then(|standing| standing.replayed);
    let is_failure = |call: &Call| {
        call.consumed_to.is_none() && call.result.error().is_some() && call.began().is_none_or(|began| Some(began) >= replayed)
    };
    let latest = facts.past.iter().rev().find_map(|past| match &past.event.what {
        What::Buried { .. } => Some(false),
        _ => past.own_result(facts.id).map(is_failure),
    });
    latest == Some(true)
}
