//! How a listener declines a message.

use std::any::Any;
use std::fmt::Display;
use std::time::Duration;

use crate::trace;

/// Why a listener did not consume a message. Any other error type of a listener counts as [`ConsumeError::Failed`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConsumeError {
    /// The broker counts an attempt and retries after a backoff.
    #[error("{0}")]
    Failed(String),
    /// The broker retries later without counting an attempt.
    #[error("the listener is busy")]
    Busy,
    /// Like [`Busy`](Self::Busy), with a reason that `status` shows.
    #[error("the listener is unavailable: {0}")]
    Unavailable(String),
    /// The message can never be consumed, and becomes a dead letter at once.
    #[error("rejected: {0}")]
    Rejected(String),
    /// Like [`Unavailable`](Self::Unavailable), with a time for the retry. See [`retry_after`](Self::retry_after).
    #[error("retry after {delay:?}: {reason}")]
    #[non_exhaustive]
    RetryAfter { reason: String, delay: Duration },
}

impl ConsumeError {
    /// [`ConsumeError::Failed`] from any error, for use with `map_err`.
    pub fn failed(reason: impl Display) -> Self {
        Self::Failed(trace::displayed_reason(&reason))
    }

    /// [`ConsumeError::Rejected`] from any error, for use with `map_err`.
    pub fn rejected(reason: impl Display) -> Self {
        Self::Rejected(trace::displayed_reason(&reason))
    }

    /// Retries the message after `delay` instead of the subscription's backoff, without counting an attempt. Only the messages ordered
    /// after it wait with it.
    pub fn retry_after(reason: impl Display, delay: Duration) -> Self {
        Self::RetryAfter { reason: reason.to_string(), delay }
    }

    /// Applies the error to the message at `index` of a batch, and acknowledges the messages before it.
    #[must_use]
    pub const fn at(self, index: usize) -> BatchError {
        BatchError { consumed: index, error: self }
    }

    pub(crate) const fn is_busy(&self) -> bool {
        matches!(self, Self::Busy | Self::Unavailable(_) | Self::RetryAfter { .. })
    }

    pub(crate) fn from_listener<E: Display + 'static>(error: &E) -> Self {
        let any: &dyn Any = error;
        let boxed = || any.downcast_ref::<Box<dyn std::error::Error + Send + Sync>>()?.downcast_ref::<Self>();
        any.downcast_ref::<Self>().or_else(boxed).cloned().unwrap_or_else(|| Self::Failed(trace::reason(error)))
    }
}

/// The first message of a batch that was not consumed, and why. Created by [`ConsumeError::at`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("message {consumed} of the batch: {error}")]
pub struct BatchError {
    pub(crate) consumed: usize,
    pub(crate) error: ConsumeError,
}

/// Applies the error to the first message.
impl From<ConsumeError> for BatchError {
    fn from(error: ConsumeError) -> Self {
        error.at(0)
    }
}
