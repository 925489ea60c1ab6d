//! The requests that a schedule takes, and their results.

use hqueue_protocol::stored::PutBatch;

use super::handle::Handle;
use super::idempotency::PutKey;
use crate::expiry::GuardedTime;

/// The largest delayed put in stored form. It has to fit into one journal block and one HBase cell.
pub const MAX_PUT_BYTES: usize = 6 << 20;

/// A put to be scheduled.
#[derive(Debug)]
pub struct NewPut {
    pub(super) due_ms: i64,
    pub(super) batch: PutBatch,
    pub(super) key: Option<PutKey>,
    /// The period of the clock from which the due time was computed, unless the producer named the time.
    pub(super) period: Option<i64>,
}

impl NewPut {
    /// A time in the past means now.
    #[must_use]
    pub const fn new(due_ms: i64, batch: PutBatch, key: Option<PutKey>) -> Self {
        Self { due_ms, batch, key, period: None }
    }

    /// A put that is due after a delay. It waits for that long even if the clock jumps.
    #[must_use]
    pub const fn after(delay_ms: i64, now: &GuardedTime, batch: PutBatch, key: Option<PutKey>) -> Self {
        Self { due_ms: now.latest_ms.saturating_add(delay_ms), batch, key, period: Some(now.period) }
    }

    #[must_use]
    pub const fn due_ms(&self) -> i64 {
        self.due_ms
    }

    #[must_use]
    pub fn byte_len(&self) -> usize {
        self.batch.byte_len()
    }
}

/// A durable put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scheduled {
    pub handle: Handle,
    /// The handle is that of an earlier put with the same idempotency key.
    pub duplicate: bool,
}

/// Why one put of a group was not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    #[error("a delayed put needs at least one message, and all must be well-formed")]
    Invalid,
    #[error("a delayed put of {0} bytes is too large, the limit is {MAX_PUT_BYTES} bytes")]
    TooLarge(usize),
    #[error("the idempotency key was already used for a put with different content")]
    KeyReused,
    #[error("no room for a delayed put of {0} bytes")]
    Full(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cancellation {
    /// None of this many messages will enter the partition.
    Cancelled(u32),
    /// It is unknown, cancelled, or released at least in part.
    NotPending,
}
