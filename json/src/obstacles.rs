//! The keys and partitions in which a subscriber is behind.

use hqueue_protocol::generated::{TBlockedPartition, TKeyStatus};
use serde::Serialize;

use crate::text::{escaped, job_id_of_text};

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct KeyStatus {
    /// Empty for the messages without a key. Backslashes and unprintable bytes are escaped.
    key: String,
    /// Its unfinished messages.
    backlog: i64,
    /// If false, `backlog` is a lower bound.
    backlog_exact: bool,
    /// Why it is held back: `failing`, `deferred` or `rate`.
    held: Option<String>,
    /// The time until its next message may be sent, if that is known.
    wait_ms: Option<i64>,
}

impl From<TKeyStatus> for KeyStatus {
    fn from(status: TKeyStatus) -> Self {
        Self {
            key: escaped(&status.key.unwrap_or_default()).into_owned(),
            backlog: status.backlog.unwrap_or_default(),
            backlog_exact: status.backlog_exact.unwrap_or_default(),
            held: status.held,
            wait_ms: status.wait_ms,
        }
    }
}

/// A partition in which a message waits for `resume` or `skip`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct BlockedPartition {
    partition: i16,
    /// The oldest such message.
    id: String,
    attempts: i32,
    /// The error of its last attempt.
    cause: String,
    /// The number of such messages.
    messages: i64,
    /// The job id of the oldest one.
    job_id: String,
}

impl From<TBlockedPartition> for BlockedPartition {
    fn from(blocked: TBlockedPartition) -> Self {
        Self {
            job_id: job_id_of_text(blocked.partition, blocked.id.as_deref()).unwrap_or_default(),
            partition: blocked.partition.unwrap_or_default(),
            id: blocked.id.unwrap_or_default(),
            attempts: blocked.attempts.unwrap_or_default(),
            cause: blocked.cause.unwrap_or_default(),
            messages: blocked.messages.unwrap_or_default(),
        }
    }
}
