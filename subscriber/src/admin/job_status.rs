//! What has become of a job, by its id.

use std::fmt;

use hqueue_protocol::generated::TJobStatus;
use hqueue_protocol::rpc::{GetJobStatus, GetJobStatusArgs};

use super::Admin;
use crate::error::Error;

/// Where a job stands with one subscriber.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum JobState {
    /// It is delayed, and not due yet.
    Scheduled,
    /// It is waiting for its turn.
    Queued,
    Running,
    /// It has failed, and will be tried again.
    Retrying,
    Succeeded,
    /// It has become a dead letter.
    Dead,
    /// It will not run, for example because it has expired or was cancelled.
    Skipped,
    /// The broker has no evidence, or has reported a state that this version does not know.
    #[default]
    Unknown,
}

impl JobState {
    /// The name in lower case, as the command line and the other SDKs have it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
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

    /// False while the job is scheduled, queued, running or retrying.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        !matches!(self, Self::Scheduled | Self::Queued | Self::Running | Self::Retrying)
    }

    pub(super) fn read(name: &str) -> Self {
        let known = [Self::Scheduled, Self::Queued, Self::Running, Self::Retrying, Self::Succeeded, Self::Dead, Self::Skipped];
        known.into_iter().find(|state| state.as_str() == name).unwrap_or(Self::Unknown)
    }
}

impl fmt::Display for JobState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// What has become of a job, or of any other message. Times are in milliseconds since 1970 UTC.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobStatus {
    pub job_id: String,
    pub state: JobState,
    /// One word that says more about the state, such as `paused`, `expires` or `not_found`.
    pub reason: Option<String>,
    /// The subscriber that this is about, once the job has entered its partition.
    pub subscriber: Option<String>,
    /// The attempts so far, including one that is running.
    pub attempts: u32,
    /// The error of the last failed attempt, unless the job has succeeded since. It needs the `monitor` grant.
    pub error: Option<String>,
    /// The worker or the URL of the latest attempt. It needs the `monitor` grant.
    pub worker: Option<String>,
    /// When the latest attempt began.
    pub started_at_ms: Option<i64>,
    /// When the job succeeded, became a dead letter or was skipped.
    pub finished_at_ms: Option<i64>,
    /// When a scheduled job, or the next attempt, is due.
    pub due_at_ms: Option<i64>,
}

impl From<TJobStatus> for JobStatus {
    fn from(status: TJobStatus) -> Self {
        Self {
            job_id: status.job_i_d.unwrap_or_default(),
            state: status.state.as_deref().map(JobState::read).unwrap_or_default(),
            reason: status.reason,
            subscriber: status.subscriber.map(|name| String::from_utf8_lossy(&name).into_owned()),
            attempts: status.attempts.and_then(|count| count.try_into().ok()).unwrap_or_default(),
            error: status.error,
            worker: status.worker,
            started_at_ms: status.started_at_ms,
            finished_at_ms: status.finished_at_ms,
            due_at_ms: status.due_at_ms,
        }
    }
}

impl Admin {
    /// The reply behind [`Queue::status`](crate::Queue::status), which the command line prints as JSON.
    #[doc(hidden)]
    pub async fn call_job_status(&self, queue: &str, job_id: &str, subscriber: Option<&str>) -> Result<TJobStatus, Error> {
        let subscriber = subscriber.unwrap_or_default().into();
        let args = GetJobStatusArgs { queue_name: queue.into(), job_id: job_id.to_owned(), subscriber };
        self.call::<GetJobStatus>(&args).await
    }
}
