//! The ready, running and waiting parts of a lag, and the counts that they need beyond what is in memory.
//!
//! `docs/scaling.md` defines the parts. A message also waits while it is becoming a dead letter, or is more than `--max-span` after a
//! waiting one. During a task's outage, the one job that each partition retries next does not wait for its end. A dead job that is being
//! retried counts like any other. A job counts until the broker has its result, its dead letter is stored, or it expires.
//!
//! # Accuracy
//!
//! - After a restart or a failover, the lag can include finished jobs for the few seconds until the workers have reported them. It is too
//!   low only if it is marked as partial.
//! - After a restart, a seek or an expiry, jobs can count under the wrong task until they have been counted again. For a small backlog,
//!   that takes up to 10 seconds. Until a backlog has been counted once, a task's figures are missing or too low.
//! - A message is examined when a consumer could take it. Until then, one that is behind a waiting key counts as ready, and one of a paused
//!   task may. Its age counts from its put, so a task's age is an upper bound, and can be that of an older job in the same partition.
//! - After a restart, or when very many messages become due together, they can count as waiting until the next scrape.
//! - For jobs that are behind another task in their key, or that wait on disk, a task's split between ready and waiting is an estimate.
//!   So is its number of retrying jobs. A key that waits on disk for its rate limit counts as one of those.

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_delivery::{Query, TopicId};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::task_load::{self, TaskWorkload};
use crate::subscription::worker::progress::keeper::Keeper;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;
use crate::time::Moment;

/// The rest of the lag is waiting.
#[derive(Clone, Debug, Default)]
pub struct Workload {
    pub ready: u64,
    pub running: u64,
    /// How many of the others have failed or were deferred.
    pub retrying: u64,
    /// When the oldest ready message became due.
    pub due: Option<Moment>,
    /// Empty unless the subscriber is one for tasks.
    pub tasks: BTreeMap<Option<TopicId>, TaskWorkload>,
    /// The jobs of some partition have yet to be counted by task.
    pub lacks_tasks: bool,
}

impl Workload {
    pub fn include(&mut self, other: Self) {
        self.ready += other.ready;
        self.running += other.running;
        self.retrying += other.retrying;
        self.due = self.due.into_iter().chain(other.due).min();
        self.lacks_tasks |= other.lacks_tasks;
        self.add_tasks(other.tasks.into_values());
    }

    pub(super) fn add_tasks(&mut self, tasks: impl IntoIterator<Item = TaskWorkload>) {
        for task in tasks {
            self.tasks.entry(task.topic.as_ref().map(|topic| topic.id)).or_default().include(task);
        }
    }
}

/// Counts what a [`Workload`] needs and memory does not have. At the deadline, that goes on in the background.
pub(super) async fn prepare_workload(worker: &Arc<SubscriptionWorker>, deadline: Instant) {
    count_due(worker, deadline).await;
    if worker.context.reporter.tasks.is_enabled() && !worker.is_resting() {
        task_load::count(worker, deadline).await;
    }
}

/// Counts the messages in the record that have become due since the last report.
async fn count_due(worker: &Arc<SubscriptionWorker>, deadline: Instant) {
    let now = Instant::now();
    if worker.is_resting()
        || next_scan(worker, now).is_none()
        || std::mem::replace(&mut worker.lock().counting.is_counting_due, true)
    {
        return;
    }
    let (done, ended) = oneshot::channel::<()>();
    let counted = Arc::clone(worker);
    worker.context.scope.spawn_until_stop(async move {
        while count_page(&counted, now).await.is_some() {
            tokio::task::yield_now().await;
        }
        counted.lock().counting.is_counting_due = false;
        drop(done);
    });
    let _ = timeout_at(deadline, ended).await;
}

/// Delivery can use the record between two pages.
async fn count_page(worker: &Arc<SubscriptionWorker>, now: Instant) -> Option<()> {
    let mut keeper = Keeper::new(worker).await;
    keeper.count(next_scan(worker, now)?).await
}

fn next_scan(worker: &SubscriptionWorker, now: Instant) -> Option<Query> {
    let state = worker.lock();
    let can_scan = !state.is_closed() && state.delivery.report().phase.uses_record();
    if can_scan { state.delivery.details().workload_scan(now) } else { None }
}
