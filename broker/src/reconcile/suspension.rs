//! Keeps a partition's workers through a lost session, because they know results that are not stored yet.
//!
//! Without a session, a worker starts no call and writes no checkpoint, but it still takes the results of its calls. When this broker
//! claims the partition again, and before anything is delivered, the worker is compared with the store. It is replaced by one that
//! starts from the stored checkpoint if any of these has happened:
//!
//! | Finding | Typical cause |
//! |---|---|
//! | The previous claim was not ours | Another broker has owned the partition |
//! | The log ends earlier, or begins later | Lost commits, a restore, or `truncate_queue` |
//! | The checkpoint or the record is not the one that the worker wrote last | Lost commits, a restore, an edit, or a new subscriber |
//!
//! This concerns only shared stores. A partition in a local log has no other owner, and always keeps its workers.

use std::sync::Arc;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_metadata::{MetadataStore, SubscriberRecord, paths};
use hqueue_protocol::generated::TErrorCode;
use hqueue_storage::store::{CommitListener, Committed};

use super::checkpoint::CONCURRENT_READS;
use crate::catalog::Queue;
use crate::cluster::Ownership;
use crate::refusal::Refusal;
use crate::subscription::{Subscription, SubscriptionWorker};

/// Where a partition's log begins and ends, as far as this broker knows.
pub(super) struct LogBounds {
    truncated_below: u64,
    end: Option<Committed>,
}

impl LogBounds {
    pub(super) fn of(queue: &Queue, partition: i16) -> Self {
        Self { truncated_below: queue.store.truncated_below(partition), end: queue.store.committed(partition).ok() }
    }

    /// The log may have grown, by puts whose replies were lost with the session.
    fn includes(&self, earlier: &Self) -> bool {
        let (Some(now), Some(then)) = (self.end, earlier.end) else { return false };
        self.truncated_below == earlier.truncated_below && now.last >= then.last && now.next_number >= then.next_number
    }
}

/// Suspends those of the `staying` partitions that were claimed in another session than this one. The list is sorted.
pub(super) fn mark(ownership: &Ownership, staying: &[i16], session: Option<i64>) {
    for partition in 0..ownership.partitions() {
        let is_lost = match ownership.claim_of(partition) {
            Some(claim) => Some(claim) != session,
            // An attempt to claim it again may have failed.
            None => ownership.is_suspended(partition),
        };
        ownership.set_suspended(partition, is_lost && staying.binary_search(&partition).is_ok());
    }
}

/// Ends all workers of the partition. The same pass of the reconciler starts new ones.
pub(super) fn end_all(queue: &Queue, partition: i16, reason: &str) {
    if queue.ownership.is_suspended(partition) {
        tracing::info!(queue = %queue.name, partition, "delivery restarts from the stored checkpoints: {reason}");
    }
    for subscription in queue.subscriptions() {
        subscription.end(partition);
    }
}

/// Ends all workers unless the log, which was just acquired, has everything that was `known` before.
pub(super) fn compare_log(queue: &Queue, partition: i16, known: &LogBounds) {
    let found = LogBounds::of(queue, partition);
    if !found.includes(known) {
        end_all(queue, partition, "the log has lost messages or was truncated");
    }
    if known.end.is_some() && found.end != known.end {
        // The store has not announced this change, and workers with a filter skip messages by what it has announced.
        queue.waiters.committed(partition);
    }
}

/// Ends the workers whose checkpoint or record has changed.
pub(super) async fn end_outdated(metadata: &MetadataStore, queue: &Queue, partition: i16) -> Result<(), Refusal> {
    let concurrency = CONCURRENT_READS.max(metadata.coordinator().batch_size());
    let review = |subscription| end_if_outdated(metadata, queue, partition, subscription);
    stream::iter(queue.subscriptions()).map(Ok).try_for_each_concurrent(concurrency, review).await
}

async fn end_if_outdated(
    metadata: &MetadataStore,
    queue: &Queue,
    partition: i16,
    subscription: Arc<Subscription>,
) -> Result<(), Refusal> {
    let Some(worker) = subscription.worker(partition) else { return Ok(()) };
    // Puts wait for these checks, so thousands of idle workers are better started again afterwards.
    if worker.is_replaceable() {
        subscription.end(partition);
        return Ok(());
    }
    let reason = match is_current(metadata, &subscription, &worker).await {
        Ok(true) => return Ok(()),
        Ok(false) => "the store does not have the progress that this broker wrote last".to_owned(),
        Err(refusal) if refusal.code == TErrorCode::BUSY => return Err(refusal),
        // A fault of one node must not keep the partition offline.
        Err(refusal) => refusal.to_string(),
    };
    let subscriber = &subscription.reporter().name;
    tracing::info!(queue = %queue.name, subscriber, partition, "delivery restarts from the stored checkpoint: {reason}");
    subscription.end(partition);
    Ok(())
}

async fn is_current(
    metadata: &MetadataStore,
    subscription: &Subscription,
    worker: &Arc<SubscriptionWorker>,
) -> Result<bool, Refusal> {
    let reporter = subscription.reporter();
    let path = paths::checkpoint(&reporter.queue, worker.partition(), &reporter.name);
    let Some(node) = metadata.coordinator().get(&path).await? else { return Ok(false) };
    // A subscriber that was deleted and added again can have the same first checkpoint.
    if node.version == 0 {
        let stored = metadata.get::<SubscriberRecord>(&paths::subscriber(&reporter.queue, &reporter.name)).await?;
        if stored.map(|stored| stored.record.created) != reporter.calls.created() {
            return Ok(false);
        }
    }
    Ok(worker.is_own_checkpoint(&node) && worker.is_record_unchanged().await)
}
