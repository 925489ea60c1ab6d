//! The list of jobs by state.

use hqueue_protocol::generated::{TJobPage, TListedJob};
use serde::Serialize;

use crate::job_status::JobStatus;
use crate::text::{list, lossy, name, rfc3339};

/// A page of a subscriber's jobs that are in one state.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct JobPage {
    /// Dead, succeeded and skipped jobs are listed newest first, and the others oldest first.
    jobs: Vec<ListedJob>,
    /// Present if there may be further jobs, even if this page is empty. Repeat the request with it to get the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
    /// Why jobs may be missing.
    warnings: Vec<String>,
}

impl From<TJobPage> for JobPage {
    fn from(page: TJobPage) -> Self {
        Self { jobs: list(page.jobs), cursor: page.cursor, warnings: list(page.warnings) }
    }
}

/// A job's status with its task, key and arguments. These three are for display: each has at most 256 bytes, and bytes that are
/// not UTF-8 are replaced.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct ListedJob {
    #[serde(flatten)]
    status: JobStatus,
    /// The name of the task, which is the topic of the message.
    task: String,
    /// It needs the `consume` grant.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The value of the message. It needs the `consume` grant.
    #[serde(skip_serializing_if = "Option::is_none")]
    arguments: Option<String>,
    /// When the job entered its partition. Absent for a scheduled job.
    #[serde(skip_serializing_if = "Option::is_none")]
    queued_at: Option<String>,
}

impl From<TListedJob> for ListedJob {
    fn from(job: TListedJob) -> Self {
        Self {
            status: job.status.unwrap_or_default().into(),
            task: name(job.task),
            key: job.key.as_deref().map(lossy),
            arguments: job.arguments.as_deref().map(lossy),
            queued_at: job.queued_at_ms.map(rfc3339),
        }
    }
}
