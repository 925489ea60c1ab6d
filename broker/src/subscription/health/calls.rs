//! Turns the [`Outcome`] of a call into the [`Reply`] for its messages.
//!
//! This updates the health of the endpoint, and collects the facts about a failure. [`judge`] decides from those whether it counts.
//! If it does without evidence, the message takes a place in the streak of its subscriber (`streak.rs`) and its task (`tasks.rs`).

use std::time::Duration;

use hqueue_delivery::{
    AttemptLimit, Failure, FailureCause, FailureFacts, FailureOrigin, Grounds, Reply, Suspicion, Verdict, judge,
};
use tokio::time::Instant;

use super::state::{Health, State, Trial};
use super::streak::{FailureStreak, Place};
use super::tasks::TaskHealth;
use crate::subscription::outcome::{Outcome, RetryAfter, UnclearFailure};

/// After [`Outcome::Gone`], calls wait this long for the pause to take effect.
const PAUSE_DELAY: Duration = Duration::from_secs(10);

/// A call that has ended.
#[derive(Clone, Copy, Debug)]
pub struct Case<'a> {
    pub trial: Trial,
    pub outcome: &'a Outcome,
    pub origin: FailureOrigin,
    pub messages: u32,
    pub first: Place,
    /// The number that this attempt of the first message has if it counts.
    pub attempt: u32,
    pub limit: AttemptLimit,
    pub suspicion: Suspicion,
    /// Each message had a request of its own, so a failure is that of the first.
    pub has_single_requests: bool,
    /// It delays the retry, and has no part in the verdict.
    pub retry_after: Option<RetryAfter>,
    /// No other message that is suspected of crashing the consumer was running there.
    pub was_apart: bool,
    /// Another endpoint is healthy and can take the first message.
    pub has_substitute: bool,
    /// See [`FailureFacts::holds_up_others`].
    pub holds_up_others: bool,
    /// The length of the endpoint's ready queue.
    pub waiting: usize,
}

/// The cause of a failure that could count against the first message, if the state of the endpoint does not speak against it.
pub const fn strongest_cause(outcome: &Outcome, suspicion: Suspicion) -> Option<FailureCause> {
    match outcome {
        Outcome::Failed(_) | Outcome::Overrun(_) => Some(FailureCause::HandlerError),
        Outcome::Lost(_) if suspicion.is_kept_apart() => Some(FailureCause::Breakdown),
        Outcome::Doubtful { .. } => Some(FailureCause::Breakdown),
        _ => None,
    }
}

pub fn reply_to(
    case: Case<'_>,
    health: &mut Health,
    streak: &mut FailureStreak,
    task: Option<&mut TaskHealth>,
    now: Instant,
) -> Reply {
    let has_evidence = health.has_worked(case.suspicion.since);
    let was_failing = health.is_failing();
    let overlapped = health.end(case.trial);
    let mut call = EndedCall { case, health, has_evidence, was_failing, now };
    let finding = call.observe(overlapped);
    match finding {
        // A worker that is killed takes all of its jobs with it, so that costs a retry no attempt either.
        Finding::Reply(Reply::Lost) if case.origin == FailureOrigin::Retry => Reply::Lost,
        _ if matches!(case.origin, FailureOrigin::Redrive | FailureOrigin::Retry) && may_have_failed_handler(case.outcome) => {
            reply_to_redrive(&case)
        }
        Finding::Reply(reply) => reply,
        Finding::Failure(cause) => call.reply_to_failure(cause, streak, task),
    }
}

/// What an outcome says about its messages.
enum Finding {
    Reply(Reply),
    Failure(FailureCause),
}

struct EndedCall<'a> {
    case: Case<'a>,
    health: &'a mut Health,
    /// The endpoint has accepted another message since this one's previous failure.
    has_evidence: bool,
    was_failing: bool,
    now: Instant,
}

impl EndedCall<'_> {
    /// Updates the endpoint's health.
    fn observe(&mut self, overlapped: bool) -> Finding {
        let Case { trial, first, messages, suspicion, .. } = self.case;
        Finding::Reply(match *self.case.outcome {
            Outcome::Consumed(count) => self.works(if count < messages { Reply::First(count) } else { Reply::All }),
            Outcome::Rejected(_) => self.works(Reply::Rejected),
            Outcome::TooLarge(_) => self.works(Reply::Inconclusive),
            Outcome::Deferred { after, .. } => self.puts_off(Reply::Deferred(after)),
            Outcome::GivenBack | Outcome::Moved => self.puts_off(Reply::Inconclusive),
            Outcome::Busy { wait, .. } => self.is_busy(wait),
            Outcome::Gone(_) => self.is_busy(Some(PAUSE_DELAY)),
            Outcome::Failed(_) | Outcome::Overrun(_) => {
                self.health.on_error(trial, first, self.has_evidence, self.now);
                return Finding::Failure(FailureCause::HandlerError);
            }
            Outcome::Lost(_) if suspicion.is_kept_apart() => return Finding::Failure(FailureCause::Breakdown),
            Outcome::Lost(_) => Reply::Lost,
            Outcome::Doubtful { doubt, .. } => return self.is_unclear(doubt, overlapped),
            Outcome::Unsent(_) => {
                self.health.on_unsent(trial, self.now);
                Reply::Inconclusive
            }
        })
    }

    const fn works(&mut self, reply: Reply) -> Reply {
        self.health.on_working();
        reply
    }

    const fn puts_off(&mut self, reply: Reply) -> Reply {
        self.health.on_put_off();
        reply
    }

    fn is_busy(&mut self, wait: Option<Duration>) -> Reply {
        if let Some(wait) = wait {
            self.health.defer(self.now + wait);
        }
        self.health.on_error(self.case.trial, self.case.first, self.has_evidence, self.now);
        if self.is_endpoint_failing() && self.health.fails_over() {
            return Reply::Inconclusive;
        }
        Reply::Busy { has_evidence: self.has_evidence }
    }

    fn is_unclear(&mut self, doubt: UnclearFailure, overlapped: bool) -> Finding {
        let was_alive = self.health.take_was_alive();
        // Later calls succeeded in the meantime, so only this one hung.
        if doubt.has_timed_out && self.health.has_worked(Some(self.case.trial.started)) {
            self.has_evidence = true;
            return Finding::Failure(FailureCause::Unclear);
        }
        self.health.on_doubt(self.case.trial, doubt, self.has_evidence, self.now);
        // A message that crashes its consumer ends every call in flight, and the restarted consumer answers pings. So calls are
        // then made one at a time, until one fails alone or every candidate has had its turn.
        if overlapped && doubt.can_ping {
            self.health.begin_serial(self.case.waiting);
            return Finding::Reply(Reply::Inconclusive);
        }
        if was_alive {
            self.health.end_serial();
        }
        let has_broken_working_handler = doubt.can_ping && was_alive && self.case.suspicion.since.is_some();
        Finding::Failure(if has_broken_working_handler { FailureCause::Breakdown } else { FailureCause::Unclear })
    }

    /// This endpoint keeps failing while another one works.
    fn is_endpoint_failing(&self) -> bool {
        self.case.has_substitute && self.was_failing && !self.has_evidence && self.health.state(self.now) >= State::Suspect
    }

    fn reply_to_failure(&self, cause: FailureCause, streak: &mut FailureStreak, mut task: Option<&mut TaskHealth>) -> Reply {
        let Case { origin, attempt, limit, first, suspicion, .. } = self.case;
        let is_crash = self.case.outcome.is_crash();
        let mut facts = FailureFacts::new(origin, cause, attempt, limit);
        facts.is_endpoint_failing = cause != FailureCause::Breakdown && self.is_endpoint_failing();
        // A message of another queue or broker may have caused a crash, unless this one was kept apart from all suspects.
        if is_crash && !self.case.was_apart {
            facts.cause = FailureCause::Shared;
        }
        facts.subscriber = Grounds::new(self.has_evidence, streak.admits(first, self.now));
        facts.task =
            task.as_ref().map(|task| Grounds::new(task.has_worked(suspicion.since), task.streak.admits(first, self.now)));
        facts.holds_up_others = self.case.holds_up_others;
        let verdict = judge(facts);

        // The messages back off only if they could otherwise return to this endpoint at once.
        if verdict == Verdict::EndpointsFault && facts.is_endpoint_failing && self.health.fails_over() {
            return Reply::Inconclusive;
        }
        if verdict != Verdict::EndpointsFault && facts.needs_grounds() {
            // A job that was promised a retry also takes its task's place, so that its next push can say that a failure is final.
            if let Some(task) = task.as_mut().filter(|task| !task.has_worked(suspicion.since)) {
                task.streak.charge(first, self.now);
            }
            if verdict.is_attempt() && !self.has_evidence {
                streak.charge(first, self.now);
            }
        }
        let is_suspended = task.map_or(streak.is_failing(), |task| task.streak.is_failing());
        let is_outage = is_suspended && !verdict.is_attempt();
        Reply::Failed(Failure {
            is_outage,
            is_crash,
            retry_after: self.case.retry_after,
            ..verdict.to_failure(self.has_evidence)
        })
    }
}

/// Whether the request has arrived and has failed, without a reply that says what to do with its messages.
const fn may_have_failed_handler(outcome: &Outcome) -> bool {
    matches!(
        outcome,
        Outcome::Failed(_) | Outcome::Overrun(_) | Outcome::TooLarge(_) | Outcome::Lost(_) | Outcome::Doubtful { .. }
    )
}

fn reply_to_redrive(case: &Case<'_>) -> Reply {
    let verdict = judge(FailureFacts::new(case.origin, FailureCause::Unclear, case.attempt, case.limit));
    // A rejection gives up the first message at once, whereas a failed batch is sent again one by one.
    let is_about_first = case.has_single_requests && matches!(case.outcome, Outcome::Failed(_) | Outcome::Doubtful { .. });
    let failure = Failure { retry_after: case.retry_after, ..verdict.to_failure(false) };
    if verdict == Verdict::Final && is_about_first { Reply::Rejected } else { Reply::Failed(failure) }
}
