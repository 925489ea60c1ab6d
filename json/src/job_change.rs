//! The results of cancelling and retrying jobs.

use hqueue_protocol::generated::{TChangedJobs, TJobChange};
use serde::Serialize;

use crate::job_status::JobStatus;

/// A job's status after a request to cancel or retry it.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct JobChange {
    #[serde(flatten)]
    status: JobStatus,
    /// False if the job's state does not allow the change.
    applied: bool,
}

impl From<TJobChange> for JobChange {
    fn from(change: TJobChange) -> Self {
        Self { status: change.status.unwrap_or_default().into(), applied: change.applied.unwrap_or_default() }
    }
}

/// The result of cancelling or retrying the jobs of a task or key.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangedJobs {
    /// How many jobs were changed, or would be changed if this were not a dry run.
    jobs: i64,
    /// False if `jobs` is a lower bound. All selected jobs are changed nevertheless.
    exact: bool,
    /// Present if the work is not complete. Repeat the request with it, and add up the counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
    /// For a retry, how many of the jobs an operator had set aside with `skip`.
    #[serde(skip_serializing_if = "Option::is_none")]
    set_aside: Option<i64>,
    /// Present if dead jobs were not retried, because they belong to an earlier subscriber of this name and the present `match` excludes them.
    #[serde(skip_serializing_if = "Option::is_none")]
    left_out: Option<i64>,
    /// Present if a cancel has kept matching schedules.
    #[serde(skip_serializing_if = "Option::is_none")]
    kept_schedules: Option<i64>,
    /// Present if a cancel has kept matching delayed jobs, because their put has other messages too or other subscribers get them.
    #[serde(skip_serializing_if = "Option::is_none")]
    kept_delayed: Option<i64>,
}

impl From<TChangedJobs> for ChangedJobs {
    fn from(changed: TChangedJobs) -> Self {
        Self {
            jobs: changed.jobs.unwrap_or_default(),
            exact: changed.exact.unwrap_or_default(),
            cursor: changed.cursor,
            set_aside: changed.set_aside,
            left_out: changed.left_out,
            kept_schedules: changed.kept_schedules,
            kept_delayed: changed.kept_delayed,
        }
    }
}
