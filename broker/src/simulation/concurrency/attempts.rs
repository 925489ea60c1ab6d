//! How many attempts each job has used. A crash can lose a result, so that number has a lower and an upper bound.

use std::ops::Range;

use hqueue_protocol::generated::TPushFailure;
use tokio::time::Instant;

use super::run::Run;
use super::violation::Violation;
use crate::simulation::history::Label;

struct Failure {
    run: Run,
    /// Without `attempts` in the policy, a failure in a batch or in an outage need not count.
    must_count: bool,
}

#[derive(Default)]
pub(super) struct Attempts {
    failures: Vec<Failure>,
    /// The results of these periods may be lost.
    gaps: Vec<Range<Instant>>,
    is_redriving: bool,
}

impl Attempts {
    pub(super) fn add(&mut self, run: Run) {
        if matches!(run.failure, Some(TPushFailure::FAILED | TPushFailure::REJECTED)) {
            self.failures.push(Failure { run, must_count: run.policy.attempts.is_some() });
        }
    }

    /// No broker gets the result of this run. It can still count, as a timeout or as a crash.
    pub(super) fn abandon(&mut self, run: Run) {
        self.failures.retain(|failure| (failure.run.label, failure.run.began) != (run.label, run.began));
        let failure = Some(if run.makes_dead_letter() { TPushFailure::REJECTED } else { TPushFailure::FAILED });
        self.failures.push(Failure { run: Run { failure, ..run }, must_count: false });
    }

    pub(super) fn add_gap(&mut self, gap: Range<Instant>) {
        self.gaps.push(gap);
    }

    pub(super) const fn begin_redrive(&mut self) {
        self.is_redriving = true;
    }

    /// The letters that the redrive has offered can still run afterwards.
    pub(super) fn end_redrive(&mut self) {
        self.is_redriving = false;
        for failure in self.failures.iter_mut().filter(|failure| failure.run.makes_dead_letter()) {
            failure.must_count = false;
        }
    }

    pub(super) fn may_be_dead(&self, label: Label) -> bool {
        self.of(label).any(|failure| failure.run.makes_dead_letter())
    }

    /// Judges a run that has not been added yet.
    pub(super) fn check(&self, run: &Run) -> Result<(), Violation> {
        let counted = || self.of(run.label).filter(|failure| self.has_counted(failure));
        if !self.is_redriving && counted().any(|failure| failure.run.makes_dead_letter()) {
            return Err(Violation::RunTooMany(run.label));
        }
        // No job reaches the subscriber's `max-attempts`.
        let is_last_after = |failures: usize| run.policy.attempts.is_some_and(|attempts| failures + 1 >= attempts.into());
        let is_right = if run.last_attempt == Some(true) {
            is_last_after(self.of(run.label).count()) || self.may_be_dead(run.label)
        } else {
            !is_last_after(counted().count())
        };
        if is_right { Ok(()) } else { Err(Violation::LastAttempt(run.label, run.last_attempt)) }
    }

    fn has_counted(&self, failure: &Failure) -> bool {
        failure.must_count && !self.gaps.iter().any(|gap| gap.start <= failure.run.ends && failure.run.decided() < gap.end)
    }

    fn of(&self, label: Label) -> impl Iterator<Item = &Failure> {
        self.failures.iter().filter(move |failure| failure.run.label == label)
    }
}
