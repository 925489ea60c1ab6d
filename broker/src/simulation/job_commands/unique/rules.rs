//! What may become of a unique job.

use std::ops::Range;

use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use crate::simulation::history::Label;

/// Equal jobs have the same label, whose `key` stands for their key. It is 0 if they have none.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub label: Label,
    pub id: String,
    /// Absent for a delayed job.
    pub place: Option<(i16, MessageId)>,
    /// It has not entered its partition before this time.
    pub earliest: Instant,
    pub may_be_cancelled: bool,
    pub may_be_passed: bool,
    /// Its state and reason at the end.
    pub status: String,
}

#[derive(Clone, Debug)]
pub(super) struct Run {
    pub label: Label,
    pub place: (i16, MessageId),
    pub time: Range<Instant>,
    pub succeeds: bool,
    /// Its worker was told to stop it.
    pub is_cancelled: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Violation {
    /// No equal job has started after it was stored and succeeded, and it is neither dead nor cancelled.
    Uncovered,
    /// It was skipped, although another job of its ordered key has run since the last equal one.
    OutOfOrder,
    Overlap,
}

pub(super) const DUPLICATE: &str = "skipped/duplicate";

pub(super) fn judge(job: &Job, runs: &[Run], are_keys_ordered: bool) -> Option<Violation> {
    let later = |since: Instant| runs.iter().filter(move |run| run.label == job.label && run.time.start >= since);
    let is_covered = |since| later(since).any(|run| run.succeeds && !run.is_cancelled);
    let has_success = later(job.earliest).any(|run| run.succeeds);
    let has_failure = later(job.earliest).any(|run| !run.succeeds);
    let is_right = match job.status.as_str() {
        DUPLICATE => is_covered(job.earliest),
        "succeeded" => has_success,
        "dead" => has_failure,
        "skipped/cancelled" => job.may_be_cancelled,
        "skipped/seek" | "skipped/interrupted" => job.may_be_passed,
        // The history may be incomplete.
        "unknown/no_history" => has_success || has_failure || job.may_be_cancelled || job.may_be_passed,
        _ => false,
    };
    if !is_right {
        return Some(Violation::Uncovered);
    }
    let place =
        job.place.filter(|_| job.status == DUPLICATE && job.label.key != 0 && are_keys_ordered && !job.may_be_cancelled)?;
    let is_first_run = |run: &Run| !runs.iter().any(|other| other.place == run.place && other.time.start < run.time.start);
    let predecessors = runs.iter().filter(|run| run.label.key == job.label.key && run.place < place && is_first_run(run));
    let latest = predecessors.map(|run| run.time.start).max()?;
    (!is_covered(latest)).then_some(Violation::OutOfOrder)
}

/// Pairs of equal runs at the same time. A cancel and a seek let a key's next job start while a run goes on.
pub(super) fn overlaps<'a>(runs: &'a [Run], seeks: &[Range<Instant>]) -> Vec<(&'a Run, &'a Run)> {
    let meet = |one: &Range<Instant>, other: &Range<Instant>| one.start < other.end && other.start < one.end;
    let is_excused = |run: &Run| run.is_cancelled || seeks.iter().any(|seek| meet(seek, &run.time));
    let pairs = runs.iter().enumerate().flat_map(|(index, run)| runs[index + 1..].iter().map(move |later| (run, later)));
    pairs.filter(|(run, later)| run.label == later.label && meet(&run.time, &later.time) && !is_excused(run)).collect()
}
