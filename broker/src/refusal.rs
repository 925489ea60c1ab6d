//! What a broker answers when it does not do what it was asked.

use std::fmt::Display;

use hqueue_coordination::{CoordinationError, Ended};
use hqueue_metadata::MetadataError;
use hqueue_protocol::generated::{HQueueError, TErrorCode, TErrorReason};
use hqueue_protocol::stored::PutError;
use hqueue_protocol::text::{MAX_ERROR_BYTES, sanitized};
use hqueue_storage::store::StoreError;

/// A refusal: what, why, and which limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub code: TErrorCode,
    pub message: String,
    pub reason: Option<TErrorReason>,
}

impl Refusal {
    /// The message may quote the request: it is shortened, and loses its secrets and control characters.
    pub fn new(code: TErrorCode, message: impl Display) -> Self {
        Self { code, message: sanitized(&message.to_string(), MAX_ERROR_BYTES), reason: None }
    }

    #[must_use]
    pub fn because(self, reason: TErrorReason) -> Self {
        Self { reason: Some(reason), ..self }
    }

    /// Tells the client that its put or cancellation has had no effect, unless the code or the reason already implies that.
    #[must_use]
    pub fn not_stored(self) -> Self {
        match (self.code, self.reason) {
            (TErrorCode::OFFLINE | TErrorCode::BUSY | TErrorCode::FAILED, None) => self.because(TErrorReason::NOT_STORED),
            // The client needs this reason to leave the broker, and it means "no effect" only with `OFFLINE`.
            (_, Some(TErrorReason::NO_SESSION)) => Self { code: TErrorCode::OFFLINE, ..self },
            _ => self,
        }
    }

    /// This broker has no ZooKeeper session, and has done nothing. The client should try another.
    pub fn no_session(message: impl Display) -> Self {
        Self::offline(message).because(TErrorReason::NO_SESSION)
    }

    /// The request itself is wrong.
    pub fn invalid(message: impl Display) -> Self {
        Self::new(TErrorCode::INVALID, message)
    }

    pub fn not_found(message: impl Display) -> Self {
        Self::new(TErrorCode::NOT_FOUND, message)
    }

    pub fn offline(message: impl Display) -> Self {
        Self::new(TErrorCode::OFFLINE, message)
    }

    pub fn busy(message: impl Display) -> Self {
        Self::new(TErrorCode::BUSY, message)
    }

    pub fn failed(message: impl Display) -> Self {
        Self::new(TErrorCode::FAILED, message)
    }

    /// The command has taken effect, but did not complete in time.
    pub fn in_progress(what: impl Display) -> Self {
        Self::busy(format!("{what}; it continues in the background, see the status and the broker's log"))
    }

    pub fn is_not_found(&self) -> bool {
        self.code == TErrorCode::NOT_FOUND
    }

    pub fn no_queue(name: &str) -> Self {
        Self::not_found(format!("there is no queue {name:?}"))
    }

    pub fn no_subscriber(queue: &str, name: &str) -> Self {
        Self::not_found(format!("queue {queue} has no subscriber {name:?}"))
    }
}

impl From<Refusal> for HQueueError {
    fn from(refusal: Refusal) -> Self {
        Self { code: Some(refusal.code.0), message: Some(refusal.message), reason: refusal.reason.map(|reason| reason.0) }
    }
}

/// Another broker's refusal. Its lack of a session is no reason for a client to leave this broker.
impl From<HQueueError> for Refusal {
    fn from(error: HQueueError) -> Self {
        let code = error.code.map_or(TErrorCode::FAILED, TErrorCode);
        let reason = match error.typed_reason() {
            Some(TErrorReason::NO_SESSION) => (code == TErrorCode::OFFLINE).then_some(TErrorReason::NOT_STORED),
            other => other,
        };
        Self { code, message: error.message.unwrap_or_default(), reason }
    }
}

impl From<PutError> for Refusal {
    fn from(error: PutError) -> Self {
        Self::new(error.code(), error)
    }
}

impl From<StoreError> for Refusal {
    fn from(error: StoreError) -> Self {
        let code = match error {
            StoreError::NoSuchPartition { .. } => TErrorCode::INVALID,
            StoreError::NoSpace { .. } | StoreError::QueueFull { .. } => TErrorCode::NO_SPACE,
            StoreError::Busy { .. } => TErrorCode::BUSY,
            StoreError::Closed | StoreError::NotHeld { .. } | StoreError::NoIds { .. } => TErrorCode::OFFLINE,
            StoreError::Remote { retryable: true, .. } => TErrorCode::OFFLINE,
            StoreError::Remote { .. } => TErrorCode::FAILED,
            StoreError::Poisoned { .. } | StoreError::Io { .. } | StoreError::Damaged { .. } => TErrorCode::FAILED,
        };
        Self::new(code, error.to_string())
    }
}

impl From<CoordinationError> for Refusal {
    fn from(error: CoordinationError) -> Self {
        MetadataError::from(error).into()
    }
}

impl From<MetadataError> for Refusal {
    fn from(error: MetadataError) -> Self {
        let is_away = matches!(error, MetadataError::Coordination(CoordinationError::Away(_)));
        Self { reason: is_away.then_some(TErrorReason::NO_SESSION), ..Self::new(error.code(), error) }
    }
}

impl From<Ended> for Refusal {
    fn from(ended: Ended) -> Self {
        MetadataError::from(ended).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_refusal_is_as_certain_as_the_owners() {
        let forwarded = |refusal: Refusal| Refusal::from(HQueueError::from(refusal)).reason;
        let away = Refusal::busy("").because(TErrorReason::NO_SESSION);
        assert_eq!(forwarded(Refusal::offline("")), None);
        assert_eq!(forwarded(away.clone()), None);
        for certain in [Refusal::no_session(""), Refusal::busy("").not_stored(), away.not_stored()] {
            assert_eq!(forwarded(certain), Some(TErrorReason::NOT_STORED));
        }
    }
}
