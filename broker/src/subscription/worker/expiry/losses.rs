//! Counts the messages that a worker has lost while it was not reading, for the watchdog, a status or a seek.
//!
//! A store error changes nothing here, and is reported by the worker's next read.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Event, How, LogStart, Loss, Phase, Position, UnreadLoss};
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::StoreError;
use tokio::time::{Instant, timeout};

use super::{log_start, truncation};
use crate::partition::{MessageScanner, TopicFilter, number_after};
use crate::subscription::worker::backlog::store_counts::first_stored_after;
use crate::subscription::worker::progress;
use crate::subscription::worker::read::selection;
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// Enough to load tens of thousands of expired lanes, and a small part of the time that a seek has.
const LOAD_WAIT: Duration = Duration::from_secs(1);
/// A consumer that keeps up takes a buffered batch within this time. A slower one must not delay the alert about its losses.
const BUFFER_GRACE: Duration = Duration::from_secs(5);

impl SubscriptionWorker {
    /// Counts and stores its losses, for the watchdog. Returns the oldest message that the store has after the checkpoint.
    pub async fn count_losses(self: &Arc<Self>) -> Result<Option<MessageId>, StoreError> {
        let oldest_held = self.state.lock_if_awake().ok().and_then(|state| state.delivery.report().oldest);
        let checkpoint = self.checkpoint().id;
        let is_caught_up = self.context.store.committed(self.partition())?.last <= Some(checkpoint);
        if (is_caught_up && oldest_held.is_none()) || self.awaits_survey() {
            return Ok(oldest_held);
        }
        let oldest_stored = Box::pin(first_stored_after(self, checkpoint)).await?;
        if oldest_held.is_some_and(|held| oldest_stored.is_none_or(|stored| stored > held)) {
            log_start::follow(self, true).await;
        }
        Box::pin(count_unread(self, ReadAhead::Keep)).await;
        Ok(oldest_stored)
    }

    /// A seek forgets the old position, and with it what has just expired there.
    pub async fn count_losses_before_seek(self: &Arc<Self>) {
        let report = self.report();
        if matches!(report.phase, Phase::Stopped { .. }) {
            count_behind_damaged_record(self).await;
        } else if report.oldest.is_some() || report.token.is_some() {
            log_start::follow(self, true).await;
            // The seek goes on without the rest.
            let _ = timeout(LOAD_WAIT, self.until(|state| !state.delivery.details().is_expiring())).await;
        }
        count_unread(self, ReadAhead::Drop).await;
    }
}

/// Counts the losses in memory. They are stored with the worker's next change, at the latest in the watchdog's next visit, so that
/// frequent scrapes cause no writes. `lacks_read`: the store may lack messages that the worker has read.
///
/// Returns whether any of those have ended.
pub async fn notice_for_status(worker: &Arc<SubscriptionWorker>, lacks_read: bool) -> bool {
    let mut has_ended_read = false;
    if lacks_read
        && !truncation::is_missed(worker)
        && let Some(found) = log_start::find(worker, true).await
    {
        has_ended_read = worker.update_unstored(|state| log_start::apply(state, found));
    }
    let Some(read) = read_position(worker) else { return has_ended_read };
    // A filter's selection has to be renewed before its messages expire.
    let is_worth_asking = worker.filter().is_selective() || worker.context.may_have_lost(worker.partition(), read.id);
    if is_worth_asking
        && let Some((read, first_stored)) = first_unread(worker).await
        && let Some(loss) = numbered_loss(worker, read, first_stored)
    {
        worker.update_unstored(|state| end_unread(state, loss, ReadAhead::Keep));
    }
    has_ended_read
}

/// What becomes of the messages that a worker is reading or has buffered, although the store has lost them since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadAhead {
    /// They are still delivered if that takes less than [`BUFFER_GRACE`]. The next read then counts what is lost after them.
    Keep,
    Drop,
}

fn end_unread(state: &mut WorkerState, loss: UnreadLoss, read_ahead: ReadAhead) {
    let counted = state.checkpoint.past().discards.expired;
    state.expiry.waiting_loss.take_if(|(_, then)| *then != counted);
    let (since, _) = *state.expiry.waiting_loss.get_or_insert((Instant::now(), counted));
    let is_draining = state.reading.buffered_bytes() > 0 && since.elapsed() < BUFFER_GRACE;
    if read_ahead == ReadAhead::Drop || !(state.reading.is_reading() || is_draining) {
        state.handle(Event::Removed(LogStart::expired_unread(loss)));
    }
}

async fn count_unread(worker: &Arc<SubscriptionWorker>, read_ahead: ReadAhead) {
    let Some((read, first_stored)) = first_unread(worker).await else { return };
    let loss = if read.number.is_some() {
        numbered_loss(worker, read, first_stored)
    } else {
        // A filter leaves such a position in the middle of a backlog. The store can tell what has expired only until it deletes it,
        // so the position gets its number now.
        let expired = expired_after(worker, read.id).await.ok();
        expired.map(|expired| loss(worker, read, first_stored.saturating_sub(expired), first_stored))
    };
    if let Some(loss) = loss {
        worker.update(|state| end_unread(state, loss, read_ahead));
    }
    progress::store_deferred(worker);
}

/// The read position, and the running number of the first stored message after it. Returns `None` if nothing is unread.
async fn first_unread(worker: &SubscriptionWorker) -> Option<(Position, u64)> {
    let store = &*worker.context.store;
    let last = store.committed(worker.partition()).ok()?.last;
    if last <= Some(worker.checkpoint().id) || worker.awaits_survey() {
        return None;
    }
    let read = read_position(worker).filter(|read| last > Some(read.id))?;
    Some((read, number_after(store, worker.partition(), read.id).await.ok()??))
}

/// Returns `None` while the position is changing. A resting worker stays at rest.
fn read_position(worker: &SubscriptionWorker) -> Option<Position> {
    match worker.state.lock_if_awake() {
        Ok(state) => Some(state.delivery.report()).filter(|report| report.phase.reads()).map(|report| report.read_position),
        Err(checkpoint) => Some(Position { id: checkpoint.id, number: checkpoint.number }),
    }
}

/// The unread messages that have expired, if the read position has a running number.
fn numbered_loss(worker: &SubscriptionWorker, read: Position, first_stored: u64) -> Option<UnreadLoss> {
    selection::renew(worker, read, first_stored);
    let first = read.number?.max(worker.context.store.truncated_below(worker.partition()));
    (first < first_stored).then(|| loss(worker, read, first, first_stored)).filter(|loss| loss.messages > 0)
}

/// Only the damaged record knew which of the expired messages were unfinished. The first one after the checkpoint was.
async fn count_behind_damaged_record(worker: &Arc<SubscriptionWorker>) {
    let context = &worker.context;
    let checkpoint = worker.checkpoint().id;
    let first_stored = number_after(&*context.store, worker.partition(), checkpoint).await.ok().flatten().unwrap_or(0);
    let has_removed = first_stored > context.store.truncated_below(worker.partition());
    let at_least = u64::from(has_removed && context.time_left(checkpoint).is_zero());
    let expired = expired_after(worker, checkpoint).await.unwrap_or(0).max(at_least);
    worker.handle(Event::Bypassed(How::Gone(Loss::Expired), expired));
}

/// The loss of the messages from the running number `first` up to `first_stored`.
fn loss(worker: &SubscriptionWorker, read: Position, first: u64, first_stored: u64) -> UnreadLoss {
    let messages = worker.guide().count(&worker.filter(), read.id.successor(), first..first_stored);
    UnreadLoss { after: read, messages, next_number: Some(first_stored) }
}

/// How many messages of any topic the store remembers to have expired after this id.
async fn expired_after(worker: &SubscriptionWorker, id: MessageId) -> Result<u64, StoreError> {
    let store = Arc::clone(&worker.context.store);
    let mut scanner = MessageScanner::new(store, worker.partition(), TopicFilter::default(), id.successor(), MessageId::MAX);
    scanner.next_message().await?;
    Ok(scanner.missing().expired)
}
