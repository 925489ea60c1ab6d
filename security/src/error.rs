//! The crate's error type.

use std::fmt::Display;
use std::path::{Path, PathBuf};

/// Why a security directory cannot be read or changed. The message never contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum SecurityError {
    #[error("{path}: {reason}")]
    File { path: PathBuf, reason: String },
    #[error("{0}")]
    Rejected(String),
    #[error("cannot create a certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    #[error(transparent)]
    Tls(#[from] hqueue_protocol::tls::TlsError),
    #[error("the system's random number generator failed")]
    Random,
}

impl SecurityError {
    pub(crate) fn file(path: &Path, reason: impl Display) -> Self {
        Self::File { path: path.to_owned(), reason: reason.to_string() }
    }
}
