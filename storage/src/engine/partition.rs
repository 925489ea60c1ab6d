//! An owned partition. Nothing here blocks or does I/O, so a backend's tests can drive it in a simulation.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{PutBatch, StoredSlice};
use hqueue_protocol::wire::WireError;
use tokio::time::Instant;

use super::pending::Progress;
use super::tail::TailCache;
use super::{Chunk, Evicted, Known, Pending, Position, Summary, Truncated};
use crate::dedup::{Receipt, Tag};
use crate::expiry::GuardedTime;
use crate::store::{Append, Block, IdRun, IdRuns, StoreError};

/// When the clock steps back by at most this, arrival times stand still until it has caught up.
const SMALL_STEP_MS: i64 = 60_000;

#[derive(Debug)]
pub struct Partition<S> {
    index: i16,
    /// The session in which it was acquired.
    pub session: u64,
    pub state: S,
    pub(super) summary: Summary,
    /// New ids are above it.
    floor: Option<MessageId>,
    /// The offset of the next chunk.
    next: Position,
    /// The sum of the failed appends, which take no running numbers.
    failed: Position,
    pending: VecDeque<Arc<Pending>>,
    /// The last id that was handed to the backend.
    pub(super) sent_to: Option<MessageId>,
    pub(super) tail: TailCache,
    pub(super) known: Arc<Known>,
    /// It is being released, and takes no more appends.
    pub(super) is_leaving: bool,
    /// Why it takes no appends, and when that was found.
    pub(super) read_only: Option<(StoreError, Instant)>,
}

/// What became of appends.
#[derive(Debug, Default)]
pub struct Settled {
    pub published: Vec<Arc<Block>>,
    pub(super) withdrawn: Vec<Receipt>,
    pub(super) answers: Vec<(Arc<Pending>, Result<(), StoreError>)>,
}

impl<S: PartitionState> Partition<S> {
    pub fn new(index: i16, session: u64, summary: Summary, floor: Option<MessageId>, state: S) -> Self {
        Self {
            index,
            session,
            state,
            floor: floor.max(summary.last).max(summary.gone.truncated.map(|truncated| truncated.to)),
            next: Position { number: summary.next_number, bytes: summary.bytes },
            failed: Position::default(),
            pending: VecDeque::new(),
            sent_to: summary.last,
            tail: TailCache::after(summary.last),
            known: Arc::default(),
            is_leaving: false,
            read_only: None,
            summary,
        }
    }

    pub const fn summary(&self) -> &Summary {
        &self.summary
    }

    /// No id above this one has been assigned.
    pub const fn floor(&self) -> Option<MessageId> {
        self.floor
    }

    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Where a pending chunk starts if all earlier pending appends succeed.
    pub const fn position(&self, chunk: &Chunk) -> Position {
        let (offset, failed) = (chunk.offset, self.failed);
        Position { number: offset.number.saturating_sub(failed.number), bytes: offset.bytes.saturating_sub(failed.bytes) }
    }

    /// Whether all earlier appends are settled, so that the positions of its chunks are final.
    pub fn is_oldest(&self, append: &Pending) -> bool {
        self.pending.front().is_some_and(|oldest| oldest.slice.first == append.slice.first)
    }

    /// The timestamp of the last id that an append of `messages` would get now.
    pub fn would_reach(&self, messages: usize, now_ms: i64) -> i64 {
        let first = MessageId::next(self.floor, now_ms);
        let further = i64::try_from(messages.saturating_sub(1)).unwrap_or(i64::MAX).saturating_add(first.sequence.into());
        first.timestamp.saturating_add(further / 32_768)
    }

    /// Assigns ids by the wall clock `now_ms`, and cuts the batch into chunks. `None` if it is empty.
    pub fn append(
        &mut self,
        mut batch: PutBatch,
        tag: Option<Tag>,
        (now_ms, now): (i64, GuardedTime),
        batching: Batching,
        deadline: Instant,
    ) -> Result<Option<(Append, Vec<Chunk>)>, WireError> {
        let topics = batch.take_topics();
        let reservation = batch.reservation.take();
        let (mut ids, floor) = (IdRuns::default(), &mut self.floor);
        let sealed = batch.seal(self.index, || {
            let id = MessageId::next(*floor, now_ms);
            *floor = Some(id);
            push_id(&mut ids, id);
            id
        });
        let Some(slice) = sealed else { return Ok(None) };
        let arrival_ms = self.arrival(slice.first, now.latest_ms);
        for message in slice.messages() {
            self.summary.largest = self.summary.largest.max(u32::try_from(message?.raw.len()).unwrap_or(u32::MAX));
        }
        let pieces = split(slice.clone(), batching)?;
        let tagged = tag.map(|tag| (tag, tag.receipt(self.index, slice.first, slice.count, now.latest_ms)));
        let (partition, progress) = (self.index, Progress::new(pieces.len()));
        let pending = Arc::new(Pending { partition, slice, topics, arrival_ms, tagged, progress, _reservation: reservation });
        let chunks = pieces.into_iter().map(|slice| {
            let offset = self.next;
            self.next = offset.after(&slice);
            Chunk { of: Arc::clone(&pending), slice, offset, deadline }
        });
        let (chunks, done) = (chunks.collect(), pending.subscribe());
        self.state.accepted(&pending, now);
        self.pending.push_back(pending);
        Ok(Some((Append { ids, done }, chunks)))
    }

    /// The arrival time of an append that starts at `first`.
    fn arrival(&mut self, first: MessageId, now_ms: i64) -> i64 {
        let back_ms = self.summary.latest_arrival_ms.saturating_sub(now_ms);
        if (1..=SMALL_STEP_MS).contains(&back_ms) {
            return self.summary.latest_arrival_ms;
        }
        if back_ms > SMALL_STEP_MS {
            self.summary.disordered_to = Some(first);
        }
        self.summary.latest_arrival_ms = now_ms;
        now_ms
    }

    /// The pending append that starts at `first`.
    pub(super) fn pending_at(&self, first: MessageId) -> Option<&Arc<Pending>> {
        self.pending.get(self.pending.binary_search_by_key(&first, |pending| pending.slice.first).ok()?)
    }

    /// Publishes or fails the oldest appends whose writes have ended.
    pub fn settle(&mut self) -> Settled {
        let mut settled = Settled::default();
        while let Some(outcome) = self.pending.front().and_then(|pending| pending.outcome())
            && let Some(pending) = self.pending.pop_front()
        {
            let position = Position { number: self.summary.next_number, bytes: self.summary.bytes };
            self.state.settled(&pending, outcome.is_ok().then_some(position));
            if outcome.is_ok() {
                settled.published.push(self.publish(&pending));
            } else {
                // Readers would count a gap in the running numbers as expiry.
                self.failed = self.failed.after(&pending.slice);
                settled.withdrawn.extend(self.withdraw(&pending));
            }
            settled.answers.push((pending, outcome));
        }
        settled
    }

    fn publish(&mut self, pending: &Pending) -> Arc<Block> {
        let slice = &pending.slice;
        let block = Arc::new(Block {
            partition: self.index,
            number: self.summary.next_number,
            arrival_ms: pending.arrival_ms,
            first: slice.first,
            last: slice.last,
            count: slice.count,
            topics: pending.topics.clone(),
            parts: vec![slice.clone()],
        });
        self.summary.last = Some(slice.last);
        self.summary.next_number = block.number + u64::from(slice.count);
        self.summary.bytes += slice.bytes.len() as u64;
        self.tail.push(Arc::clone(&block));
        block
    }

    /// Fails the later batches of a failed append's producer, and returns all receipts that no longer count.
    fn withdraw(&self, failed: &Pending) -> Vec<Receipt> {
        let Some(receipt) = failed.withdraw() else { return Vec::new() };
        let mut receipts = vec![receipt];
        for pending in &self.pending {
            if pending.receipt().is_some_and(|later| later.follows(&receipt)) {
                let reason = "the producer's previous batch failed".to_owned();
                pending.fail(StoreError::Remote { what: "writing a batch", reason, retryable: true });
                receipts.extend(pending.withdraw());
            }
        }
        receipts
    }

    pub(super) fn into_pending(self) -> VecDeque<Arc<Pending>> {
        self.pending
    }

    pub(super) fn raise_ids(&mut self, floor: MessageId) {
        self.floor = self.floor.max(Some(floor));
    }

    /// Hides everything up to `to`, which must precede the pending appends.
    pub(super) fn truncate(&mut self, to: MessageId) {
        self.summary.gone.truncated = Some(Truncated { to, number: self.summary.next_number });
        self.summary.gone.expired.retain(|step| step.to > to);
        self.summary.disordered_to.take_if(|disordered_to| *disordered_to <= to);
        self.tail = TailCache::after(Some(to));
        self.state.truncated();
    }

    /// Hides published messages for good. The backend has to save that.
    pub fn evict(&mut self, evicted: Evicted) {
        if self.summary.gone.floor() < Some(evicted.to) {
            self.summary.gone.evicted = Some(evicted);
            self.summary.disordered_to.take_if(|disordered_to| *disordered_to <= evicted.to);
        }
    }

    pub(super) fn pending_receipts(&self) -> impl Iterator<Item = Receipt> {
        self.pending.iter().filter(|pending| !pending.has_failed()).filter_map(|pending| pending.receipt())
    }
}

fn push_id(runs: &mut IdRuns, id: MessageId) {
    match runs.0.last_mut() {
        Some(run) if run.first.timestamp == id.timestamp && run.count < u16::MAX => run.count += 1,
        _ => runs.0.push(IdRun { first: id, count: 1 }),
    }
}

fn split(slice: StoredSlice, batching: Batching) -> Result<Vec<StoredSlice>, WireError> {
    if !batching.splits_appends {
        return Ok(vec![slice]);
    }
    let (mut pieces, mut rest) = (Vec::new(), Some(slice));
    while let Some(slice) = rest {
        let (front, back) = slice.split_front(batching.messages_per_call, batching.bytes_per_call)?;
        pieces.push(front);
        rest = back;
    }
    Ok(pieces)
}

/// Lets a backend follow a partition's appends. The methods run under the partition's lock, and must not block.
pub trait PartitionState: Debug + Send + 'static {
    /// An append has its ids, and none of it is written yet.
    fn accepted(&mut self, _append: &Pending, _now: GuardedTime) {}

    /// The oldest pending append was published at a position, or has failed.
    fn settled(&mut self, _append: &Pending, _stored_at: Option<Position>) {}

    /// Everything but the pending appends was truncated.
    fn truncated(&mut self) {}
}

/// How appends are grouped into calls of [`Backend::write`](super::Backend::write).
#[derive(Clone, Copy, Debug)]
pub struct Batching {
    /// Consecutive partitions that share calls.
    pub partitions_per_lane: i16,
    /// Concurrent calls for them. With 1, everything before a call has been settled.
    pub calls_per_lane: usize,
    pub messages_per_call: u32,
    pub bytes_per_call: usize,
    /// Whether an append above these limits is split. Otherwise each chunk is a whole append.
    pub splits_appends: bool,
}
