//! How a call ended, whatever the transport.

use std::time::Duration;

pub use hqueue_delivery::{MAX_OUTAGE_DELAY, RetryAfter, Unaccepted};
use hqueue_protocol::id::MessageId;

use crate::time::Moment;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The first N messages, at least one, were consumed.
    Consumed(u32),
    /// The handler saw the messages and failed.
    Failed(String),
    /// The handler was still running after `--max-run-time`.
    Overrun(String),
    /// The handler asked to get the first message again after this long. With no time, the batch is split instead.
    Deferred { reason: Option<String>, after: Duration },
    /// A worker had no free thread, or has left before it finished the messages.
    GivenBack,
    /// The worker that had the messages has died, or was silent for `--worker-timeout`.
    Lost(String),
    /// The job continues, and its worker names it to the partition's next owner.
    Moved,
    /// The handler permanently rejected the first message.
    Rejected(String),
    /// The endpoint asked to be called later. With `wait`, no call to it may start for that long.
    Busy { reason: Option<String>, wait: Option<Duration> },
    /// The endpoint asked for the subscription to be paused.
    Gone(String),
    /// The endpoint takes only smaller batches.
    TooLarge(String),
    /// The call failed in a way that an outage, a proxy or the messages could have caused.
    Doubtful { reason: String, doubt: UnclearFailure },
    /// The request did not reach the handler.
    Unsent(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnclearFailure {
    pub has_timed_out: bool,
    /// The size of the batch may be the cause.
    pub may_be_too_large: bool,
    /// A ping reaches the handler, so it can tell whether the endpoint is up.
    pub can_ping: bool,
}

/// A request that has delivered one message of a call.
#[derive(Clone, Copy, Debug)]
pub struct AcceptedRequest {
    pub id: MessageId,
    pub began: Moment,
    pub ended: Moment,
    pub status: u16,
}

/// A request whose reused connection broke before the response, and which was repeated at once. It may have reached the handler.
#[derive(Clone, Debug)]
pub struct BrokenRequest {
    pub first: MessageId,
    /// That of its first message.
    pub topic: Option<Box<str>>,
    pub messages: u32,
    pub began: Moment,
    pub ended: Moment,
}

/// What is known of a call besides its outcome, mostly for the list of attempts.
#[derive(Clone, Debug, Default)]
pub struct Exchange {
    /// The HTTP status of the last request that was accepted.
    pub success_status: Option<u16>,
    pub error_status: Option<u16>,
    /// The `webhook-id` of a JSON batch.
    pub batch_id: Option<Box<str>>,
    /// When the last request began, if each message has a request of its own.
    pub single_began: Option<Moment>,
    /// The requests that were accepted, in order, if several messages each have their own.
    pub accepted: Vec<AcceptedRequest>,
    /// At most one for each request of the call.
    pub broken: Vec<BrokenRequest>,
    /// Set if the call has failed with such a header, unless the outcome itself says how long to wait.
    pub retry_after: Option<RetryAfter>,
    /// The stack trace of the handler's failure.
    pub trace: Option<Box<str>>,
    /// The error of the last consumed message, if its job has failed and the worker wants no retry or dead letter.
    pub acknowledged_error: Option<Box<str>>,
    /// The worker has confirmed that the call's jobs up to this id have succeeded.
    pub succeeded_to: Option<MessageId>,
    /// The topic of the message that has failed, or else of the first one that was not consumed.
    pub topic: Option<Box<str>>,
    /// The call is given back because its worker has left while it was running a job, or it is unsent and only there to be listed.
    pub is_cut_off: bool,
    /// The call is given back because an operator has stopped one of its messages.
    pub is_interrupted: bool,
}

impl Outcome {
    pub const BUSY: Self = Self::Busy { reason: None, wait: None };

    /// The handler of a stream has failed for this reason.
    pub fn failed(reason: Option<String>) -> Self {
        Self::Failed(reason.unwrap_or_else(|| "the subscriber failed, and gave no reason".to_owned()))
    }

    /// The handler of a stream has rejected a message for this reason.
    pub fn rejected(reason: Option<&str>) -> Self {
        Self::Rejected(format!("rejected: {}", reason.unwrap_or("no reason given")))
    }

    /// Whether the endpoint or the messages may be in trouble.
    pub const fn is_failure(&self) -> bool {
        !matches!(self, Self::Consumed(_) | Self::Deferred { .. } | Self::GivenBack | Self::Moved)
    }

    /// Whether the consumer's process may have died during the call.
    pub const fn is_crash(&self) -> bool {
        matches!(self, Self::Lost(_) | Self::Doubtful { doubt: UnclearFailure { can_ping: true, has_timed_out: false, .. }, .. })
    }

    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Consumed(_) | Self::GivenBack | Self::Moved => None,
            Self::Busy { reason, .. } | Self::Deferred { reason, .. } => reason.as_deref(),
            Self::Failed(reason)
            | Self::Overrun(reason)
            | Self::Lost(reason)
            | Self::Rejected(reason)
            | Self::Gone(reason)
            | Self::TooLarge(reason)
            | Self::Doubtful { reason, .. }
            | Self::Unsent(reason) => Some(reason),
        }
    }
}
