//! Turns the [`Outcome`] of a call into the [`Reply`] for its messages.
//!
//! An outage must not turn a whole backlog into dead letters. So a failure counts as an *attempt* of the call's first message only if:
//!
//! - there is *evidence*: the endpoint has accepted another message since this one's previous failure, or
//! - it is the handler's own error, and few other messages have been charged without evidence (`streak.rs`), or
//! - it is an error or a timeout of a task that sets its own number of attempts.
//!
//! The success of one task must not condemn the backlog of another. So the first two rules apply to a job once more, with the evidence
//! and the streak of its task (`tasks.rs`), unless later jobs are waiting behind it.
//!
//! A crash counts only if no other suspect was running in that consumer. A message whose failure does not count is still retried.

use std::time::Duration;

use hqueue_delivery::{Failure, Reply, Suspicion};
use tokio::time::Instant;

use super::state::{Health, State, Trial};
use super::streak::{FailureStreak, Place};
use super::tasks::TaskHealth;
use crate::subscription::outcome::{Outcome, UnclearFailure};

/// After [`Outcome::Gone`], calls wait this long for the pause to take effect.
const PAUSE_DELAY: Duration = Duration::from_secs(10);

/// A call that has ended.
#[derive(Clone, Copy, Debug)]
pub struct Case<'a> {
    pub trial: Trial,
    pub outcome: &'a Outcome,
    pub messages: u32,
    pub first: Place,
    pub suspicion: Suspicion,
    /// No other message that is suspected of crashing the consumer was running there.
    pub was_apart: bool,
    /// Another endpoint is healthy and can take the first message.
    pub has_substitute: bool,
    /// Its task has attempts of its own, toward which every error and timeout counts.
    pub always_counts: bool,
    /// Later jobs wait for the first message.
    pub holds_up_others: bool,
    /// Its push has said that a failure is not final, although no further attempt is left.
    pub is_spared: bool,
    /// The length of the endpoint's ready queue.
    pub waiting: usize,
}

/// Also updates the endpoint's health.
pub fn judge(
    case: Case<'_>,
    health: &mut Health,
    streak: &mut FailureStreak,
    task: Option<&mut TaskHealth>,
    now: Instant,
) -> Reply {
    let has_evidence = health.has_worked(case.suspicion.since);
    let was_failing = health.is_failing();
    let overlapped = health.end(case.trial);
    let mut judge = Judge { case, health, streak, task, has_evidence, was_failing, now };
    match *case.outcome {
        Outcome::Consumed(count) => judge.works(if count < case.messages { Reply::First(count) } else { Reply::All }),
        Outcome::Rejected(_) => judge.works(Reply::Rejected),
        Outcome::TooLarge(_) => judge.works(Reply::Inconclusive),
        Outcome::Deferred { after, .. } => judge.puts_off(Reply::Deferred(after)),
        Outcome::GivenBack | Outcome::Moved => judge.puts_off(Reply::Inconclusive),
        Outcome::Busy { wait, .. } => judge.is_busy(wait),
        Outcome::Gone(_) => judge.is_busy(Some(PAUSE_DELAY)),
        Outcome::Failed(_) | Outcome::Overrun(_) => judge.has_failed(),
        Outcome::Lost(_) if case.suspicion.is_kept_apart() => judge.blame_message(true),
        Outcome::Lost(_) => Reply::Lost,
        Outcome::Doubtful { doubt, .. } => judge.is_in_doubt(doubt, overlapped),
        Outcome::Unsent(_) => {
            judge.health.on_unsent(case.trial, now);
            Reply::Inconclusive
        }
    }
}

struct Judge<'a> {
    case: Case<'a>,
    health: &'a mut Health,
    streak: &'a mut FailureStreak,
    task: Option<&'a mut TaskHealth>,
    /// The endpoint has accepted another message since this one's previous failure.
    has_evidence: bool,
    was_failing: bool,
    now: Instant,
}

impl Judge<'_> {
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
        if self.is_excused() && self.health.fails_over() {
            return Reply::Inconclusive;
        }
        Reply::Busy { has_evidence: self.has_evidence }
    }

    fn has_failed(&mut self) -> Reply {
        self.health.on_error(self.case.trial, self.case.first, self.has_evidence, self.now);
        if self.case.always_counts {
            Reply::Failed(self.failure(true))
        } else if self.is_excused() {
            self.blame_endpoint()
        } else {
            self.blame_message(true)
        }
    }

    fn is_in_doubt(&mut self, doubt: UnclearFailure, overlapped: bool) -> Reply {
        let was_alive = self.health.take_was_alive();
        // Later calls succeeded in the meantime, so only this one hung.
        if doubt.has_timed_out && self.health.has_worked(Some(self.case.trial.started)) {
            self.has_evidence = true;
            return self.blame_message(false);
        }
        self.health.on_doubt(self.case.trial, doubt, self.has_evidence, self.now);
        // A message that crashes its consumer ends every call in flight, and the restarted consumer answers pings. So calls are
        // then made one at a time, until one fails alone or every candidate has had its turn.
        if overlapped && doubt.can_ping {
            self.health.begin_serial(self.case.waiting);
            return Reply::Inconclusive;
        }
        if was_alive {
            self.health.end_serial();
        }
        // Breaking or stalling a handler that had just answered counts like the handler's own error.
        let is_own_error = doubt.can_ping && was_alive && self.case.suspicion.since.is_some();
        if !is_own_error && self.is_excused() { self.blame_endpoint() } else { self.blame_message(is_own_error) }
    }

    /// This endpoint keeps failing while another one works.
    fn is_excused(&self) -> bool {
        self.case.has_substitute && self.was_failing && !self.has_evidence && self.health.state(self.now) >= State::Suspect
    }

    /// The messages back off if they could otherwise return to this endpoint at once.
    fn blame_endpoint(&self) -> Reply {
        if self.health.fails_over() { Reply::Inconclusive } else { Reply::Failed(self.failure(false)) }
    }

    /// The failure is an attempt if there is evidence, or if it is the handler's own error and the streak has room.
    fn blame_message(&mut self, is_own_error: bool) -> Reply {
        // A message of another queue or broker may have caused a crash, unless this one was kept apart from all suspects.
        let may_count = self.case.was_apart || !self.case.outcome.is_crash();
        if !(may_count && (self.has_evidence || (is_own_error && self.streak.admits(self.case.first, self.now)))) {
            return Reply::Failed(self.failure(false));
        }
        let is_charged = self.charge_task() || self.case.holds_up_others;
        if !is_charged || self.case.is_spared {
            return Reply::Failed(Failure { is_spared: true, ..self.failure(false) });
        }
        if !self.has_evidence {
            self.streak.charge(self.case.first, self.now);
        }
        Reply::Failed(self.failure(true))
    }

    /// Returns false if the job's task has neither evidence against it nor room in its streak.
    fn charge_task(&mut self) -> bool {
        let Some(task) = &mut self.task else { return true };
        task.has_worked(self.case.suspicion.since) || task.streak.charge(self.case.first, self.now)
    }

    fn failure(&self, is_attempt: bool) -> Failure {
        let streak = self.task.as_ref().map_or(&*self.streak, |task| &task.streak);
        Failure {
            is_attempt,
            has_evidence: self.has_evidence,
            is_outage: !is_attempt && streak.is_failing(),
            is_spared: false,
            is_crash: self.case.outcome.is_crash(),
        }
    }
}
