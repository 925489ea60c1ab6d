//! The partitions of a queue that this broker owns.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::context::Context;
use super::size_limit::LimitInputs;
use super::{Partition, PartitionState, Pending, Summary, View};
use crate::dedup::{Receipt, ReceiptTable};
use crate::expiry::GuardedTime;
use crate::holds::Cutoff;
use crate::live_spec::LiveSpec;
use crate::per_partition::PerPartition;
use crate::store::{QueueSpec, StoreError};

/// A partition's lock is taken before that of its lane or of the receipts. None is held across an await.
#[derive(Debug)]
pub struct Partitions<S> {
    pub spec: LiveSpec,
    pub(super) context: Arc<Context>,
    slots: PerPartition<Mutex<Option<Box<Partition<S>>>>>,
    /// Includes those of pending appends.
    pub(super) receipts: Arc<Mutex<ReceiptTable>>,
    pub(super) is_closed: AtomicBool,
    pub limit: LimitInputs,
    /// This queue's part of the engine's waiting bytes.
    waiting_bytes: AtomicUsize,
}

impl<S: PartitionState> Partitions<S> {
    pub(super) fn new(spec: QueueSpec, context: Arc<Context>) -> Self {
        let slots = (0..spec.partitions).map(|_| Mutex::default()).collect();
        Self {
            spec: LiveSpec::new(spec),
            receipts: context.receipts.add(),
            context,
            slots,
            is_closed: AtomicBool::new(false),
            limit: LimitInputs::default(),
            waiting_bytes: AtomicUsize::new(0),
        }
    }

    /// Runs `work` under the partition's lock, or fails if the partition is not owned.
    pub fn with<R>(&self, partition: i16, work: impl FnOnce(&mut Partition<S>) -> R) -> Result<R, StoreError> {
        let mut slot = self.slots.get(partition).ok_or_else(|| self.no_such(partition))?.lock();
        Ok(work(slot.as_mut().ok_or(StoreError::NotHeld { partition, reason: "it was not acquired" })?))
    }

    /// Whether a session still lives. If it does, no other broker has acquired a partition that was acquired in it and not released.
    pub fn is_current(&self, session: u64) -> bool {
        self.session() == Some(session)
    }

    /// The broker's session, if it certainly lives.
    pub fn session(&self) -> Option<u64> {
        self.context.reservations.session()
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    pub fn now(&self) -> GuardedTime {
        self.context.now()
    }

    /// Messages that arrived before this time are past the TTL.
    pub fn cut_ms(&self) -> i64 {
        self.spec.cutoff_ms(&self.now())
    }

    /// Rejects a partition that does not exist, and everything once the queue is closed.
    pub(super) fn check(&self, partition: i16) -> Result<(), StoreError> {
        if self.is_closed() {
            return Err(StoreError::Closed);
        }
        if (0..self.spec.partitions()).contains(&partition) { Ok(()) } else { Err(self.no_such(partition)) }
    }

    /// Like `with`, for a reader, who also gets the expiry cutoff. What it sees expired stays gone if the clock steps back.
    pub(super) fn reading<R>(&self, partition: i16, read: impl FnOnce(&Partition<S>, Cutoff) -> R) -> Result<R, StoreError> {
        self.check(partition)?;
        let now = self.now();
        let cutoff = self.spec.cutoff(partition, &now);
        let may_delete = cutoff.before_ms > 0 && cutoff.held_from > MessageId::MIN && self.spec.may_delete(now);
        self.with(partition, |held| {
            if let Some(last) = held.summary.last.filter(|_| may_delete) {
                held.summary.gone.note_expired(last.min(cutoff.held_from.predecessor()), cutoff.before_ms);
            }
            read(held, cutoff)
        })
    }

    pub(super) fn view(&self, partition: i16) -> Result<View, StoreError> {
        self.reading(partition, |held, cutoff| View {
            partition,
            summary: held.summary.clone(),
            cutoff,
            known: Arc::clone(&held.known),
        })
    }

    pub(super) fn grow(&self, count: i16) {
        self.slots.grow(count, Mutex::default);
    }

    /// Starts to serve a partition, in place of any earlier state.
    pub(super) fn insert(&self, partition: i16, session: u64, acquired: Acquired<S>) {
        let Some(slot) = self.slots.get(partition) else { return };
        let mut slot = slot.lock();
        self.abandon(slot.replace(Box::new(self.start(partition, session, acquired))));
    }

    /// Installs the receipts and returns the new state. Call it under the partition's lock.
    pub(super) fn start(&self, partition: i16, session: u64, acquired: Acquired<S>) -> Partition<S> {
        let Acquired { summary, receipts, floor, read_only, state } = acquired;
        self.receipts.lock().reset(partition, receipts);
        let mut held = Partition::new(partition, session, summary, floor, state);
        held.read_only = read_only.map(|error| (error, Instant::now()));
        held
    }

    /// Refuses further appends. True if the partition is owned in the current session, so that its state may be saved.
    pub(super) fn stop_appends(&self, partition: i16) -> bool {
        let session = self.with(partition, |held| {
            held.is_leaving = true;
            held.session
        });
        session.is_ok_and(|session| self.is_current(session))
    }

    /// Forgets a partition and fails its pending appends.
    pub(super) fn remove(&self, partition: i16) {
        let Some(slot) = self.slots.get(partition) else { return };
        let mut slot = slot.lock();
        self.receipts.lock().reset(partition, []);
        self.abandon(slot.take());
    }

    /// The size of the appends that are not answered yet.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes.load(Ordering::Relaxed)
    }

    /// Whether the appends of all queues take more than half of the limit for waiting bytes.
    pub fn is_store_crowded(&self) -> bool {
        self.context.waiting_bytes.load(Ordering::Relaxed) > self.context.options.waiting_bytes / 2
    }

    /// Counts an append against the limit for waiting bytes, until it is answered.
    pub(super) fn add_waiting(&self, pending: &Pending) {
        self.waiting_bytes.fetch_add(pending.slice.bytes.len(), Ordering::Relaxed);
        self.context.waiting_bytes.fetch_add(pending.slice.bytes.len(), Ordering::Relaxed);
    }

    /// A queue may use half of what the others leave, so that one whose writes hang cannot block them.
    pub(super) fn check_waiting(&self) -> Result<(), StoreError> {
        let own = self.waiting_bytes.load(Ordering::Relaxed);
        let others = self.context.waiting_bytes.load(Ordering::Relaxed).saturating_sub(own);
        match self.context.options.waiting_bytes.checked_sub(others).map(|left| left / 2) {
            Some(limit) if own <= limit => Ok(()),
            limit => Err(StoreError::Busy { waiting_bytes: own as u64, limit_bytes: limit.unwrap_or(0) as u64 }),
        }
    }

    pub(super) fn answer(&self, pending: &Pending, outcome: &Result<(), StoreError>) {
        self.waiting_bytes.fetch_sub(pending.slice.bytes.len(), Ordering::Relaxed);
        self.context.waiting_bytes.fetch_sub(pending.slice.bytes.len(), Ordering::Relaxed);
        pending.answer(outcome);
    }

    fn abandon(&self, held: Option<Box<Partition<S>>>) {
        for pending in held.into_iter().flat_map(|held| held.into_pending()) {
            let error = StoreError::NotHeld { partition: pending.partition, reason: "it was released during the write" };
            pending.fail(error.clone());
            self.answer(&pending, &Err(error));
        }
    }

    fn no_such(&self, partition: i16) -> StoreError {
        StoreError::NoSuchPartition { partition, partitions: self.spec.partitions() }
    }
}

/// What a new owner found in a partition.
#[derive(Debug)]
pub struct Acquired<S> {
    pub summary: Summary,
    /// The unexpired receipts, in id order.
    pub receipts: Vec<Receipt>,
    /// New ids are above this one, so it must cover whatever former owners may still write.
    /// [`Claim::reserved`](super::Claim::reserved) always does.
    pub floor: Option<MessageId>,
    /// Why recovery could not finish, such as a full database. Reads work. Appends fail with this error, and retry the takeover.
    pub read_only: Option<StoreError>,
    pub state: S,
}
