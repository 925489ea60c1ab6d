//! What the store says about the messages around a snapshot's read position.

use std::sync::Arc;

use hqueue_delivery::TopicId;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::store::{Backlog, Count, StoreError};
use parking_lot::Mutex;

use super::lag::LagDetail;
use super::snapshot::Snapshot;
use crate::partition::{Found, MessageScanner, Shortcut, Tally, count_between, look_up, number_after};
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// How far a report looks past the unread messages of paused topics. That is one read, of a few thousand small jobs.
const SEARCH_BYTES: usize = 256 << 10;

/// A count of the backlog, with the start, first running number and filter fingerprint for which it is valid.
type KeyedTally = ((MessageId, u64, u64), Tally);

/// The latest count for a filter with conditions. The next one continues it.
#[derive(Debug, Default)]
pub struct LastTally(Mutex<Option<Box<KeyedTally>>>);

/// The default stands for a store that has not been asked.
#[derive(Debug, Default)]
pub(super) struct StoreCounts {
    /// The subscriber's messages after the read position.
    pub(super) unread: u64,
    /// Otherwise `unread` is an upper bound.
    pub(super) is_exact: bool,
    pub(super) first_unread: Option<MessageId>,
    /// The unread messages of paused topics, and the first of the others.
    pub(super) paused: u64,
    pub(super) first_unpaused: Option<MessageId>,
    /// The first stored message after the checkpoint, if the worker's oldest one is in doubt.
    pub(super) first_stored: Option<MessageId>,
    /// The stored messages between the checkpoint and the read position. They are counted only if the worker may hold more.
    pub(super) read: Option<u64>,
    /// The task and the size of each call whose task the worker does not know.
    pub(super) other_calls: Vec<(TopicId, u64)>,
}

impl StoreCounts {
    /// Up to `max_inspected` messages are read if the filter has prefixes or headers, or if the store has no metadata on topics.
    pub async fn read(
        worker: &SubscriptionWorker,
        snapshot: &Snapshot,
        detail: LagDetail,
        max_inspected: u64,
    ) -> Result<Self, StoreError> {
        let from = snapshot.read_to.successor();
        let unread = stored_from(worker, from, max_inspected).await?;
        let is_exact = unread.count.exact || unread.count.messages == 0;
        let mut counts = Self { unread: unread.count.messages, is_exact, first_unread: unread.oldest, ..Self::default() };
        let mut has_lost_oldest = false;
        let is_doubtful =
            |id| snapshot.is_partly_stored || snapshot.may_hold_too_many || worker.context.may_have_lost(worker.partition(), id);
        if detail != LagDetail::Count && snapshot.oldest.is_some_and(is_doubtful) {
            counts.first_stored = first_stored_after(worker, snapshot.checkpoint).await?;
            has_lost_oldest = counts.first_stored.is_none_or(|first| Some(first) > snapshot.oldest);
        }
        if snapshot.unfinished > 0 && (snapshot.may_hold_too_many || has_lost_oldest) {
            let ids = snapshot.checkpoint.successor()..from;
            let count = count_between(&*worker.context.store, worker.partition(), &worker.filter(), ids, max_inspected).await?;
            counts.read = Some(count.messages);
        }
        let load = snapshot.load.as_ref();
        // A message that has been read and is ready is usually older than all unread ones.
        let needs_due = load.is_some_and(|load| load.known.due_ms.is_none_or(|due_ms| due_ms > from.timestamp));
        let needs_age = detail != LagDetail::Count && snapshot.oldest_not_running.is_none();
        if counts.unread > 0 && counts.first_unread.is_none() && (needs_due || needs_age) {
            counts.first_unread = first_stored_after(worker, snapshot.read_to).await?;
        }
        counts.first_unpaused = counts.first_unread;
        if counts.unread > 0 && load.is_some_and(|load| !load.is_suspended && !load.paused.is_empty()) {
            // The lag is known, so a read that fails here only makes the ready figures too high.
            counts.paused = count_paused(worker, from, max_inspected).await.unwrap_or(0);
            if needs_due && (1..counts.unread).contains(&counts.paused) {
                counts.first_unpaused = Box::pin(first_unpaused(worker, from)).await.unwrap_or(Some(from));
            }
        }
        if let Some(load) = load.filter(|load| load.totals.as_ref().is_some_and(|totals| !totals.is_empty())) {
            counts.other_calls = Box::pin(tasks_of_calls(worker, &load.known.other_calls)).await;
        }
        Ok(counts)
    }
}

/// The id of the subscriber's first stored message after this one, or an id just before that.
pub async fn first_stored_after(worker: &SubscriptionWorker, id: MessageId) -> Result<Option<MessageId>, StoreError> {
    let store = &worker.context.store;
    let partition = worker.partition();
    let filter = worker.filter();
    let from = id.successor();
    if store.committed(partition)?.last < Some(from) {
        return Ok(None);
    } else if !filter.conditions().is_empty() {
        return Ok(tally(worker, from, 0).await?.0.oldest);
    } else if let Some(backlog) = store.backlog(partition, from, filter.store_topics()).await? {
        return Ok(backlog.oldest);
    }
    let mut scanner = MessageScanner::new(Arc::clone(store), partition, filter, from, MessageId::MAX);
    Ok(scanner.next_message().await?.map(|slice| slice.first))
}

/// Leaves out the oldest message if finding it would take another read.
async fn stored_from(worker: &SubscriptionWorker, from: MessageId, max_inspected: u64) -> Result<Backlog, StoreError> {
    let store = &worker.context.store;
    let partition = worker.partition();
    let filter = worker.filter();
    if store.committed(partition)?.last < Some(from) {
        return Ok(Backlog::new(Count { messages: 0, exact: true }, None));
    } else if !filter.conditions().is_empty() {
        let (backlog, tally) = tally(worker, from, max_inspected).await?;
        let kept = tally.filter(|_| !worker.is_resting()).map(Box::new);
        *worker.tally.0.lock() = kept;
        return Ok(backlog);
    } else if let Some(backlog) = store.backlog(partition, from, filter.store_topics()).await? {
        return Ok(backlog);
    }
    Ok(Backlog::new(store.count_from(partition, from, filter.store_topics(), max_inspected).await?, None))
}

/// Counts the backlog of a filter that the store cannot count. It continues the worker's last tally, if that has the same start.
async fn tally(
    worker: &SubscriptionWorker,
    from: MessageId,
    max_inspected: u64,
) -> Result<(Backlog, Option<KeyedTally>), StoreError> {
    let store = &*worker.context.store;
    let filter = worker.filter();
    // This changes when messages are removed.
    let first_number = number_after(store, worker.partition(), from.predecessor()).await.ok().flatten();
    let key = first_number.filter(|_| !filter.hides_messages()).map(|number| (from, number, filter.fingerprint()));
    let earlier = worker.tally.0.lock().as_deref().copied().filter(|(earlier, _)| Some(*earlier) == key);
    let mut tally = earlier.map_or(Tally::starting_at(from), |(_, tally)| tally);
    // A map knows nothing of removed dead letters.
    let shortcut =
        (!filter.hides_messages()).then(|| Shortcut { guide: worker.guide(), first_stored: first_number.unwrap_or(0) });
    let backlog = tally.extend(store, worker.partition(), &filter, shortcut.as_ref(), MessageId::MAX, max_inspected).await?;
    Ok((backlog, key.map(|key| (key, tally))))
}

/// The messages of paused topics from this id on, or 0 if the store cannot count them exactly.
async fn count_paused(worker: &SubscriptionWorker, from: MessageId, max_inspected: u64) -> Result<u64, StoreError> {
    let filter = worker.filter();
    let options = worker.context.options();
    let mut topics: Vec<Vec<u8>> = options.paused_topics().map(<[u8]>::to_vec).collect();
    topics.retain(|topic| filter.is_all() || filter.exact_topics().contains(topic));
    if topics.is_empty() || !filter.conditions().is_empty() {
        return Ok(0);
    }
    let store = &worker.context.store;
    let count = match store.backlog(worker.partition(), from, topics.clone().into()).await? {
        Some(backlog) => backlog.count,
        None => store.count_from(worker.partition(), from, topics.into(), max_inspected).await?,
    };
    Ok(if count.exact { count.messages } else { 0 })
}

/// The first message from this id on whose topic is not paused, or the one at which the search has ended.
async fn first_unpaused(worker: &SubscriptionWorker, from: MessageId) -> Result<Option<MessageId>, StoreError> {
    let store = Arc::clone(&worker.context.store);
    let mut scanner =
        MessageScanner::new(store, worker.partition(), worker.filter(), from, MessageId::MAX).guided_by(worker.guide());
    scanner.fill_cold(u32::MAX, SEARCH_BYTES).await?;
    let slices = scanner.take(u32::MAX, usize::MAX)?;
    let options = worker.context.options();
    let mut read = slices.iter().flat_map(StoredSlice::messages).flatten();
    let first = read.find(|message| options.paused_topics().all(|topic| topic != message.topic));
    Ok(first.map(|message| message.id).or(slices.last().map(|slice| slice.last)))
}

/// Each call counts toward the task of its first job.
async fn tasks_of_calls(worker: &SubscriptionWorker, calls: &[(MessageId, u64)]) -> Vec<(TopicId, u64)> {
    let mut tasks = Vec::new();
    for (first, jobs) in calls {
        if let Ok(Found::Stored(slice)) = look_up(&*worker.context.store, worker.partition(), *first).await
            && let Some(Ok(job)) = slice.messages().next()
        {
            tasks.push((TopicId::of(job.topic), *jobs));
        }
    }
    tasks
}
