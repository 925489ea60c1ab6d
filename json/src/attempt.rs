//! A subscriber's recent attempts, and the result of sending a message again.

use hqueue_protocol::generated::{TAttempt, TAttempts, TResent};
use serde::Serialize;

use crate::text::{id, list, lossy, rfc3339};

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Attempts {
    /// The newest come first.
    attempts: Vec<Attempt>,
    /// Older attempts match too.
    more: bool,
    /// Brokers whose attempts are missing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// The `cursor` of the next page. A page can be short, or empty, and still have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_cursor: Option<String>,
}

impl From<TAttempts> for Attempts {
    fn from(found: TAttempts) -> Self {
        Self {
            attempts: list(found.attempts),
            more: found.more.unwrap_or_default(),
            warnings: list(found.warnings),
            next_cursor: found.next_cursor,
        }
    }
}

/// One call to a subscriber.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Attempt {
    /// When it ended.
    at: String,
    partition: i16,
    /// The first of the messages that the outcome applies to.
    id: String,
    last_id: String,
    messages: i32,
    /// The attempt number of the first message. It repeats after a call that did not count against the message.
    attempt: i32,
    endpoint: String,
    /// `delivered`, `failed`, `rejected`, `busy` or `cut_off`
    outcome: String,
    /// The HTTP status, if a webhook responded.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<i32>,
    duration_ms: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// The `webhook-id` of the first request.
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook_id: Option<String>,
    /// A redrive or a resend made the call.
    redelivery: bool,
    /// The topic of the first message or, for a success, of the one that the query names. Absent if it cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    /// The stack trace that the consumer sent. Only the newest failures keep theirs.
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<String>,
    /// The job id of the first message or, for a success, of the one that the query names.
    job_id: String,
}

impl From<TAttempt> for Attempt {
    fn from(attempt: TAttempt) -> Self {
        Self {
            job_id: attempt.job_i_d.unwrap_or_default(),
            at: rfc3339(attempt.time_ms.unwrap_or_default()),
            partition: attempt.partition.unwrap_or_default(),
            id: id(&attempt.first.unwrap_or_default()).to_string(),
            last_id: id(&attempt.last.unwrap_or_default()).to_string(),
            messages: attempt.messages.unwrap_or_default(),
            attempt: attempt.attempt.unwrap_or_default(),
            endpoint: attempt.endpoint.unwrap_or_default(),
            outcome: attempt.outcome.unwrap_or_default(),
            status: attempt.status,
            duration_ms: attempt.duration_ms.unwrap_or_default(),
            error: attempt.error,
            webhook_id: attempt.webhook_i_d,
            redelivery: attempt.redelivery.unwrap_or_default(),
            topic: attempt.topic.as_deref().map(lossy),
            trace: attempt.trace,
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Resent {
    accepted: bool,
    /// The call has not ended yet. Repeat the request to get its result.
    running: bool,
    /// Why the subscriber failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl From<TResent> for Resent {
    fn from(result: TResent) -> Self {
        Self { accepted: result.accepted.unwrap_or_default(), running: result.running.unwrap_or_default(), error: result.error }
    }
}
