//! Reports expired messages for the watchdog and for a seek, because a worker that is not reading would not notice them.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Event, How, LogStart, Loss, Position, UnreadLoss};
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::StoreError;
use tokio::time::{Instant, timeout};

use super::log_start;
use crate::partition::{MessageScanner, TopicFilter};
use crate::subscription::worker::read::selection;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// The least time between two checkpoint writes, and log lines, for a subscriber that only loses messages.
const STORE_INTERVAL: Duration = Duration::from_secs(60);
/// Enough to load tens of thousands of expired lanes, and a small part of the time that a seek has.
const LOAD_WAIT: Duration = Duration::from_secs(1);

/// Ends the pending messages that the store no longer has, given the oldest one that it has after the checkpoint.
pub async fn drop_missing(worker: &Arc<SubscriptionWorker>, oldest_stored: Option<MessageId>) {
    if lacks_oldest(worker, oldest_stored) {
        log_start::follow(worker, true).await;
    }
}

pub fn lacks_oldest(worker: &SubscriptionWorker, oldest_stored: Option<MessageId>) -> bool {
    worker.report().oldest.is_some_and(|oldest| oldest_stored.is_none_or(|stored| stored > oldest))
}

/// The unread messages that have expired, given the running number of the first stored message after `read`.
pub fn unread(worker: &Arc<SubscriptionWorker>, read: Position, first_stored: u64) -> Option<UnreadLoss> {
    selection::renew(worker, read, first_stored);
    let first = read.number?.max(worker.context.store.truncated_below(worker.partition()));
    (first < first_stored).then(|| loss(worker, read, first, first_stored)).filter(|loss| loss.messages > 0)
}

/// Reports those messages.
pub async fn count_unread(worker: &Arc<SubscriptionWorker>, read: Position, first_stored: u64) {
    if read.number.is_none() {
        // A filter leaves such a position in the middle of a backlog. The store can tell what has expired only until it deletes it,
        // so the position gets its number now.
        let Ok(expired) = expired_after(worker, read.id).await else { return };
        let loss = loss(worker, read, first_stored.saturating_sub(expired), first_stored);
        worker.handle(Event::Removed(LogStart::expired_unread(loss)));
    } else if let unread @ Some(_) = unread(worker, read, first_stored) {
        worker.update(|state| {
            state.note_uncounted(|uncounted| uncounted.unread = unread);
            if state.calls().is_empty() && state.expiry.stored.is_none_or(|at| at.elapsed() >= STORE_INTERVAL) {
                state.expiry.stored = Some(Instant::now());
                state.report_uncounted();
            }
        });
    }
}

/// Reports the expired messages that have been read, which a seek would forget. `first_stored` is the running number of the first stored
/// message after the checkpoint.
pub async fn count_before_seek(worker: &Arc<SubscriptionWorker>, first_stored: u64) {
    let context = &worker.context;
    let checkpoint = worker.checkpoint().id;
    if worker.lock().is_stopped() {
        // Only the damaged record knew which of them were unfinished. The first one after the checkpoint was.
        let has_removed = first_stored > context.store.truncated_below(worker.partition());
        let at_least = u64::from(has_removed && context.retention.time_left(checkpoint).is_zero());
        let expired = expired_after(worker, checkpoint).await.unwrap_or(0).max(at_least);
        return worker.handle(Event::Bypassed(How::Gone(Loss::Expired), expired));
    }
    log_start::follow(worker, true).await;
    // The seek goes on without the rest.
    let _ = timeout(LOAD_WAIT, worker.until(|state| !state.delivery.details().is_expiring())).await;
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
