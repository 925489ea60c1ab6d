//! What can go wrong, as questions that a caller asks.

use std::fmt;

use hqueue_coordination::CoordinationError;
use hqueue_protocol::client::ClientError;
use hqueue_protocol::generated::{HQueueError, TErrorCode, TErrorReason};

/// Ends the message of a refusal whose reason rules out any effect. Applications match on [`Error::Refused`] and its code, so it can
/// neither gain a field nor become another variant. Only this file writes and reads the mark.
const NO_EFFECT: &str = " (the request had no effect)";

/// The opposite mark, for a refusal whose code would rule out an effect.
const EARLIER_EFFECT: &str = "; an earlier attempt may have been carried out";

/// Why an operation failed, or may have failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The broker rejected the request. The message gives the reason.
    #[error("{message}")]
    Refused { code: ErrorCode, message: String },
    /// An argument is invalid; nothing was sent.
    #[error("{0}")]
    Invalid(String),
    /// No broker, or no ZooKeeper, could be reached; nothing was sent.
    #[error("{0}")]
    Unreachable(String),
    /// A request was sent, and its outcome is unknown: the connection broke, or the request timed out.
    #[error("{0}")]
    Unknown(String),
    /// The connection broke before the request was sent.
    #[error("{0}")]
    NotSent(String),
    /// The reply is invalid, so the peer may not be an HQueue broker.
    #[error("{0}")]
    Protocol(String),
    /// The listen address cannot be bound.
    #[error("cannot listen on {address}: {reason}")]
    Listen { address: String, reason: String },
    /// The producer was closed, or dropped with unsent messages.
    #[error("the producer is closed")]
    Closed,
    /// A [worker](crate::tasks::Worker::run) has stopped, because hung jobs left it no way to run others.
    #[error("jobs were given up and have not returned; restart the process")]
    Hung,
}

/// Why a broker rejected a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorCode {
    /// A name, number or position in the request is invalid. Retrying will not help.
    Invalid,
    /// There is no such queue, subscriber or registration.
    NotFound,
    /// The queue or subscriber already exists.
    Exists,
    /// The queue is disabled, or must be disabled for this operation.
    WrongState,
    /// A size or count exceeds a limit, which the message names.
    TooLarge,
    /// The partition is unavailable, usually because its owner is down.
    Offline,
    /// The broker's disk is full, or the queue has reached its size limit.
    NoSpace,
    /// The broker is stopping or overloaded.
    Busy,
    /// An internal failure; see the broker's log. Also used for codes that this version does not know.
    Failed,
    /// The broker requires TLS or credentials, or rejected the given credentials.
    Unauthenticated,
    /// The caller lacks a grant for this request.
    Forbidden,
    /// The broker is too old for this request, and has done nothing. Upgrade the broker.
    Unsupported,
}

impl Error {
    /// Whether a retry may succeed. If [`may_have_been_carried_out`](Self::may_have_been_carried_out) is true, a retry may apply
    /// the request twice.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        match self {
            Self::Refused { code, .. } => matches!(code, ErrorCode::Offline | ErrorCode::NoSpace | ErrorCode::Busy),
            Self::Unreachable(_) | Self::Unknown(_) | Self::NotSent(_) => true,
            Self::Invalid(_) | Self::Protocol(_) | Self::Listen { .. } | Self::Closed | Self::Hung => false,
        }
    }

    /// Whether the broker may have applied the request: no valid reply came, or the request failed after the broker had begun it.
    #[must_use]
    pub const fn may_have_been_carried_out(&self) -> bool {
        match self {
            Self::Refused { message, .. } if has_mark(message.as_str(), NO_EFFECT) => false,
            Self::Refused { message, .. } if has_mark(message.as_str(), EARLIER_EFFECT) => true,
            Self::Refused { code, .. } => !matches!(
                code,
                ErrorCode::Invalid
                    | ErrorCode::NotFound
                    | ErrorCode::Exists
                    | ErrorCode::WrongState
                    | ErrorCode::TooLarge
                    | ErrorCode::NoSpace
                    | ErrorCode::Unauthenticated
                    | ErrorCode::Forbidden
                    | ErrorCode::Unsupported
            ),
            _ => self.is_unanswered(),
        }
    }

    /// The request was sent, and no valid reply came.
    pub(crate) const fn is_unanswered(&self) -> bool {
        matches!(self, Self::Unknown(_) | Self::Protocol(_))
    }

    /// Another broker may do what this one did not.
    pub(crate) const fn may_be_done_elsewhere(&self) -> bool {
        match self {
            Self::Refused { code, .. } => {
                matches!(code, ErrorCode::Offline | ErrorCode::NoSpace | ErrorCode::Busy | ErrorCode::Failed)
            }
            Self::Unknown(_) | Self::NotSent(_) | Self::Protocol(_) => true,
            // All were tried, or it was no broker's doing.
            Self::Unreachable(_) | Self::Invalid(_) | Self::Listen { .. } | Self::Closed | Self::Hung => false,
        }
    }

    /// The error code, if the broker rejected the request.
    #[must_use]
    pub const fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// The refusal of a put or a cancel.
    pub(crate) fn refused(refusal: HQueueError) -> Self {
        let is_certain = match refusal.typed_reason() {
            Some(TErrorReason::NOT_STORED | TErrorReason::NOT_OWNER | TErrorReason::EARLIER_FAILED) => true,
            Some(TErrorReason::NO_SESSION) => refusal.code == Some(TErrorCode::OFFLINE.0),
            _ => false,
        };
        let error = Self::from(ClientError::from(refusal));
        if is_certain { error.without_effect() } else { error }
    }

    /// The same failure, for a request that has certainly not been carried out.
    pub(crate) fn without_effect(self) -> Self {
        match self {
            _ if !self.may_have_been_carried_out() => self,
            Self::Refused { code, message } => Self::Refused { code, message: message + NO_EFFECT },
            Self::Unknown(reason) => Self::NotSent(format!("not sent, because an earlier call failed: {reason}")),
            other => other,
        }
    }

    /// The same failure, after an attempt whose outcome is unknown.
    pub(crate) fn after_unknown(self) -> Self {
        match self {
            Self::Unknown(_) | Self::Protocol(_) => self,
            Self::Refused { code: ErrorCode::Busy, .. } if self.may_have_been_carried_out() => self,
            Self::Refused { code: ErrorCode::TooLarge, .. } => self.with_earlier_effect(),
            _ => Self::Unknown(format!("{self}{EARLIER_EFFECT}")),
        }
    }

    /// Like [`after_unknown`](Self::after_unknown), but any refusal keeps its code.
    pub(crate) fn with_earlier_effect(self) -> Self {
        match self {
            Self::Refused { code, message } => Self::Refused { code, message: message + EARLIER_EFFECT },
            other => other.after_unknown(),
        }
    }

    /// `reason` says what the broker lacks.
    pub(crate) fn unsupported(address: &str, reason: &str) -> Self {
        let message = format!("the broker at {address} is too old for this SDK: {reason}; upgrade the broker");
        Self::Refused { code: ErrorCode::Unsupported, message }
    }

    /// A reply, or what stands in it, cannot be understood.
    pub(crate) fn bad_reply(method: &str, reason: impl fmt::Display) -> Self {
        Self::Protocol(format!("the broker's reply to {method} cannot be read: {reason}"))
    }
}

const fn has_mark(message: &str, mark: &str) -> bool {
    // `ends_with` is not const.
    message.as_bytes().split_at(message.len().saturating_sub(mark.len())).1.eq_ignore_ascii_case(mark.as_bytes())
}

impl From<TErrorCode> for ErrorCode {
    fn from(code: TErrorCode) -> Self {
        match code {
            TErrorCode::INVALID => Self::Invalid,
            TErrorCode::NOT_FOUND => Self::NotFound,
            TErrorCode::EXISTS => Self::Exists,
            TErrorCode::WRONG_STATE => Self::WrongState,
            TErrorCode::TOO_LARGE => Self::TooLarge,
            TErrorCode::OFFLINE => Self::Offline,
            TErrorCode::NO_SPACE => Self::NoSpace,
            TErrorCode::BUSY => Self::Busy,
            TErrorCode::UNAUTHENTICATED => Self::Unauthenticated,
            TErrorCode::FORBIDDEN => Self::Forbidden,
            _ => Self::Failed,
        }
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        let text = error.to_string();
        match error {
            ClientError::Exception { ref address, ref reason, .. } if error.is_unknown_method() => {
                Self::unsupported(address, reason)
            }
            ClientError::Refused { code, message } => Self::Refused { code: code.into(), message },
            ClientError::Connect { .. } => Self::Unreachable(text),
            ClientError::Lost { sent: false, .. } => Self::NotSent(text),
            ClientError::Lost { sent: true, .. } | ClientError::Timeout { .. } => Self::Unknown(text),
            ClientError::Exception { .. } | ClientError::BadReply { .. } => Self::Protocol(text),
        }
    }
}

impl From<CoordinationError> for Error {
    fn from(error: CoordinationError) -> Self {
        let text = error.to_string();
        match error {
            CoordinationError::Away(_) | CoordinationError::Closed => Self::Unreachable(text),
            CoordinationError::TooLarge { .. } | CoordinationError::BadPath { .. } => Self::Invalid(text),
            _ => Self::Refused { code: ErrorCode::Failed, message: text },
        }
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::wire::reply::UNKNOWN_METHOD;

    use super::*;

    #[test]
    fn the_reason_decides_whether_a_refusal_had_an_effect() {
        for (code, reason, may_be_stored) in [
            (TErrorCode::OFFLINE, None, true),
            (TErrorCode::OFFLINE, Some(TErrorReason::NOT_STORED), false),
            (TErrorCode::FAILED, Some(TErrorReason::NOT_STORED), false),
            (TErrorCode::OFFLINE, Some(TErrorReason::NO_SESSION), false),
            (TErrorCode::BUSY, Some(TErrorReason::NO_SESSION), true),
        ] {
            let error = Error::refused(HQueueError::new(code.0, "no".to_owned(), reason.map(|reason| reason.0)));
            assert_eq!(error.code(), Some(code.into()));
            assert_eq!(error.may_have_been_carried_out(), may_be_stored, "{code:?} {reason:?}");
        }
    }

    #[test]
    fn only_the_type_of_an_exception_makes_a_request_unsupported() {
        let exception =
            |kind| ClientError::Exception { address: "b:1".to_owned(), kind, reason: "there is no method m".to_owned() };
        assert_eq!(Error::from(exception(UNKNOWN_METHOD)).code(), Some(ErrorCode::Unsupported));
        assert!(matches!(Error::from(exception(UNKNOWN_METHOD + 1)), Error::Protocol(_)));
    }
}
