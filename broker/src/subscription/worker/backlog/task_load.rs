//! Divides a partition's workload among its tasks.
//!
//! Their totals and their running jobs are counted. Delivery knows for most other jobs whether they are ready or waiting. The rest, such as
//! those behind another task in their keys, are divided so that they add up to the partition's figures.

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_delivery::{Listing, Selection, TaskLoad, Topic, TopicId};
use hqueue_protocol::id::MessageId;
use tokio::time::{Instant, timeout_at};

use super::task_counts::{TaskCounts, TaskTotal};
use crate::subscription::worker::commands::inventory::{Inventory, read_from};
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;
use crate::time::Moment;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskWorkload {
    /// `None` for the tasks that have no row.
    pub topic: Option<Arc<Topic>>,
    pub ready: u64,
    pub running: u64,
    pub waiting: u64,
    pub retrying: u64,
    pub due: Option<Moment>,
}

/// What is known about a partition apart from the totals of its tasks.
#[derive(Debug)]
pub(super) struct Basis {
    pub(super) lag: u64,
    pub(super) waiting: u64,
    pub(super) retrying: u64,
    pub(super) due: Option<Moment>,
    /// No ready job that `known` leaves out became due before this.
    pub(super) other_due: Moment,
    pub(super) known: BTreeMap<TopicId, TaskLoad>,
    pub(super) paused: Vec<TopicId>,
}

impl TaskWorkload {
    pub fn include(&mut self, other: Self) {
        self.topic = other.topic;
        self.ready += other.ready;
        self.running += other.running;
        self.waiting += other.waiting;
        self.retrying += other.retrying;
        self.due = self.due.into_iter().chain(other.due).min();
    }
}

/// Brings the counts by task up to date. At the deadline, that goes on in the background.
pub async fn count(worker: &Arc<SubscriptionWorker>, deadline: Instant) {
    let Ok(Some(last)) = worker.context.store.committed(worker.partition()).map(|committed| committed.last) else { return };
    {
        let mut state = worker.lock();
        if !state.counting.is_counting_tasks && (needs_count(&state) || next_uncounted(&state, last).is_some()) {
            state.counting.is_counting_tasks = true;
            let counted = Arc::clone(worker);
            worker.context.scope.spawn_until_stop(async move {
                Box::pin(count_read(&counted)).await;
                Box::pin(count_unread(&counted, last)).await;
                let mut state = counted.lock();
                state.counting.is_counting_tasks = false;
                counted.note_change();
            });
        }
    }
    let _ = timeout_at(deadline, worker.until(|state| !state.counting.is_counting_tasks)).await;
}

fn needs_count(state: &WorkerState) -> bool {
    let report = state.delivery.report();
    let is_known = report.phase.uses_record() && state.delivery.details().replays_after().is_none();
    is_known && state.counting.task_counts.as_ref().is_none_or(|counts| counts.is_outdated(report.unfinished))
}

fn next_uncounted(state: &WorkerState, last: MessageId) -> Option<MessageId> {
    // A subscriber this fast reaches the messages about as soon, and reading them twice would slow it down.
    let is_draining = state.delivery.details().is_fast() && !state.calls().is_empty();
    Some(state.counting.task_counts.as_ref()?.counted_to().successor())
        .filter(|next| *next <= last && !is_draining && !state.is_closed())
}

/// Returns `None` if the counts were dropped meanwhile. Those that a failure leaves too low are found to be outdated later.
async fn count_read(worker: &Arc<SubscriptionWorker>) -> Option<()> {
    let mut inventory = {
        let mut state = worker.lock();
        if !needs_count(&state) {
            return Some(());
        }
        let read_to = state.delivery.report().read_position.id;
        let earlier = state.counting.task_counts.as_deref().and_then(TaskCounts::totals);
        state.counting.task_counts = Some(Box::new(TaskCounts::new(read_to, earlier)));
        Inventory::new(worker, &state, vec![Selection::new(None, None, read_to)], Listing::Uncounted)
    };
    while let Some(jobs) = inventory.next().await {
        worker.lock().counting.task_counts.as_mut()?.add_after(MessageId::MIN, &jobs);
    }
    let mut state = worker.lock();
    let counts = state.counting.task_counts.as_mut()?;
    for (topic, jobs) in inventory.take_counts() {
        counts.add(&topic.name, jobs, MessageId::MIN);
    }
    counts.finish_count();
    Some(())
}

async fn count_unread(worker: &Arc<SubscriptionWorker>, last: MessageId) -> Option<()> {
    loop {
        let next = next_uncounted(&worker.lock(), last)?;
        let (jobs, read_to) = read_from(worker, next..=last).await.ok()?;
        worker.lock().counting.task_counts.as_mut()?.extend(&jobs, read_to);
    }
}

impl Basis {
    pub(super) fn divide(&self, totals: Vec<TaskTotal>) -> Vec<TaskWorkload> {
        // The totals may still have jobs that have expired.
        let unfinished = apportion(self.lag, totals.iter().map(|total| total.unfinished).collect());
        let (mut tasks, mut unknown): (Vec<_>, Vec<_>) =
            totals.into_iter().zip(unfinished).map(|(total, jobs)| self.of_task(total, jobs)).unzip();
        // Memory has some of the stored lanes that wait, so their tasks are the most likely to have the others.
        for least_waiting in [1, 0] {
            let left = self.waiting.saturating_sub(tasks.iter().map(|task| task.waiting).sum());
            let limits = tasks.iter().zip(&unknown).map(|(task, jobs)| if task.waiting >= least_waiting { *jobs } else { 0 });
            let shares = apportion(left, limits.collect());
            for ((task, unknown), waiting) in tasks.iter_mut().zip(&mut unknown).zip(shares) {
                task.waiting += waiting;
                *unknown -= waiting;
            }
        }
        for (task, unknown) in tasks.iter_mut().zip(unknown) {
            task.ready += unknown;
            task.due = task.due.max(self.due).filter(|_| task.ready > 0);
        }
        for least_retrying in [1, 0] {
            let left = self.retrying.saturating_sub(tasks.iter().map(|task| task.retrying).sum());
            let room =
                |task: &TaskWorkload| if task.retrying >= least_retrying { task.ready + task.waiting - task.retrying } else { 0 };
            let shares = apportion(left, tasks.iter().map(room).collect());
            for (task, retrying) in tasks.iter_mut().zip(shares) {
                task.retrying += retrying;
            }
        }
        tasks
    }

    /// What is known about a task, and the number of its other jobs.
    fn of_task(&self, TaskTotal { topic, since, .. }: TaskTotal, jobs: u64) -> (TaskWorkload, u64) {
        let id = topic.as_ref().map(|topic| topic.id);
        let known = id.and_then(|id| self.known.get(&id)).copied().unwrap_or_default();
        let running = known.running.min(jobs);
        let has_none_ready = self.due.is_none() || id.is_some_and(|id| self.paused.contains(&id));
        let waiting = if has_none_ready { jobs - running } else { known.waiting.min(jobs - running) };
        let ready = known.ready.min(jobs - running - waiting);
        let due = known.due_ms.map(Moment).or(since.max(Some(self.other_due)));
        let retrying = known.retrying.min(jobs - running);
        (TaskWorkload { topic, ready, running, waiting, retrying, due }, jobs - running - waiting - ready)
    }
}

/// Divides up to `total` in proportion to these limits, and within them.
fn apportion(total: u64, mut limits: Vec<u64>) -> Vec<u64> {
    let mut sum: u64 = limits.iter().sum();
    let mut left = total.min(sum);
    for limit in limits.iter_mut().filter(|limit| **limit > 0) {
        let share = (u128::from(left) * u128::from(*limit) + u128::from(sum / 2)) / u128::from(sum);
        sum -= *limit;
        *limit = u64::try_from(share).unwrap_or(left);
        left -= *limit;
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    fn total(name: &str, unfinished: u64, since: i64) -> TaskTotal {
        TaskTotal { topic: Some(Topic::new(name.as_bytes())), unfinished, since: Some(Moment(since)) }
    }

    #[test]
    fn an_unread_job_does_not_get_the_age_of_another_task() {
        let slow = TaskLoad { ready: 3, due_ms: Some(5), ..TaskLoad::default() };
        let known = [(TopicId::of(b"slow"), slow)].into();
        let basis =
            Basis { lag: 5, waiting: 0, retrying: 0, due: Some(Moment(5)), other_due: Moment(50), known, paused: Vec::new() };
        let tasks = basis.divide(vec![total("slow", 3, 1), total("steady", 1, 1), total("rare", 1, 70)]);
        assert_eq!(tasks.iter().map(|task| task.due).collect::<Vec<_>>(), [5, 50, 70].map(|due| Some(Moment(due))));
    }

    #[test]
    fn stored_waits_belong_to_the_task_that_has_waits_in_memory() {
        let failing = TaskLoad { waiting: 3, running: 1, retrying: 3, ..TaskLoad::default() };
        let known = [(TopicId::of(b"failing"), failing)].into();
        let paused = vec![TopicId::of(b"paused")];
        let basis = Basis { lag: 1650, waiting: 649, retrying: 599, due: Some(Moment(5)), other_due: Moment(5), known, paused };
        let totals = vec![total("flood", 1000, 5), total("failing", 600, 5), total("paused", 50, 5)];
        let tasks: Vec<_> =
            basis.divide(totals).iter().map(|task| (task.ready, task.running, task.waiting, task.retrying)).collect();
        assert_eq!(tasks, [(1000, 0, 0, 0), (0, 1, 599, 599), (0, 0, 50, 0)]);
    }

    #[test]
    fn a_small_excess_is_taken_from_the_large_task() {
        assert_eq!(apportion(1000, vec![1, 0, 1000, 2]), [1, 0, 997, 2]);
        assert_eq!(apportion(9, vec![1, 2]), [1, 2]);
    }
}
