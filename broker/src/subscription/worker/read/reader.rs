//! Carries out the reads that the state machine asks for.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hqueue_delivery::{Action, Capacity, Chunk, Event};
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::StoreError;
use tokio::time::Instant;

use super::buffer::{Scan, ScanBuffer};
use crate::partition::MessageScanner;
use crate::subscription::checkpoint::Urgency;
use crate::subscription::flow::TransitPermit;
use crate::subscription::worker::expiry::{log_start, truncation};
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

const STORE_ERROR_BACKOFF: Duration = Duration::from_secs(1);
/// The size of a read that no sender has asked for. Its messages are sorted into lanes under the worker's lock, so it is small.
pub const OWN_READ_BYTES: usize = 256 << 10;

/// Access to a worker's messages.
#[derive(Debug)]
pub struct BatchReader<'a> {
    worker: &'a Arc<SubscriptionWorker>,
    capacity: Capacity,
}

impl<'a> BatchReader<'a> {
    pub const fn new(worker: &'a Arc<SubscriptionWorker>, capacity: Capacity) -> Self {
        Self { worker, capacity }
    }

    pub const fn without_sender(worker: &'a Arc<SubscriptionWorker>) -> Self {
        Self::new(worker, Capacity { bytes: OWN_READ_BYTES, ..Capacity::SMALLEST })
    }

    /// Waits for the memory of one read.
    pub async fn reserve(&self) -> TransitPermit {
        self.worker.context.budget.reserve(self.capacity.bytes).await
    }

    /// Carries out a read that comes before a call. Returns false if it has failed.
    pub async fn fetch(&self, action: Action, epoch: u64) -> bool {
        let result = match action {
            Action::Read(messages) => self.read(messages, epoch).await,
            Action::Reload(ids, bytes) => Box::pin(self.reload(ids, bytes, epoch)).await,
            Action::Search(from) => Box::pin(self.search(from, epoch)).await,
            _ => return false,
        };
        result.inspect_err(|error| self.on_error(error)).is_ok()
    }

    pub fn on_error(&self, error: &StoreError) {
        // `NotHeld` is a normal part of a handover.
        if !matches!(error, StoreError::NotHeld { .. }) {
            self.worker.context.reporter.note_error(&format!("partition {} cannot be read: {error}", self.worker.partition()));
        }
        let mut state = self.worker.lock();
        state.reading.restart();
        state.reading.suspended_until = Some(Instant::now() + STORE_ERROR_BACKOFF);
    }

    /// Fills the buffer in the background if the worker is reading a backlog.
    pub fn prefetch(&self) {
        let context = &self.worker.context;
        let bytes = self.capacity.bytes;
        let state = self.worker.lock();
        if !state.reading.is_behind || !state.delivery.report().phase.reads() {
            return;
        }
        let messages = self.capacity.messages.min(state.delivery.details().room_left());
        let is_useful = |buffer: &&Arc<ScanBuffer>| buffer.should_prefetch(messages, bytes) && context.cache.has_room(2 * bytes);
        let Some(buffer) = state.reading.buffer.as_ref().filter(is_useful).cloned() else { return };
        drop(state);
        if self.worker.guide().is_surveyed() {
            return;
        }
        let Some(memory) = context.budget.try_reserve(bytes) else { return };
        let worker = Arc::clone(self.worker);
        context.scope.spawn(async move {
            let _memory = memory;
            buffer.fill(messages, bytes).await;
            worker.update(|_| ());
        });
    }

    pub async fn read(&self, messages: u32, epoch: u64) -> Result<(), StoreError> {
        let Some(buffer) = self.begin_read(epoch) else { return Ok(()) };
        let scan = buffer.next(messages, self.capacity.bytes).await?;
        self.worker.context.budget.record_read(self.capacity.bytes, scan.bytes() + buffer.bytes());
        // With `keep_unread`, a late checkpoint would make a full queue reject puts.
        let is_lazy = scan.chunk.is_filtered
            && scan.chunk.slices.is_empty()
            && scan.chunk.missing.holes.is_empty()
            && !self.worker.context.unread.limits_puts();
        self.if_current(epoch, |state| {
            if is_lazy {
                state.progress.set_urgency(Urgency::Lazy);
            }
            state.reading.is_reading = false;
            state.reading.is_behind = !scan.chunk.at_end;
            if state.reading.is_behind {
                state.reading.has_unread = true;
                state.reading.linger_until = None;
            }
            state.handle(Event::Read(scan.chunk));
        });
        Ok(())
    }

    /// Returns `None` if the worker was repositioned, or another read is in progress. This only takes work, so nothing is scheduled.
    fn begin_read(&self, epoch: u64) -> Option<Arc<ScanBuffer>> {
        let state = &mut *self.worker.lock();
        if state.reading.epoch != epoch || std::mem::replace(&mut state.reading.is_reading, true) {
            return None;
        }
        // Cleared first, so that a commit during the read sets it again.
        state.reading.has_unread = false;
        let buffer = state.reading.buffer.take().unwrap_or_else(|| {
            let start = state.delivery.report().read_position;
            let mut scanner = self.scanner(state, start.id.successor(), MessageId::MAX);
            scanner.reset(start.id.successor(), start.number);
            Arc::new(ScanBuffer::new(scanner))
        });
        Some(Arc::clone(state.reading.buffer.insert(buffer)))
    }

    async fn reload(&self, ids: RangeInclusive<MessageId>, bytes: usize, epoch: u64) -> Result<(), StoreError> {
        let from = *ids.start();
        let chunk = self.read_again(ids, bytes).await?;
        self.if_current(epoch, |state| state.handle(Event::Reloaded { from, chunk }));
        Ok(())
    }

    async fn search(&self, from: MessageId, epoch: u64) -> Result<(), StoreError> {
        let chunk = self.read_again(from..=MessageId::MAX.predecessor(), self.capacity.bytes).await?;
        self.if_current(epoch, |state| state.handle(Event::Searched(chunk)));
        Ok(())
    }

    /// Reads the messages of one step of regrouping.
    pub(super) async fn regroup(&self, ids: RangeInclusive<MessageId>, epoch: u64) -> Result<(), StoreError> {
        // Whatever the read lacks is taken to be unwanted, so expired messages have to be counted first.
        log_start::follow(self.worker, false).await;
        let from = *ids.start();
        let chunk = self.read_again(ids, self.capacity.bytes).await?;
        self.if_current(epoch, |state| state.handle(Event::Regrouped { from, chunk }));
        Ok(())
    }

    async fn read_again(&self, ids: RangeInclusive<MessageId>, bytes: usize) -> Result<Chunk, StoreError> {
        let (from, to) = ids.into_inner();
        let bytes = bytes.min(self.capacity.bytes);
        let mut scanner = self.scanner(&self.worker.lock(), from, to.successor());
        // A single message needs no read-ahead.
        scanner.fill_cold(1, if from == to { 1 } else { bytes }).await?;
        let mut scan = Scan::run(&mut scanner, u32::MAX, bytes).await?;
        self.worker.context.reporter.counters.reread.fetch_add(scan.chunk.messages().into(), Relaxed);
        truncation::report_missed(self.worker);
        scan.chunk.missing.may_be_hidden = self.worker.lock().reading.filter.hides_messages();
        scan.chunk.end.id = if scan.chunk.at_end { to } else { scan.chunk.end.id.min(to) };
        Ok(scan.chunk)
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
        .guided_by(self.worker.guide())
    }
}
