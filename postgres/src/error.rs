//! Why a call to the database failed.

use std::error::Error as _;

use hqueue_protocol::text::{MAX_ERROR_BYTES, sanitized};
use tokio_postgres::error::{DbError, Severity, SqlState};

pub(crate) const READ_ONLY: &str = "the database does not allow writes: it is a standby, or default_transaction_read_only is on, \
                                    which some providers set when the disk is nearly full";

/// A failure of PostgreSQL or of the way to it. The text never contains a password.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    code: Option<SqlState>,
    message: String,
}

/// What an [`Error`] means for the caller. Only after `Unknown` can the statement have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// There is no writable server, or it could not run the statement now. A retry may succeed.
    Unavailable,
    /// The connection broke, the deadline passed, or the standby did not confirm the commit. It may commit even later.
    Unknown,
    /// The server's disk is full.
    NoSpace,
    /// The schema or a table does not exist.
    Missing,
    /// The URL, the credentials or the schema cannot work as they are.
    Configuration,
    /// The URL leads to a pooler that shares server connections between clients.
    TransactionPooler,
    /// The server rejected the statement for another reason.
    Rejected,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl AsRef<str>) -> Self {
        Self { kind, code: None, message: sanitized(message.as_ref(), MAX_ERROR_BYTES) }
    }

    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Whether the same call may succeed later without a change of the configuration.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self.kind, ErrorKind::Unavailable | ErrorKind::Unknown | ErrorKind::NoSpace)
    }

    pub(crate) const fn code(&self) -> Option<&SqlState> {
        self.code.as_ref()
    }

    pub(crate) fn with_kind(self, kind: ErrorKind) -> Self {
        Self { kind, ..self }
    }

    pub(crate) fn context(self, context: impl std::fmt::Display) -> Self {
        Self { message: format!("{context}: {}", self.message), ..self }
    }

    /// Classifies the failure of a statement.
    pub(crate) fn of_statement(error: &tokio_postgres::Error) -> Self {
        if let Some(db) = error.as_db_error() {
            let message = if *db.code() == SqlState::READ_ONLY_SQL_TRANSACTION { READ_ONLY } else { db.message() };
            return Self { code: Some(db.code().clone()), ..Self::new(kind_of(db), message) };
        }
        let (mut message, mut source) = (error.to_string(), error.source());
        while let Some(cause) = source {
            message = format!("{message}: {cause}");
            source = cause.source();
        }
        Self::new(ErrorKind::Unknown, message)
    }
}

fn kind_of(error: &DbError) -> ErrorKind {
    let code = error.code();
    let class = code.code().get(..2).unwrap_or_default();
    // A backend can be terminated after its commit, and a proxy cannot know whether it was.
    if error.parsed_severity() != Some(Severity::Error) || class == "08" {
        ErrorKind::Unknown
    } else if *code == SqlState::DISK_FULL {
        ErrorKind::NoSpace
    } else if [SqlState::UNDEFINED_TABLE, SqlState::INVALID_SCHEMA_NAME].contains(code) {
        ErrorKind::Missing
    } else if ["40", "53", "55", "57"].contains(&class) || *code == SqlState::READ_ONLY_SQL_TRANSACTION {
        // Deadlocks, exhausted resources, lock timeouts and cancellations.
        ErrorKind::Unavailable
    } else {
        ErrorKind::Rejected
    }
}
