//! Counts a partition's backlog from the store and the worker's report, without the messages that were finished out of order.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hqueue_delivery::{Event, Position};
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::{Backlog, Count, StoreError};
use tokio::time::{Instant, sleep};

use super::host::Host;
use super::subscription_worker::SubscriptionWorker;
use super::{expiry, selection};
use crate::partition::{MessageScanner, Shortcut, Tally, TopicFilter, count_between};

/// The least time between two checkpoint writes, and log lines, for a subscriber that only loses messages.
const STORE_INTERVAL: Duration = Duration::from_secs(60);
/// Enough to load tens of thousands of expired lanes, and a small part of the time that a seek has.
const EXPIRY_WAIT: Duration = Duration::from_secs(1);
const EXPIRY_CHECK: Duration = Duration::from_millis(10);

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
    let earlier = worker.tally.lock().as_deref().copied().filter(|(earlier, _)| Some(*earlier) == key);
    let mut tally = earlier.map_or(Tally::starting_at(from), |(_, tally)| tally);
    // A map knows nothing of removed dead letters.
    let shortcut =
        (!filter.hides_messages()).then(|| Shortcut { guide: worker.guide(), first_stored: first_number.unwrap_or(0) });
    let store = &*worker.context.store;
    let mut backlog = tally.extend(store, worker.partition(), &filter, shortcut.as_ref(), MessageId::MAX, max_inspected).await?;
    *worker.tally.lock() = if worker.is_resting() { None } else { key.map(|key| Box::new((key, tally))) };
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
    Ok((later + report.unfinished).clamp(1, stored))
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
        let state = worker.state.lock();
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
    scanner.fill_cold(1, 1).await?;
    Ok(scanner.take(1, usize::MAX)?.first().map(|slice| slice.first))
}

/// Counts the unread messages that have expired, given the running number of the first stored message after `read`.
///
/// A worker notices them only when it reads, which it does not while it is paused or has no consumer. It later counts only the rest.
pub fn count_expired(worker: &Arc<SubscriptionWorker>, read: Position, first_stored: u64) {
    selection::renew(worker, read, first_stored);
    let truncated = worker.context.store.truncated_below(worker.partition());
    let Some(gone) = read.number.map(|number| number.max(truncated)..first_stored).filter(|gone| !gone.is_empty()) else {
        return;
    };
    let expired = worker.guide().count(&worker.filter(), read.id.successor(), gone);
    if expired == 0 {
        return;
    }
    worker.update(|state| {
        if state.delivery.report().read_position != read {
            return;
        }
        worker.context.reporter.counters.expired.fetch_add(expired.saturating_sub(state.reading.expired_ahead), Relaxed);
        state.reading.expired_ahead = state.reading.expired_ahead.max(expired);
        if state.calls.is_empty() && state.timers.expiry_stored.is_none_or(|at| at.elapsed() >= STORE_INTERVAL) {
            state.timers.expiry_stored = Some(Instant::now());
            // The stored number keeps the next owner, or the next start, from counting them again.
            state.handle(Event::Renumbered(Some(first_stored)));
            state.count_missing(&worker.context, worker.partition(), read.id, state.reading.expired_ahead, 0);
        }
    });
}

/// The same for a position without a running number, which a filter leaves in the middle of a backlog.
///
/// The store can tell what has expired only until it deletes it, so the position gets its number here.
pub async fn count_expired_unnumbered(worker: &Arc<SubscriptionWorker>, read: Position, first_stored: u64) {
    let Ok(of_all) = expired_after(worker, read.id).await else { return };
    let expired = worker.guide().count(&worker.filter(), read.id.successor(), first_stored.saturating_sub(of_all)..first_stored);
    worker.update(|state| {
        if state.delivery.report().read_position == read {
            state.handle(Event::Renumbered(Some(first_stored)));
            state.count_missing(&worker.context, worker.partition(), read.id, expired, 0);
        }
    });
}

/// Counts the expired messages that have been read, which a seek would forget. `first_stored` is the running number of the first stored
/// message after the checkpoint.
pub async fn count_expired_before_seek(worker: &Arc<SubscriptionWorker>, first_stored: u64) {
    let context = &worker.context;
    let checkpoint = worker.checkpoint().id;
    if worker.lock().is_stopped() {
        // Only the damaged record knew which of them were unfinished. The first one after the checkpoint was.
        let has_removed = first_stored > context.store.truncated_below(worker.partition());
        let at_least = u64::from(has_removed && context.retention.time_left(checkpoint).is_zero());
        let expired = expired_after(worker, checkpoint).await.unwrap_or(0).max(at_least);
        return worker.update(|state| state.count_missing(context, worker.partition(), checkpoint, expired, 0));
    }
    worker.lock().timers.expiry_stored = None;
    expiry::drop_expired(worker, true).await;
    let deadline = Instant::now() + EXPIRY_WAIT;
    while worker.lock().delivery.details().is_expiring() && Instant::now() < deadline {
        sleep(EXPIRY_CHECK).await;
    }
}

/// How many messages of any topic the store remembers to have expired after this id.
async fn expired_after(worker: &SubscriptionWorker, id: MessageId) -> Result<u64, StoreError> {
    let store = Arc::clone(&worker.context.store);
    let mut scanner = MessageScanner::new(store, worker.partition(), TopicFilter::default(), id.successor(), MessageId::MAX);
    scanner.fill_cold(1, 1).await?;
    Ok(scanner.missing().expired)
}

/// Finishes the pending messages that the store no longer has, given the oldest one that it has after the checkpoint.
pub async fn drop_missing(worker: &Arc<SubscriptionWorker>, oldest_stored: Option<MessageId>) {
    if worker.report().oldest.is_some_and(|oldest| oldest_stored.is_none_or(|stored| stored > oldest)) {
        expiry::drop_expired(worker, true).await;
    }
}
