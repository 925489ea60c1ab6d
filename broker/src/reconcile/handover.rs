//! Hands partitions over to their next owners, which then deliver nothing twice.
//!
//! | Step | Puts | Work |
//! |---|---|---|
//! | `prepare` | go on | Stop new calls, wait briefly for those in flight, leave the slow ones behind, write records and checkpoints |
//! | `finish` | wait | Drain puts, write what has changed since, release the partition in the store, delete the owner node |
//!
//! A partition stays until it has applied the reports of workers that are leaving. The other workers repeat theirs to the next owner,
//! so waiting for those would only add one grace period to another.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_storage::admin::StoreAdmin;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::catalog::{Change, Queue};
use crate::cluster::{Cluster, release};
use crate::subscription::{CheckpointUpdater, Checkpointed, SubscriptionWorker};

/// How long all subscribers of a partition pause for the calls of some. It is also the time for the checkpoints that only spare the
/// next owner some reading. Most calls end sooner, and most of a pause of 2 s is left for the next owner's start.
const PATIENCE: Duration = Duration::from_millis(300);
/// The same for jobs, which their supervisors release within 1.5 s.
const JOB_PATIENCE: Duration = Duration::from_secs(2);
/// Small against that, since it adds to the pause.
const JOB_CHECK: Duration = Duration::from_millis(25);
/// How long work in flight may keep a partition closed. What is unanswered by then is delivered again by the next owner.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(8);
/// The same while the store is unreachable, so that puts in flight are unlikely to finish.
const OUTAGE_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The partitions that are closed at a time, unless the coordinator can batch more.
const CONCURRENT_HANDOVERS: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// The partition is assigned to another broker, and can stay until its calls allow it to go.
    Move,
    /// The broker stops, after [`Handover::prepare_stop`].
    Stop,
    /// The queue is closed or emptied, so no call should be left.
    Close,
}

pub(super) struct Handover<'a> {
    pub(super) queue: &'a Queue,
    pub(super) cluster: &'a Cluster,
    pub(super) store: &'a dyn StoreAdmin,
    pub(super) checkpoints: &'a Arc<CheckpointUpdater>,
}

impl Handover<'_> {
    /// Does what it can while the broker still accepts puts.
    pub(super) async fn prepare_stop(&self) {
        if self.can_leave_calls() {
            self.queue.ownership.close();
            let owned: Vec<i16> = (0..self.queue.partitions()).filter(|p| self.queue.owns(*p)).collect();
            join_all(owned.into_iter().map(|partition| self.prepare(partition))).await;
        }
    }

    pub(super) async fn run(&self, mut partitions: Vec<i16>, reason: Reason) {
        let ownership = &self.queue.ownership;
        // The stop would cancel this halfway, and hands over everything itself.
        if reason == Reason::Move && ownership.is_closing() {
            return;
        }
        partitions.retain(|p| ownership.claim_of(*p).or_else(|| ownership.node_of(*p)).is_some());
        let turns = Semaphore::new(CONCURRENT_HANDOVERS.max(self.cluster.claims.coordinator.batch_size()));
        let handovers = partitions.into_iter().map(|partition| self.hand_over(partition, reason, &turns));
        let released: Vec<i16> = join_all(handovers).await.into_iter().flatten().collect();
        if released.is_empty() {
            return;
        }
        // Thousands of workers take a while to end, which must not keep a partition closed.
        for subscription in self.queue.subscriptions() {
            for partition in &released {
                subscription.end(*partition);
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Returns the partition, unless it has to wait for its calls or for the reports of workers.
    async fn hand_over(&self, partition: i16, reason: Reason, turns: &Semaphore) -> Option<i16> {
        let Queue { ownership, inbox, .. } = self.queue;
        let is_owned = self.queue.owns(partition);
        let can_wait = || is_owned && reason == Reason::Move && self.store.outage().is_none();
        let is_collecting = |worker: &Arc<SubscriptionWorker>| worker.collect_last_reports(inbox.waker(Change::Queue));
        if can_wait() && !ownership.is_draining(partition) && self.workers(partition).iter().any(is_collecting) {
            return None;
        }
        // This includes a partition that a cancelled move has closed already.
        let has_claim = ownership.owned(partition).is_some();
        let is_prepared = has_claim && reason != Reason::Close && self.can_leave_calls() && self.prepare(partition).await;
        if !is_prepared && can_wait() && !ownership.drain(partition, inbox.waker(Change::Queue)) {
            return None;
        }
        let _turn = turns.acquire().await;
        Box::pin(self.finish(partition, is_prepared)).await;
        Some(partition)
    }

    fn can_leave_calls(&self) -> bool {
        self.store.outage().is_none() && self.cluster.members.has_successor()
    }

    /// Returns true if the handover need not wait for any call. Repeating it costs no further wait.
    async fn prepare(&self, partition: i16) -> bool {
        let ownership = &self.queue.ownership;
        let workers = self.workers(partition);
        if !ownership.is_draining(partition) {
            self.checkpoints.write_lazy(&workers, Instant::now() + PATIENCE).await;
            let began = Instant::now();
            ownership.drain(partition, Waker::noop().clone());
            // This uses the wait for the calls, and leaves only their own progress to write after it.
            self.checkpoints.write_progress(&workers).await;
            let _ = timeout_at(began + PATIENCE, ownership.drained(partition)).await;
            for worker in &workers {
                while worker.has_jobs() && began.elapsed() < JOB_PATIENCE {
                    sleep(JOB_CHECK).await;
                }
            }
        }
        // The successor may have begun to stop too. The jobs of draining workers then finish here.
        if !self.can_leave_calls() && workers.iter().any(|worker| worker.has_jobs()) {
            return false;
        }
        let slow: Vec<_> = workers.iter().filter(|worker| worker.has_calls()).map(SubscriptionWorker::leave_calls).collect();
        !join_all(slow).await.contains(&false) && self.checkpoints.write_progress(&workers).await
    }

    async fn finish(&self, partition: i16, is_prepared: bool) {
        let queue = self.queue.name.as_str();
        let ownership = &self.queue.ownership;
        let workers = self.workers(partition);
        ownership.leave(partition);
        if ownership.owned(partition).is_some() {
            self.drain(partition, is_prepared).await;
            for worker in &workers {
                // The next owner has to wait only if jobs are still running.
                worker.set_has_workers(false);
            }
            self.checkpoints.write_progress(&workers).await;
            if !is_prepared {
                let time = if self.cluster.members.has_successor() { PATIENCE } else { DRAIN_TIMEOUT };
                self.checkpoints.write_lazy(&workers, Instant::now() + time).await;
            }
        }
        for worker in &workers {
            worker.checkpoint_state().detach();
            worker.close();
        }
        if let Err(error) = self.queue.store.release(partition).await {
            tracing::warn!(queue, partition, "handed over, but the next owner has to search for the last messages: {error}");
        }
        release(&self.cluster.claims, queue, ownership, [partition]).await;
    }

    async fn drain(&self, partition: i16, is_prepared: bool) {
        let ended = async {
            self.queue.ownership.left(partition).await;
            if !is_prepared {
                self.queue.ownership.drained(partition).await;
            }
        };
        let limit = if self.store.outage().is_some() { OUTAGE_DRAIN_TIMEOUT } else { DRAIN_TIMEOUT };
        if timeout(limit, ended).await.is_err() {
            tracing::warn!(
                queue = self.queue.name.as_str(),
                partition,
                event = "handover_timed_out",
                "handed over before all calls and puts under way had ended: expect duplicates"
            );
        }
    }

    fn workers(&self, partition: i16) -> Vec<Arc<SubscriptionWorker>> {
        self.queue.subscriptions().iter().filter_map(|subscription| subscription.worker(partition)).collect()
    }
}
