//! The errors of [`migrate`](super::migrate).

use std::io;
use std::path::PathBuf;

use hqueue_coordination::CoordinationError;
use hqueue_metadata::MetadataError;
use hqueue_storage::journal::JournalError;
use hqueue_storage::store::StoreError;

/// Why a copy was not finished.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    #[error(
        "it belongs to a member of a cluster, and only a standalone broker can be migrated: use `hqueue scan` and `hqueue import`"
    )]
    Clustered,
    #[error("its messages are in HBase, and only the local log can be migrated: use `hqueue scan` and `hqueue import`")]
    OnHBase,
    #[error("its metadata ({0}) is missing: restore that file")]
    NoMetadata(PathBuf),
    #[error("queue {name}: {error}")]
    Queue { name: String, error: Box<Self> },
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error(transparent)]
    Coordination(#[from] CoordinationError),
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    #[error(transparent)]
    Store(StoreError),
    #[error("{0}. The source is only read here: start its broker, do what `hqueue status` says, and migrate again")]
    Damaged(StoreError),
    #[error(transparent)]
    Database(#[from] hqueue_postgres::Error),
}

impl From<StoreError> for MigrationError {
    fn from(error: StoreError) -> Self {
        if matches!(error, StoreError::Damaged { .. }) { Self::Damaged(error) } else { Self::Store(error) }
    }
}
