//! Why a call has no result.

use std::time::Duration;

use crate::generated::{HQueueError, TErrorCode, TErrorReason};
use crate::wire::reply::{Exception, UNKNOWN_METHOD};

/// Why a call has no result, and whether it may have had an effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// None of the addresses could be connected to: nothing was sent.
    #[error("cannot connect to {address}: {reason}")]
    Connect { address: String, reason: String },
    /// The connection broke, or was given up, before the reply was there.
    #[error("the connection to {address} broke before the reply came: {reason}{}", if *sent { "; the request may have been carried out" } else { "; the request was not sent" })]
    Lost { address: String, reason: String, sent: bool },
    /// No reply in time. The connection is closed with all calls that wait on it.
    #[error("no reply from {address} within {after:?} (timeout); the request may have been carried out")]
    Timeout { address: String, after: Duration },
    /// The broker refused.
    #[error("{message}")]
    Refused { code: TErrorCode, message: String },
    /// A `TApplicationException`: the peer does not know the method or could not read the call. `kind` is its type.
    #[error("{address} answered with an exception: {reason}")]
    Exception { address: String, kind: i32, reason: String },
    /// The reply is no result of the method, or larger than allowed.
    #[error("the reply from {address} cannot be read: {reason}")]
    BadReply { address: String, reason: String },
}

impl ClientError {
    pub(super) const fn unauthenticated(message: String) -> Self {
        Self::Refused { code: TErrorCode::UNAUTHENTICATED, message }
    }

    pub(super) fn exception(address: String, Exception { kind, text }: Exception) -> Self {
        Self::Exception { address, kind, reason: text }
    }

    /// Whether the peer does not have the method, and has therefore done nothing.
    #[must_use]
    pub const fn is_unknown_method(&self) -> bool {
        matches!(self, Self::Exception { kind: UNKNOWN_METHOD, .. })
    }

    /// Nobody knows whether the broker did what it was asked to.
    #[must_use]
    pub const fn may_have_been_carried_out(&self) -> bool {
        match self {
            Self::Lost { sent, .. } => *sent,
            Self::Timeout { .. } | Self::BadReply { .. } => true,
            // An unknown code counts like `FAILED`.
            Self::Refused { code, .. } => !matches!(
                *code,
                TErrorCode::INVALID
                    | TErrorCode::NOT_FOUND
                    | TErrorCode::EXISTS
                    | TErrorCode::WRONG_STATE
                    | TErrorCode::TOO_LARGE
                    | TErrorCode::NO_SPACE
                    | TErrorCode::UNAUTHENTICATED
                    | TErrorCode::FORBIDDEN
            ),
            Self::Connect { .. } | Self::Exception { .. } => false,
        }
    }

    /// A later try of the same may succeed. It may also do the same a second time if
    /// [`may_have_been_carried_out`](Self::may_have_been_carried_out).
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Connect { .. } | Self::Lost { .. } | Self::Timeout { .. } => true,
            Self::Refused { code, .. } => [TErrorCode::OFFLINE, TErrorCode::NO_SPACE, TErrorCode::BUSY].contains(code),
            Self::Exception { .. } | Self::BadReply { .. } => false,
        }
    }

    /// The code of a refusal.
    #[must_use]
    pub const fn code(&self) -> Option<TErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }
}

impl HQueueError {
    /// The field `reason` as a [`TErrorReason`].
    #[must_use]
    pub fn typed_reason(&self) -> Option<TErrorReason> {
        self.reason.map(TErrorReason)
    }
}

impl From<HQueueError> for ClientError {
    fn from(error: HQueueError) -> Self {
        let code = error.code.map_or(TErrorCode::FAILED, TErrorCode::from);
        Self::Refused { code, message: error.message.unwrap_or_else(|| "refused without a reason".to_owned()) }
    }
}
