//! A subscriber's lag, by what its messages wait for.

use hqueue_protocol::generated::TWorkload;

/// A subscriber's unfinished messages. The three counts add up to its lag.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Workload {
    /// They are due, and wait only for a consumer or for their turn.
    pub ready: i64,
    /// They are in calls.
    pub running: i64,
    /// They wait for a time or an operator, or are ordered after a message that does.
    pub waiting: i64,
    /// How long the oldest ready message has been due.
    pub ready_seconds: f64,
}

impl Workload {
    pub(super) fn read(workload: TWorkload) -> Self {
        Self {
            ready: workload.ready.unwrap_or_default(),
            running: workload.running.unwrap_or_default(),
            waiting: workload.waiting.unwrap_or_default(),
            ready_seconds: workload.ready_seconds.map_or(0.0, f64::from),
        }
    }
}
