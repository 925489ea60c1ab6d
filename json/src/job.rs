//! A subscriber's running and waiting jobs.

use hqueue_protocol::generated::{TJob, TJobs};
use serde::Serialize;

use crate::text::{id, list, lossy, rfc3339};

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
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
}

impl From<TJobs> for Jobs {
    fn from(jobs: TJobs) -> Self {
        Self {
            running: list(jobs.running),
            waiting: list(jobs.waiting),
            more_running: jobs.more_running.unwrap_or_default(),
            more_waiting: jobs.more_waiting.unwrap_or_default(),
            warnings: list(jobs.warnings),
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
    /// Absent if the job is running or blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at: Option<String>,
    /// Why it waits: `retrying`, `deferred` or `blocked`
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// The first 256 bytes of its value, for display. It needs the `consume` grant, like the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    arguments: Option<String>,
}

impl From<TJob> for Job {
    fn from(job: TJob) -> Self {
        Self {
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
