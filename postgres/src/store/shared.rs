//! What all queues of a store share.

use std::sync::atomic::AtomicU64;
use std::sync::{OnceLock, Weak};

use hqueue_budget::Budget;
use hqueue_storage::store::StoreError;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::pool::Pool;
use super::reserve::Reserve;
use super::witness_file::WitnessFile;
use crate::error::{Error, ErrorKind};

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) pool: Pool,
    pub(super) reserve: Reserve,
    pub(super) witness_file: OnceLock<WitnessFile>,
    /// The broker's memory that appends hold while they wait.
    pub(super) put_budgets: OnceLock<Vec<Budget>>,
    /// Since when some queue or other has been [locked](super::lock). The locked queues keep it alive.
    pub(super) any_locked_since: Mutex<Weak<Instant>>,
    pub(super) reads: AtomicU64,
    pub(super) read_bytes: AtomicU64,
    pub(super) expired: AtomicU64,
    pub(super) dropped: AtomicU64,
}

impl Shared {
    pub(super) fn new(pool: Pool, reserves_space: bool) -> Self {
        Self {
            pool,
            reserve: Reserve::new(reserves_space),
            witness_file: OnceLock::new(),
            put_budgets: OnceLock::new(),
            any_locked_since: Mutex::default(),
            reads: 0.into(),
            read_bytes: 0.into(),
            expired: 0.into(),
            dropped: 0.into(),
        }
    }
}

/// A missing table counts as retryable, so that clients see its queue as offline.
pub(super) fn failed(what: &'static str) -> impl Fn(Error) -> StoreError {
    move |error| match error.kind() {
        ErrorKind::NoSpace => StoreError::NoSpace { path: "the PostgreSQL server".into(), free_bytes: 0 },
        kind => {
            StoreError::Remote { what, reason: error.to_string(), retryable: error.is_retryable() || kind == ErrorKind::Missing }
        }
    }
}

pub(super) fn damaged(what: &str) -> StoreError {
    StoreError::Damaged { path: "PostgreSQL".into(), reason: format!("{what} cannot be decoded") }
}

pub(super) const fn fenced(partition: i16) -> StoreError {
    StoreError::NotHeld { partition, reason: "another broker has taken it over" }
}
