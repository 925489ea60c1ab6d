//! Counts a partition's backlog from the store and the worker's report, without the messages that were finished out of order.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::{Backlog, Count, StoreError};
use parking_lot::Mutex;

use crate::partition::{MessageScanner, Shortcut, Tally, count_between};
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// A count of the backlog, with the start, first running number and filter fingerprint for which it is valid.
type KeyedTally = ((MessageId, u64, u64), Tally);

/// The latest count for a filter with conditions. The next one continues it.
#[derive(Debug, Default)]
pub struct LastTally(Mutex<Option<Box<KeyedTally>>>);

/// The unfinished messages that a worker has read, which are at least part of its backlog.
pub fn known_backlog(worker: &SubscriptionWorker) -> Backlog {
    let mut backlog = Backlog::new(Count { messages: 0, exact: false }, None);
    if !worker.is_resting() {
        let report = worker.report();
        backlog.count.messages = report.unfinished;
        backlog.oldest = report.oldest;
    }
    backlog
}

/// Counts the backlog of a filter that the store cannot count. While the checkpoint rests, each call continues the previous one.
///
/// `first_number` is the running number of the first stored message after the checkpoint, which changes when messages are removed.
pub async fn tally_backlog(
    worker: &SubscriptionWorker,
    first_number: Option<u64>,
    max_inspected: u64,
) -> Result<Backlog, StoreError> {
    let from = worker.checkpoint().id.successor();
    let filter = worker.filter();
    let key = if filter.hides_messages() { None } else { first_number.map(|number| (from, number, filter.fingerprint())) };
    let earlier = worker.tally.0.lock().as_deref().copied().filter(|(earlier, _)| Some(*earlier) == key);
    let mut tally = earlier.map_or(Tally::starting_at(from), |(_, tally)| tally);
    // A map knows nothing of removed dead letters.
    let shortcut =
        (!filter.hides_messages()).then(|| Shortcut { guide: worker.guide(), first_stored: first_number.unwrap_or(0) });
    let store = &*worker.context.store;
    let mut backlog = tally.extend(store, worker.partition(), &filter, shortcut.as_ref(), MessageId::MAX, max_inspected).await?;
    *worker.tally.0.lock() = if worker.is_resting() { None } else { key.map(|key| Box::new((key, tally))) };
    // A key with a backlog keeps the checkpoint far behind, but delivery has already counted what it has read since.
    if !backlog.count.exact {
        let report = worker.report();
        if report.unfinished > 0 && report.finished_unread == 0 {
            let counted = report.finished + report.unfinished + count_after(worker, report.read_position.id).await?;
            backlog.count.messages = backlog.count.messages.min(counted);
        }
    }
    Ok(backlog)
}

/// The lag, given how many messages the store has after the checkpoint, and the oldest of them if it is known.
pub async fn count(worker: &SubscriptionWorker, stored: u64, oldest: Option<MessageId>) -> Result<u64, StoreError> {
    let report = worker.report();
    // Finished messages may have expired, and a new filter may count others than delivery did.
    let is_intact = report.finished == 0 || (oldest.is_some() && oldest <= report.oldest);
    if stored == 0 || (is_intact && !report.spans_filters) {
        return Ok(stored.saturating_sub(report.finished).max(stored.min(report.unfinished.max(1))));
    }
    let later = count_after(worker, report.read_position.id).await?.saturating_sub(report.finished_unread);
    let (expired, _) = worker.lock().uncounted();
    Ok((later + report.unfinished.saturating_sub(expired)).clamp(1, stored))
}

async fn count_after(worker: &SubscriptionWorker, id: MessageId) -> Result<u64, StoreError> {
    let store = &*worker.context.store;
    let filter = worker.filter();
    if !filter.conditions().is_empty() {
        return Ok(count_between(store, worker.partition(), &filter, id.successor()..MessageId::MAX, 0).await?.messages);
    }
    let topics = filter.store_topics();
    Ok(match store.backlog(worker.partition(), id.successor(), Arc::clone(&topics)).await? {
        Some(backlog) => backlog.count.messages,
        None => store.count_from(worker.partition(), id.successor(), topics, 0).await?.messages,
    })
}

/// The message whose age is the lag in seconds, given the oldest unfinished one and the number of all unfinished ones.
///
/// A worker may take hours for a job without being behind, so a job in its first attempt does not count.
pub async fn oldest_waiting(
    worker: &SubscriptionWorker,
    oldest: Option<MessageId>,
    lag: u64,
) -> Result<Option<MessageId>, StoreError> {
    if oldest.is_none() || worker.is_resting() {
        return Ok(oldest);
    }
    let unread_from = {
        let state = worker.lock();
        if !state.delivery.has_running_jobs() {
            return Ok(oldest);
        }
        let report = state.delivery.report();
        match state.delivery.details().oldest_not_running() {
            Some(id) => return Ok(oldest.max(Some(id))),
            None if lag <= report.unfinished => return Ok(None),
            None => report.read_position.id.successor(),
        }
    };
    let store = Arc::clone(&worker.context.store);
    let mut scanner = MessageScanner::new(store, worker.partition(), worker.filter(), unread_from, MessageId::MAX);
    Ok(scanner.next_message().await?.map(|slice| slice.first))
}
