//! The requests that a schedule takes, and their results.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use hqueue_protocol::stored::PutBatch;

use super::entry::{Label, Timing};
use super::expression::LongStep;
use super::handle::Handle;
use super::idempotency::PutKey;
use super::name::PutName;
use super::name_rule::NameConflict;
use super::recurrence::{BadRecurrence, Recurrence, Start};
use crate::expiry::GuardedTime;

/// The largest delayed put in stored form. It has to fit into one journal block and one HBase cell.
pub const MAX_PUT_BYTES: usize = 6 << 20;

/// What the headers of a named put add to a message at most, apart from the name.
pub(super) const NAMED_HEADER_BYTES: usize = 128;

/// Links puts of one partition, so that none is stored after an earlier one has failed. They may be written in different groups.
#[derive(Clone, Debug, Default)]
pub struct PutChain(Arc<AtomicBool>);

impl PutChain {
    /// Rejects the remaining puts with [`Rejection::EarlierFailed`].
    pub fn fail(&self) {
        self.0.store(true, Relaxed);
    }

    pub(super) fn has_failed(&self) -> bool {
        self.0.load(Relaxed)
    }
}

/// A put to be scheduled.
#[derive(Debug)]
pub struct NewPut {
    pub(super) due_ms: i64,
    pub(super) batch: PutBatch,
    pub(super) key: Option<PutKey>,
    /// The period of the clock from which the due time was computed, unless the producer named the time.
    pub(super) period: Option<i64>,
    /// For a schedule, the time from which its first occurrence was computed.
    pub(super) declared_ms: i64,
    pub(super) label: Option<Box<Label>>,
    pub(super) keeps_pending: bool,
    pub(super) needs_pending: bool,
    pub(super) is_in_job_queue: bool,
    pub(super) chain: Option<PutChain>,
}

impl NewPut {
    /// A time in the past means now.
    #[must_use]
    pub const fn new(due_ms: i64, batch: PutBatch, key: Option<PutKey>) -> Self {
        Self {
            due_ms,
            batch,
            key,
            period: None,
            declared_ms: 0,
            label: None,
            keeps_pending: false,
            needs_pending: false,
            is_in_job_queue: false,
            chain: None,
        }
    }

    /// A put that is due after a delay. It waits for that long even if the clock jumps.
    #[must_use]
    pub const fn after(delay_ms: i64, now: &GuardedTime, batch: PutBatch, key: Option<PutKey>) -> Self {
        let mut put = Self::new(now.latest_ms.saturating_add(delay_ms), batch, key);
        put.period = Some(now.period);
        put
    }

    /// A schedule, which renews itself whenever it is released. `batch` must have one message.
    pub fn recurring(
        name: PutName,
        recurrence: Recurrence,
        start: Start,
        now: &GuardedTime,
        batch: PutBatch,
    ) -> Result<Self, BadRecurrence> {
        let due_ms = recurrence.first(start, now.latest_ms)?;
        let label = Label { name, timing: Some(Timing { recurrence, start }) };
        Ok(Self { declared_ms: now.latest_ms, label: Some(Box::new(label)), ..Self::new(due_ms, batch, None) })
    }

    /// Gives the put a name. It then replaces the pending put of that name.
    #[must_use]
    pub fn named(self, name: PutName) -> Self {
        Self { label: Some(Box::new(Label { name, timing: None })), ..self }
    }

    /// Whether a pending put of the same name stays, and is returned as a duplicate.
    #[must_use]
    pub fn keep_pending(self, keeps_pending: bool) -> Self {
        Self { keeps_pending, ..self }
    }

    /// Whether the put is rejected with [`Rejection::NotPending`] unless its name is pending.
    #[must_use]
    pub fn need_pending(self, needs_pending: bool) -> Self {
        Self { needs_pending, ..self }
    }

    /// Whether the rules for [the names of jobs](super::NameRequest) apply to every put of the queue.
    #[must_use]
    pub fn in_job_queue(self, is_in_job_queue: bool) -> Self {
        Self { is_in_job_queue, ..self }
    }

    /// Makes the put the next one of a chain.
    #[must_use]
    pub fn in_chain(self, chain: Option<PutChain>) -> Self {
        Self { chain, ..self }
    }

    #[must_use]
    pub const fn chain(&self) -> Option<&PutChain> {
        self.chain.as_ref()
    }

    #[must_use]
    pub const fn due_ms(&self) -> i64 {
        self.due_ms
    }

    #[must_use]
    pub fn recurrence(&self) -> Option<&Recurrence> {
        Some(&self.label.as_ref()?.timing.as_ref()?.recurrence)
    }

    /// The size that counts against [`GROUP_BYTES`](super::GROUP_BYTES). A name is stored in each message, and in up to three entries.
    #[must_use]
    pub fn byte_len(&self) -> usize {
        let named = |label: &Label| self.batch.count() * (NAMED_HEADER_BYTES + label.name.name().len()) + 3 * label.byte_len();
        // No more than that is ever built, because the put is then rejected.
        self.batch.byte_len() + self.label.as_deref().map_or(0, named).min(MAX_PUT_BYTES)
    }
}

/// A durable put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scheduled {
    pub handle: Handle,
    /// The handle is that of an earlier put with the same idempotency key, or of the pending put that was kept.
    pub duplicate: bool,
    /// The number of messages in the pending put that this one has replaced, or 0.
    pub replaced: u32,
}

/// Why one put of a group was not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("a delayed put needs at least one message, and all must be well-formed")]
    Invalid,
    #[error("a delayed put of {0} bytes is too large, the limit is {MAX_PUT_BYTES} bytes")]
    TooLarge(usize),
    #[error("the idempotency key was already used for a put with different content")]
    KeyReused,
    #[error("no room for a delayed put of {0} bytes")]
    Full(u64),
    #[error("a schedule has exactly one message")]
    NotOneMessage,
    #[error(transparent)]
    LongStep(LongStep),
    #[error("no put with this name is pending")]
    NotPending,
    #[error("not stored: {0}")]
    NameInUse(#[from] NameConflict),
    #[error("not stored, because an earlier request for its partition failed")]
    EarlierFailed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cancellation {
    /// None of this many messages will enter the partition.
    Cancelled(u32),
    /// It is unknown, cancelled, or released at least in part.
    NotPending,
}
