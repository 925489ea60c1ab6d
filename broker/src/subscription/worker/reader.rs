//! Carries out the reads that the state machine asks for, until it has a batch.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::StoreError;
use tokio::time::Instant;

use super::buffer::{Scan, ScanBuffer};
use super::expiry;
use super::state::{Turn, Update, WorkerState};
use super::subscription_worker::SubscriptionWorker;
use super::turn_reads::TurnReads;
use crate::partition::{Hole, MessageScanner};
use crate::subscription::checkpoint::Urgency;
use crate::subscription::delivery::{Action, Capacity, Effect, Event};
use crate::subscription::endpoint::Batch;
use crate::subscription::flow::TransitPermit;
use crate::subscription::report::What;

const STORE_ERROR_BACKOFF: Duration = Duration::from_secs(1);

/// A sender's access to a worker's messages.
#[derive(Debug)]
pub struct BatchReader<'a> {
    worker: &'a Arc<SubscriptionWorker>,
    capacity: Capacity,
}

impl<'a> BatchReader<'a> {
    pub const fn new(worker: &'a Arc<SubscriptionWorker>, capacity: Capacity) -> Self {
        Self { worker, capacity }
    }

    /// Requires the worker's turn.
    pub async fn next_batch(&self, endpoint: Arc<str>, memory: TransitPermit) -> Option<Batch> {
        let (context, partition) = (&self.worker.context, self.worker.partition());
        if expiry::is_check_due(&mut self.worker.state.lock()) {
            Box::pin(self.worker.drop_expired()).await;
        }
        let mut reads = None;
        loop {
            let (action, epoch) = {
                let (mut state, now) = (self.worker.state.lock(), Instant::now());
                (state.turn, state.timers.suspended_until) = (Turn::Running, None);
                state.hold.begin_if(|| !context.gate.is_leaving(partition));
                if state.is_closed || state.hold.is_active(now) || !context.gate.is_open(partition) {
                    return None;
                } else if state.redeliverable() > 0 {
                    return state.start_redelivery(self.capacity, endpoint, memory);
                }
                state.account_runs(now);
                let reads = reads.get_or_insert_with(|| TurnReads::begin(&mut state, now));
                reads.extend(&mut state, self.capacity.bytes, now);
                let can_read = !reads.has_read && state.can_read(now);
                match state.delivery.poll(self.capacity, can_read, now)? {
                    Action::Send(request) => return state.start_call(request, endpoint, memory, None),
                    action if !reads.take(&action) => return None,
                    action => (action, state.reading.epoch),
                }
            };
            let result = match action {
                Action::Read(messages) => self.read(messages, epoch).await,
                Action::Reload(ids, bytes) => Box::pin(self.reload(ids, bytes, epoch)).await,
                Action::Send(_) => return None,
            };
            if let Err(error) = result {
                // `NotHeld` is a normal part of a handover.
                if !matches!(error, StoreError::NotHeld { .. }) {
                    context.reporter.note_error(&format!("partition {partition} cannot be read: {error}"));
                }
                let mut state = self.worker.state.lock();
                (state.reading.buffer, state.reading.has_unread, state.timers.suspended_until) =
                    (None, true, Some(Instant::now() + STORE_ERROR_BACKOFF));
                return None;
            }
        }
    }

    /// Fills the buffer in the background if the worker is reading a backlog.
    pub fn prefetch(&self) {
        let (context, bytes) = (&self.worker.context, self.capacity.bytes);
        let state = self.worker.state.lock();
        let messages = self.capacity.messages.min(state.delivery.room());
        let is_useful = |buffer: &&Arc<ScanBuffer>| buffer.should_prefetch(messages, bytes) && context.cache.has_room(2 * bytes);
        let Some(buffer) = state.reading.buffer.as_ref().filter(is_useful).cloned() else { return };
        drop(state);
        let Some(memory) = context.budget.try_reserve(bytes) else { return };
        let worker = Arc::clone(self.worker);
        context.scope.spawn(async move {
            let _memory = memory;
            buffer.fill(messages, bytes).await;
            worker.update(|_| ());
        });
    }

    pub(super) async fn read(&self, messages: u32, epoch: u64) -> Result<(), StoreError> {
        let Some(buffer) = self.if_current(epoch, |state| self.begin_read(state)) else { return Ok(()) };
        let scan = buffer.next(messages, self.capacity.bytes).await?;
        self.worker.context.budget.record_read(self.capacity.bytes, scan.bytes() + buffer.bytes());
        // With `keep_unread`, a late checkpoint would make a full queue reject puts.
        let is_lazy = scan.chunk.is_filtered
            && scan.chunk.slices.is_empty()
            && scan.holes.is_empty()
            && !self.worker.context.unread.is_tracked();
        self.if_current(epoch, |state| {
            if is_lazy {
                state.urgency = Urgency::Lazy;
            }
            if !scan.at_end {
                (state.reading.has_unread, state.timers.linger_until) = (true, None);
            }
            // A dropped buffer makes the next scanner find the same holes again.
            let end = scan.holes.last().map(|(_, to)| *to);
            if end.is_none_or(|end| end > state.reading.reported_to) {
                state.reading.reported_to = end.unwrap_or(state.reading.reported_to);
                self.report(state, scan.holes, scan.missing.expired, scan.missing.damaged);
            }
            state.handle(Event::Read(scan.chunk));
        });
        Ok(())
    }

    fn begin_read(&self, state: &mut WorkerState) -> Arc<ScanBuffer> {
        // Cleared first, so that a commit during the read sets it again.
        state.reading.has_unread = false;
        let buffer = state.reading.buffer.take().unwrap_or_else(|| {
            let start = state.delivery.read_position();
            let mut scanner = self.scanner(state, start.id.successor(), MessageId::MAX);
            scanner.reset(start.id.successor(), start.number);
            Arc::new(ScanBuffer::new(scanner))
        });
        Arc::clone(state.reading.buffer.insert(buffer))
    }

    pub(super) async fn reload(&self, ids: RangeInclusive<MessageId>, bytes: usize, epoch: u64) -> Result<(), StoreError> {
        let ((from, to), bytes) = (ids.into_inner(), bytes.min(self.capacity.bytes));
        let mut scanner = self.scanner(&self.worker.state.lock(), from, to.successor());
        // A single message needs no read-ahead.
        scanner.fill_cold(1, if from == to { 1 } else { bytes }).await?;
        let Scan { mut chunk, missing, holes, at_end, .. } = Scan::run(&mut scanner, u32::MAX, bytes).await?;
        chunk.end.id = if at_end { to } else { chunk.end.id.min(to) };
        self.if_current(epoch, |state| {
            if let Some(Effect::Lost(lost)) = state.handle(Event::Reloaded { from, chunk }) {
                // Truncated messages and removed dead letters also disappear, but have not expired.
                let damaged = lost.min(missing.damaged);
                let has_expired = missing.expired > 0 || (missing.truncated == 0 && !state.reading.filter.hides_messages());
                self.report(state, holes, if has_expired { lost - damaged } else { 0 }, damaged);
            }
        });
        Ok(())
    }

    /// Skips the change if the worker was repositioned since `epoch`.
    fn if_current<T>(&self, epoch: u64, change: impl FnOnce(&mut WorkerState) -> T) -> Option<T> {
        self.worker.update(|state| (state.reading.epoch == epoch).then(|| change(state)))
    }

    fn scanner(&self, state: &WorkerState, from: MessageId, stop: MessageId) -> MessageScanner {
        MessageScanner::new(
            Arc::clone(&self.worker.context.store),
            self.worker.partition(),
            state.reading.filter.clone(),
            from,
            stop,
        )
    }

    fn report(&self, state: &mut WorkerState, holes: Vec<Hole>, expired: u64, damaged: u64) {
        holes.into_iter().for_each(|(from, to)| self.worker.context.note(self.worker.partition(), What::Missed { from, to }));
        state.count_missing(&self.worker.context, self.worker.partition(), state.checkpoint.current().id, expired, damaged);
    }
}
