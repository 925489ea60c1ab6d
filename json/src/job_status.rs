//! What has become of one job.

use hqueue_protocol::generated::TJobStatus;
use serde::Serialize;

use crate::text::{lossy, rfc3339};

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct JobStatus {
    job_id: String,
    /// `scheduled`, `queued`, `running`, `retrying`, `succeeded`, `dead`, `skipped` or `unknown`
    state: String,
    /// One word that says more about the state, such as `paused` or `expires`.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    /// The subscriber that this is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    subscriber: Option<String>,
    /// The attempts so far, including one that is running.
    attempts: i32,
    /// The error of the last failed attempt, unless the job has succeeded since. It needs the `monitor` grant.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// The worker or the URL of the latest attempt. It needs the `monitor` grant.
    #[serde(skip_serializing_if = "Option::is_none")]
    worker: Option<String>,
    /// When the latest attempt began.
    #[serde(skip_serializing_if = "Option::is_none")]
    started_at: Option<String>,
    /// When the job succeeded, became a dead letter or was skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    finished_at: Option<String>,
    /// When a scheduled job, or the next attempt, is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at: Option<String>,
}

impl From<TJobStatus> for JobStatus {
    fn from(status: TJobStatus) -> Self {
        Self {
            job_id: status.job_i_d.unwrap_or_default(),
            state: status.state.unwrap_or_default(),
            reason: status.reason,
            subscriber: status.subscriber.as_deref().map(lossy),
            attempts: status.attempts.unwrap_or_default(),
            error: status.error,
            worker: status.worker,
            started_at: status.started_at_ms.map(rfc3339),
            finished_at: status.finished_at_ms.map(rfc3339),
            due_at: status.due_at_ms.map(rfc3339),
        }
    }
}
