//! Counts what a seek replays and skips in one partition.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::StoreError;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::api::status::subscription_status::MAX_INSPECTED;
use crate::api::subscribers::unfinished::CONCURRENT_SNAPSHOTS;
use crate::catalog::Queue;
use crate::partition::count_between;
use crate::peer::calls::Skipped;
use crate::subscription::{SeekPlan, SubscriptionWorker, Unfinished};

/// Half of the time for which the broker that runs the command waits for another.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);
/// The oldest unfinished message follows the checkpoint closely. If it is not among these, a replay starts at the checkpoint.
const MAX_READ_FOR_OLDEST: u64 = 16;

#[derive(Default)]
pub(super) struct Effect {
    pub(super) replayed: u64,
    pub(super) skipped: u64,
    pub(super) is_exact: bool,
}

/// The limits that the partitions of one seek share.
pub(super) struct SeekCounter<'a> {
    queue: &'a Queue,
    max_inspected: u64,
    deadline: Instant,
    snapshots: Semaphore,
}

impl<'a> SeekCounter<'a> {
    pub(super) fn new(queue: &'a Queue, partitions: usize) -> Self {
        Self {
            queue,
            max_inspected: MAX_INSPECTED / partitions.max(1) as u64,
            deadline: Instant::now() + COUNT_TIMEOUT,
            snapshots: Semaphore::new(CONCURRENT_SNAPSHOTS),
        }
    }

    /// `target` is the new checkpoint. Counts that are not exact are upper bounds.
    pub(super) async fn preview(&self, name: &str, partition: i16, target: MessageId) -> Result<Effect, StoreError> {
        if let Some(worker) = self.queue.worker(name, partition) {
            return self.effect(&worker, &Unfinished::of(&worker).await, target).await;
        }
        // With a lost checkpoint, any message may have been delivered before.
        let filter = self.queue.subscription(name).map(|found| found.filter()).unwrap_or_default();
        let ids = target.successor()..MessageId::MAX;
        let later = count_between(&*self.queue.store, partition, &filter, ids, self.max_inspected).await?;
        Ok(Effect { replayed: later.messages, ..Effect::default() })
    }

    /// Does not fail, because a seek is also the way past messages that cannot be read.
    pub(super) async fn skipped<'w>(
        &self,
        worker: &'w Arc<SubscriptionWorker>,
        target: MessageId,
    ) -> (Skipped, Option<SeekPlan<'w>>) {
        let checkpoint = worker.checkpoint().id;
        if target <= checkpoint {
            return (Skipped::default(), None);
        }
        let mut effect = Effect::default();
        let mut oldest = None;
        let mut plan = None;
        let count = async {
            let _permit = self.snapshots.acquire().await;
            let SeekPlan { unfinished, unread, .. } = plan.insert(SeekPlan::new(worker).await);
            let split = unfinished.split_at(target);
            effect.skipped = split.before;
            if target <= split.end {
                effect.is_exact = split.is_exact;
            } else {
                effect = self.effect(worker, unfinished, target).await?;
                *unread = effect.skipped - split.before;
            }
            unfinished.visit(MAX_READ_FOR_OLDEST, |message| oldest = oldest.or(Some(message.id))).await
        };
        if let Ok(Err(error)) = timeout_at(self.deadline, count).await {
            tracing::debug!(queue = %self.queue.name, "cannot count what a seek skips: {error}");
        }
        let oldest = oldest.unwrap_or(checkpoint.successor());
        (Skipped::in_partition(worker.partition(), oldest, effect.skipped, effect.is_exact), plan)
    }

    /// Of the messages that were read, those that are not unfinished are finished. All later ones are unfinished.
    async fn effect(
        &self,
        worker: &SubscriptionWorker,
        unfinished: &Unfinished,
        target: MessageId,
    ) -> Result<Effect, StoreError> {
        let split = unfinished.split_at(target);
        let mut effect = Effect { replayed: 0, skipped: split.before, is_exact: split.is_exact };
        if target != split.end {
            let ids = target.min(split.end).successor()..target.max(split.end).successor();
            let between =
                count_between(&*self.queue.store, worker.partition(), &worker.filter(), ids, self.max_inspected).await?;
            let total = if target < split.end { &mut effect.replayed } else { &mut effect.skipped };
            *total += between.messages.saturating_sub(split.after);
            effect.is_exact &= between.exact;
        }
        Ok(effect)
    }
}
