//! Id reservations, which keep brokers that share a store from assigning an id twice.
//!
//! A write that timed out may be applied at any later time, even after its broker has lost the partition. If the next owner could use
//! the same id, the late write would replace an acknowledged message. A broker therefore assigns only ids whose timestamp is below its
//! **mark**, which it keeps in the coordinator:
//!
//! * Each broker has one mark, which only rises and outlives the broker.
//! * A mark is valid only in the session that reserved it, and only for partitions that were acquired in that session.
//! * A new owner starts at the highest mark of all brokers, dead ones included. It reads the marks after claiming the partition, when
//!   the former owner can reserve no more.
//!
//! Marks are ahead of the clock, so a store may start lower if it knows the highest id of all former owners. For that, each owner
//! announces itself in the store before its first write, and then **confirms** that its session still lives.

use std::fmt::Debug;

use futures_util::future::BoxFuture;

/// How far ids are reserved in a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Differs for every session.
    pub session: u64,
    /// The timestamps of its ids must be less than this.
    pub below_ms: i64,
}

/// No mark could be read or reserved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ids cannot be reserved: {reason}")]
pub struct MarkError {
    pub reason: String,
}

/// The marks of all brokers, as one of them sees them.
pub trait Marks: Debug + Send + Sync + 'static {
    /// The current session with its mark, which is 0 before the first reservation. `None` once the session may have ended.
    fn current(&self) -> Option<Mark>;

    /// Durably raises this broker's mark to at least `below_ms`, and returns it with the session in which it is valid.
    fn reserve(&self, below_ms: i64) -> BoxFuture<'_, Result<Mark, MarkError>>;

    /// The highest mark that any broker has reserved before this was called, including dead brokers, and the highest of those marks
    /// whose record does not say that its broker confirms. Each is 0 if there is none.
    fn highest_and_unconfirmed(&self) -> BoxFuture<'_, Result<(i64, i64), MarkError>>;
}

/// Allows every id, for a store that fences its writes or that has only one writer.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoMarks;

impl Marks for NoMarks {
    fn current(&self) -> Option<Mark> {
        Some(Mark { session: 0, below_ms: i64::MAX })
    }

    fn reserve(&self, _: i64) -> BoxFuture<'_, Result<Mark, MarkError>> {
        Box::pin(std::future::ready(Ok(Mark { session: 0, below_ms: i64::MAX })))
    }

    fn highest_and_unconfirmed(&self) -> BoxFuture<'_, Result<(i64, i64), MarkError>> {
        Box::pin(std::future::ready(Ok((0, 0))))
    }
}
