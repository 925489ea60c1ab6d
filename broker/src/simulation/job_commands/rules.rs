//! Judges what has happened to a job, once all commands have been answered and nothing is left to run.

use super::job::{EXPIRING, Event, Job, NEXT_DAY_MS, What};
use super::troubles::SHORT_TTL_SECONDS;
use crate::time::Moment;

pub(super) const CANCELLED: &str = "skipped/cancelled";
/// A job starts within this time after a broker has pushed it: 300 ms for the network, and 200 ms for the jobs before it in its push.
const PUSH_MS: i64 = 500;
/// A job uses no attempt for this many lost workers.
const FREE_CRASHES: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    StartedAfterCancel,
    /// The job had another status after its cancellation was applied.
    NotShownAsCancelled,
    /// A retried job has not run, or has ended with neither a success nor a letter.
    LostRetry,
    /// Neither the job's runs nor a command about it explain its last status.
    WrongEnding,
    /// The handle of a job that has not expired is unknown.
    LostHandle,
}

pub(super) fn judge(job: &Job) -> Vec<Violation> {
    let has_right_ending = has_right_ending(job);
    let is_retried = job.has(What::Retried) || job.has(What::LetterRetried);
    let rules = [
        (Violation::StartedAfterCancel, job.runs().all(|run| may_start(job, run.began))),
        (Violation::NotShownAsCancelled, job.all(What::Cancelled).all(|cancel| is_shown_as_cancelled(job, cancel))),
        (Violation::LostRetry, job.all(What::LetterRetried).all(|retry| is_honoured(job, retry))),
        (if is_retried { Violation::LostRetry } else { Violation::WrongEnding }, has_right_ending),
        (Violation::LostHandle, !job.has(What::Renamed) || job.has(What::MayHaveExpired)),
    ];
    rules.into_iter().filter(|(_, holds)| !holds).map(|(violation, _)| violation).collect()
}

/// Whether such an event may have taken effect between these times.
fn happened(job: &Job, what: What, from: Moment, to: Moment) -> bool {
    job.all(what).any(|event| from <= event.ended && event.began <= to)
}

fn may_start(job: &Job, at: Moment) -> bool {
    let is_replayed = |cancel: &Event| happened(job, What::MayBeReplayed, cancel.began, at);
    // A selection leaves dead jobs alone, so they can be retried afterwards.
    let may_be_dead = job.all(What::Failed).any(|run| run.began < at);
    let is_revived = |cancel: &Event| may_be_dead && happened(job, What::MayBeRetried, cancel.began, at);
    job.all(What::Cancelled).chain(job.all(What::RepeatCancelled)).all(|cancel| at <= cancel.ended || is_replayed(cancel))
        && job
            .all(What::SelectionCancelled)
            .all(|cancel| at.0 <= cancel.ended.0 + PUSH_MS || is_replayed(cancel) || is_revived(cancel))
}

fn is_shown_as_cancelled(job: &Job, cancel: &Event) -> bool {
    job.events.iter().filter(|event| event.began >= cancel.ended).all(|event| match &event.what {
        // A new owner says so until the workers have reported on the jobs that its checkpoint lists as running.
        What::Status(status) if status != CANCELLED && status != "running/recovering" => {
            let is_forgotten = status.starts_with("unknown") || status == "skipped/expired" || status == "dead/letter_gone";
            // A seek can pass the job before the sweeper has reached it.
            let is_passed = ["skipped/seek", "skipped/interrupted"].contains(&status.as_str())
                && happened(job, What::MayBeSkipped, cancel.began, event.ended);
            is_passed
                || happened(job, What::MayBeReplayed, cancel.began, event.ended)
                || (is_forgotten && job.has(What::MayHaveExpired))
        }
        _ => true,
    })
}

/// Whether the job's letter may have expired before this retry has replaced it, or the copy afterwards.
fn may_have_expired(job: &Job, retry: &Event) -> bool {
    // A pending letter becomes an ordinary one after nine tenths of the TTL.
    let is_copy_old = |expiry: &Event| retry.began.0 + SHORT_TTL_SECONDS * 900 <= expiry.ended.0;
    happened(job, What::MayHaveExpired, retry.began, retry.ended) || job.all(What::MayHaveExpired).any(is_copy_old)
}

fn is_honoured(job: &Job, retry: &Event) -> bool {
    job.runs().any(|run| run.began >= retry.began)
        || happened(job, What::MayBeCancelled, retry.began, Moment::now())
        || may_have_expired(job, retry)
        // A replayed job is queued, so a retry changes nothing, and another seek can skip it.
        || happened(job, What::MayBeReplayed, retry.began, retry.ended)
}

fn has_right_ending(job: &Job) -> bool {
    let Some(What::Status(last)) = job.events.last().map(|event| &event.what) else { panic!("no last status: {job}") };
    // A later retry or letter shows that earlier cancellations have not ended the job.
    let last_retry = job.all(What::LetterRetried).max_by_key(|retry| retry.began);
    let seen_dead = job.all(What::Status("dead".to_owned()));
    let last_dead = last_retry.into_iter().chain(seen_dead).map(|event| event.began).max().unwrap_or(Moment(0));
    match last.as_str() {
        "succeeded" => job.has(What::Succeeded),
        "dead" => job.has(What::Failed) || job.all(What::MayHaveLostWorker).count() > FREE_CRASHES,
        "scheduled" => job.plan.delay_ms == Some(NEXT_DAY_MS) && !job.has(What::Retried) && !job.has(What::SelectionCancelled),
        CANCELLED => happened(job, What::MayBeCancelled, last_dead, Moment::now()),
        "skipped/expires" => job.plan.task == EXPIRING,
        "skipped/seek" | "skipped/interrupted" => job.has(What::MayBeSkipped),
        // A crash just after a seek loses that part of the history.
        "unknown/no_history" if job.has(What::MayBeSkipped) && last_retry.is_none() => true,
        "skipped/expired" | "dead/letter_gone" | "unknown/gone" | "unknown/no_history" => {
            last_retry.map_or(job.has(What::MayHaveExpired), |retry| may_have_expired(job, retry))
        }
        // A cancellation that fails may delete a scheduled job without recording that. The record also expires.
        "unknown/not_found" => job.stored_id.is_none() && (job.has(What::CancelFailed) || job.has(What::MayHaveExpired)),
        _ => false,
    }
}
