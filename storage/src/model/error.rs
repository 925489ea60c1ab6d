//! The error type shared by all stores.

use std::path::PathBuf;

/// Why a store operation failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StoreError {
    #[error("partition {partition} does not exist: the queue has {partitions} (0 to {})", partitions - 1)]
    NoSuchPartition { partition: i16, partitions: i16 },
    #[error("no space on the disk of {path}: {free_bytes} bytes free")]
    NoSpace { path: PathBuf, free_bytes: u64 },
    #[error("{}", full_text(queue, *put_bytes, *used_bytes, *limit_bytes, *keeps_unread))]
    QueueFull {
        queue: String,
        put_bytes: u64,
        used_bytes: u64,
        limit_bytes: u64,
        /// There would be room without what is still needed.
        keeps_unread: bool,
    },
    /// A write or a sync failed earlier: what the disk holds is not certain any more.
    #[error("the log of queue {queue} refuses writes until it is reopened, since an earlier write failed: {reason}")]
    Poisoned { queue: String, reason: String },
    #[error("{waiting_bytes} bytes are already waiting to be written, the limit is {limit_bytes}")]
    Busy { waiting_bytes: u64, limit_bytes: u64 },
    #[error("the store is closed")]
    Closed,
    #[error("{what} {path}: {reason}")]
    Io { what: &'static str, path: PathBuf, reason: String },
    #[error("{path}: {reason}")]
    Damaged { path: PathBuf, reason: String },
    /// A store on other machines did not answer, or refused.
    #[error("{what}: {reason}")]
    Remote { what: &'static str, reason: String, retryable: bool },
    /// Another broker owns it, or nobody does yet: it was not acquired, or the session in which it was has ended.
    #[error("partition {partition} is not owned by this broker: {reason}")]
    NotHeld { partition: i16, reason: &'static str },
    /// Ids up to there must be reserved first: [`QueueStore::ready`](crate::store::QueueStore::ready) does it.
    #[error("no ids are reserved for partition {partition} yet")]
    NoIds { partition: i16 },
}

impl StoreError {
    /// Whether a retry may succeed without operator action.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::NoSpace { .. }
                | Self::Busy { .. }
                | Self::QueueFull { .. }
                | Self::NotHeld { .. }
                | Self::NoIds { .. }
                | Self::Remote { retryable: true, .. }
        )
    }
}

fn full_text(queue: &str, put_bytes: u64, used_bytes: u64, limit_bytes: u64, keeps_unread: bool) -> String {
    let until = match (put_bytes > limit_bytes, keeps_unread) {
        (true, _) => "it never fits",
        (false, true) => "unconsumed messages are kept",
        (false, false) => "there is room again once messages expire or are truncated",
    };
    format!(
        "queue {queue} is full: a put of {put_bytes} bytes with {used_bytes} bytes already stored, the limit is {limit_bytes}; {until}"
    )
}
