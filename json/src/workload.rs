//! A subscriber's lag, by what its messages wait for.

use hqueue_protocol::generated::TWorkload;
use serde::Serialize;

/// The unfinished messages of a subscriber or a task. A subscriber's three counts add up to its lag.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Workload {
    /// They are due, and wait only for a consumer or for their turn.
    ready: i64,
    /// They are in calls.
    running: i64,
    /// They wait for a time or an operator, or are ordered after a message that does.
    waiting: i64,
    /// How long the oldest ready message has been due.
    ready_seconds: f64,
}

impl From<TWorkload> for Workload {
    fn from(workload: TWorkload) -> Self {
        Self {
            ready: workload.ready.unwrap_or_default(),
            running: workload.running.unwrap_or_default(),
            waiting: workload.waiting.unwrap_or_default(),
            ready_seconds: workload.ready_seconds.map_or(0.0, f64::from),
        }
    }
}
