//! Errors of metadata operations.

use hqueue_coordination::{CoordinationError, Ended, QuotaExceeded};
use hqueue_protocol::generated::TErrorCode;

use crate::paths;

/// The newest layout version that this release supports. A tree without a version node has version 1.
pub const FORMAT_VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    #[error(transparent)]
    Coordination(#[from] CoordinationError),
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    #[error("node {path} cannot be read: {reason}")]
    Unreadable { path: String, reason: String },
    #[error("node {0} is being changed concurrently: try again")]
    Contended(String),
    #[error(
        "the metadata has format version {0} (node {path}), but this release supports up to version {FORMAT_VERSION}: upgrade HQueue",
        path = paths::FORMAT
    )]
    NewerFormat(u32),
}

impl MetadataError {
    /// The code to report to a client.
    pub const fn code(&self) -> TErrorCode {
        match self {
            Self::Coordination(CoordinationError::NodeExists(_)) => TErrorCode::EXISTS,
            Self::Coordination(CoordinationError::NoNode(_)) => TErrorCode::NOT_FOUND,
            Self::Coordination(CoordinationError::TooLarge { .. }) | Self::Quota(_) => TErrorCode::TOO_LARGE,
            Self::Coordination(CoordinationError::Away(_)) | Self::Contended(_) => TErrorCode::BUSY,
            Self::Coordination(CoordinationError::NoSpace(_)) => TErrorCode::NO_SPACE,
            _ => TErrorCode::FAILED,
        }
    }
}

impl From<Ended> for MetadataError {
    fn from(_: Ended) -> Self {
        CoordinationError::Closed.into()
    }
}

impl From<MetadataError> for CoordinationError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::Coordination(error) => error,
            other => Self::Failed(other.to_string()),
        }
    }
}
