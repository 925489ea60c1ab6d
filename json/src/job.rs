//! A subscriber's unfinished jobs, and the results of commands that select jobs.

use hqueue_protocol::generated::{TCancelledJobs, TJob, TJobs, TSkippedJobs};
use serde::Serialize;

use crate::text::{id, job_id, list, lossy, rfc3339};

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Jobs {
    /// The longest running come first.
    running: Vec<Job>,
    /// Those that are due next come first. Messages that have not been tried yet are not listed.
    waiting: Vec<Job>,
    /// The limit has cut that list short.
    more_running: bool,
    more_waiting: bool,
    /// Brokers whose jobs are missing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// Jobs that wait for their turn, roughly the oldest. This and the following fields need a topic or a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    queued: Option<Vec<Job>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    more_queued: Option<bool>,
    /// All unfinished jobs that match, whether or not they are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    matching: Option<i64>,
    /// False if `matching` is a lower bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    matching_exact: Option<bool>,
}

impl From<TJobs> for Jobs {
    fn from(jobs: TJobs) -> Self {
        Self {
            running: list(jobs.running),
            waiting: list(jobs.waiting),
            more_running: jobs.more_running.unwrap_or_default(),
            more_waiting: jobs.more_waiting.unwrap_or_default(),
            warnings: list(jobs.warnings),
            queued: jobs.queued.map(|queued| queued.into_iter().map(Job::from).collect()),
            more_queued: jobs.more_queued,
            matching: jobs.matching,
            matching_exact: jobs.matching_exact,
        }
    }
}

/// A message that a subscriber is working on, or that waits for its next attempt.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct Job {
    partition: i16,
    id: String,
    /// The topic and the key are for display: each has at most 256 bytes, and bytes that are not UTF-8 are replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The attempt that is running or comes next.
    attempt: i32,
    /// How many messages the call has, or how many wait with this one. It includes this one.
    messages: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    worker: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    running_ms: Option<i64>,
    /// Absent if the job is running, blocked or queued.
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at: Option<String>,
    /// Why it waits: `retrying`, `deferred`, `blocked` or `queued`
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// The first 256 bytes of its value, for display. It needs the `consume` grant, like the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    arguments: Option<String>,
    job_id: String,
}

impl From<TJob> for Job {
    fn from(job: TJob) -> Self {
        Self {
            // The broker sends no job id if it cannot read the message.
            job_id: job.job_i_d.or_else(|| job_id(job.partition, job.id.as_ref().map(id))).unwrap_or_default(),
            partition: job.partition.unwrap_or_default(),
            id: id(&job.id.unwrap_or_default()).to_string(),
            topic: job.topic.as_deref().map(lossy),
            key: job.key.as_deref().map(lossy),
            attempt: job.attempt.unwrap_or_default(),
            messages: job.messages.unwrap_or_default(),
            worker: job.worker,
            running_ms: job.running_ms,
            due_at: job.due_ms.map(rfc3339),
            reason: job.reason,
            error: job.error,
            arguments: job.arguments.as_deref().map(lossy),
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SkippedJobs {
    /// The unfinished jobs that matched.
    messages: i64,
    /// How many of them are not stored as dead letters yet.
    remaining: i64,
    /// Present if both counts are lower bounds. All matching jobs are skipped nevertheless.
    #[serde(skip_serializing_if = "Option::is_none")]
    partial: Option<bool>,
    /// The matching delayed jobs, if there are any. They are not skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    delayed: Option<i64>,
    /// Present if not all delayed jobs were searched.
    #[serde(skip_serializing_if = "Option::is_none")]
    delayed_partial: Option<bool>,
}

impl From<TSkippedJobs> for SkippedJobs {
    fn from(skipped: TSkippedJobs) -> Self {
        Self {
            messages: skipped.messages.unwrap_or_default(),
            remaining: skipped.remaining.unwrap_or_default(),
            partial: (skipped.exact == Some(false)).then_some(true),
            delayed: skipped.delayed.filter(|count| *count > 0),
            delayed_partial: (skipped.delayed_exact == Some(false)).then_some(true),
        }
    }
}

#[derive(Debug, Default, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CancelledJobs {
    pub messages: i64,
    /// Matching schedules, which are kept.
    pub schedules: i64,
    /// Matching messages that are kept, because their put also has messages that do not match.
    pub mixed: i64,
    /// Present if the search is not complete. Repeat the request with it, and add up the counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

impl From<TCancelledJobs> for CancelledJobs {
    fn from(cancelled: TCancelledJobs) -> Self {
        Self {
            messages: cancelled.messages.unwrap_or_default(),
            schedules: cancelled.schedules.unwrap_or_default(),
            mixed: cancelled.mixed.unwrap_or_default(),
            cursor: cancelled.cursor,
        }
    }
}
