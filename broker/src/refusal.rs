//! What a broker answers when it does not do what it was asked.

use std::fmt::Display;

use hqueue_coordination::{CoordinationError, Ended};
use hqueue_metadata::MetadataError;
use hqueue_protocol::generated::{HQueueError, TErrorCode};
use hqueue_storage::store::StoreError;

/// A refusal: what, why, and which limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub code: TErrorCode,
    pub message: String,
}

impl Refusal {
    pub fn new(code: TErrorCode, message: impl Display) -> Self {
        Self { code, message: message.to_string() }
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
        Self { code: Some(refusal.code.0), message: Some(refusal.message) }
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
        Self::new(error.code(), error.to_string())
    }
}

impl From<Ended> for Refusal {
    fn from(ended: Ended) -> Self {
        MetadataError::from(ended).into()
    }
}
