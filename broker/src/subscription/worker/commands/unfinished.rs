//! A snapshot of a partition's unfinished messages, for the commands that say what they are going to drop.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Census, Event, How};
use hqueue_metadata::Checkpoint;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use hqueue_protocol::wire::WireError;
use hqueue_storage::store::StoreError;
use tokio::time::timeout;

use crate::partition::MessageScanner;
use crate::subscription::report::Mover;
use crate::subscription::worker::progress::keeper::Keeper;
use crate::subscription::worker::progress::seek;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// Delivery cannot use its record meanwhile. A record of the largest size that a census lists usually takes less.
const SCAN_TIMEOUT: Duration = Duration::from_secs(2);
/// Small enough that scattered messages do not cost much more than themselves.
const READ_BYTES: usize = 64 << 10;

/// How a position divides the unfinished messages that have been read.
#[derive(Clone, Copy, Debug)]
pub struct Split {
    /// Every later message is unfinished.
    pub end: MessageId,
    /// Includes the messages whose place is unknown, so that a seek never reports too few.
    pub before: u64,
    pub after: u64,
    pub is_exact: bool,
}

#[derive(Debug)]
pub struct Unfinished {
    worker: Arc<SubscriptionWorker>,
    census: Census,
    checkpoint: MessageId,
    /// Every later message is unfinished.
    end: MessageId,
    /// The unfinished messages that have been read.
    messages: u64,
    read_count: u64,
    /// The worker knows which messages are finished.
    is_known: bool,
}

/// A snapshot for a seek. It holds the record, so that the lanes which are only stored there are still the same when the seek happens.
#[derive(Debug)]
pub struct SeekPlan<'a> {
    pub unfinished: Unfinished,
    /// How many messages the seek skips that were unread at the snapshot.
    pub unread: u64,
    keeper: Option<Keeper<'a>>,
}

impl<'a> SeekPlan<'a> {
    pub async fn new(worker: &'a Arc<SubscriptionWorker>) -> Self {
        let (unfinished, keeper) = Unfinished::below(worker, MessageId::MAX).await;
        Self { unfinished, unread: 0, keeper }
    }

    pub fn carry_out(self, to: Checkpoint) {
        let Unfinished { worker, census, read_count, .. } = &self.unfinished;
        worker.update(|state| {
            let read_since = state.delivery.details().read_count().saturating_sub(*read_count);
            seek::move_to(worker, state, to, Mover::Seek, self.keeper.is_some().then_some(census));
            state.handle(Event::Bypassed(How::Passed, self.unread.saturating_sub(read_since)));
        });
        worker.context.group().on_moved();
    }
}

impl Unfinished {
    pub async fn of(worker: &Arc<SubscriptionWorker>) -> Self {
        Self::below(worker, MessageId::MAX).await.0
    }

    /// Removes the finished messages from these. They all stay if the record cannot be read.
    pub async fn select(worker: &Arc<SubscriptionWorker>, slices: Vec<StoredSlice>) -> Result<Vec<StoredSlice>, WireError> {
        let Some(last) = slices.last() else { return Ok(slices) };
        let (unfinished, _) = Self::below(worker, last.last.successor()).await;
        if !(unfinished.is_known && unfinished.census.is_complete()) {
            return Ok(slices);
        }
        let mut selected = Vec::new();
        for slice in slices {
            selected.extend(slice.runs(|message| unfinished.next_from(message.id) == message.id)?);
        }
        Ok(selected)
    }

    async fn below(worker: &Arc<SubscriptionWorker>, stop: MessageId) -> (Self, Option<Keeper<'_>>) {
        let mut keeper = timeout(SCAN_TIMEOUT, Keeper::new(worker)).await.ok();
        let mut unfinished = Self::in_memory(worker, stop);
        if let Some(keeper) = &mut keeper {
            // The rest stays unknown.
            let _ = timeout(SCAN_TIMEOUT, Box::pin(keeper.complete(&mut unfinished.census))).await;
        }
        unfinished.census.sort();
        (unfinished, keeper)
    }

    fn in_memory(worker: &Arc<SubscriptionWorker>, stop: MessageId) -> Self {
        let state = worker.lock();
        let report = state.delivery.report();
        let details = state.delivery.details();
        Self {
            worker: Arc::clone(worker),
            census: details.census(stop),
            checkpoint: report.checkpoint.id,
            end: details.replays_after().unwrap_or(report.read_position.id),
            messages: report.unfinished,
            read_count: details.read_count(),
            is_known: report.phase.uses_record() && report.finished_unread == 0,
        }
    }

    pub fn split_at(&self, position: MessageId) -> Split {
        let (listed, replayed) = self.census.split_at(self.end);
        let total = if self.census.is_complete() { listed } else { self.messages.saturating_sub(replayed) };
        let after = if position <= self.checkpoint { total } else { listed - self.census.split_at(position.min(self.end)).0 };
        let is_placed = self.census.is_complete() || position <= self.checkpoint || position >= self.end;
        Split { end: self.end, before: total.saturating_sub(after), after, is_exact: self.is_known && is_placed }
    }

    /// Passes the unfinished messages to `visit`, oldest first, until it has read `max_read`. Returns whether those were all.
    pub async fn visit(&self, max_read: u64, mut visit: impl FnMut(&StoredMessage<'_>)) -> Result<bool, StoreError> {
        let worker = &self.worker;
        let store = &worker.context.store;
        let stop = store.committed(worker.partition())?.last.map_or(MessageId::MIN, MessageId::successor);
        let mut from = self.next_from(self.checkpoint.successor());
        let mut read = 0;
        while from < stop {
            if read >= max_read {
                return Ok(false);
            }
            let mut scanner =
                MessageScanner::new(Arc::clone(store), worker.partition(), worker.filter(), from, stop).guided_by(worker.guide());
            scanner.fill_cold(u32::MAX, READ_BYTES).await?;
            let slices = scanner.take(u32::MAX, usize::MAX)?;
            let Some(last) = slices.last().map(|slice| slice.last) else { break };
            for message in slices.iter().flat_map(StoredSlice::messages).flatten() {
                read += 1;
                if self.next_from(message.id) == message.id {
                    visit(&message);
                }
            }
            from = self.next_from(last.successor());
            tokio::task::yield_now().await;
        }
        Ok(self.is_known && self.census.is_complete())
    }

    /// The first id from this one on that is not known to be finished.
    fn next_from(&self, id: MessageId) -> MessageId {
        let unread = id.max(self.end.successor());
        self.census.next_from(id).map_or(unread, |listed| listed.min(unread))
    }
}
