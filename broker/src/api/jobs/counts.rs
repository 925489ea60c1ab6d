//! `countJobs`: how many jobs are in each state, from the figures of a subscriber's status.

use std::sync::Arc;

use hqueue_json::JobSelector;
use hqueue_protocol::generated::{TErrorCode, TJobCounts, TQueueStatus, TSubscriptionStatus, TWorkload};
use hqueue_protocol::rpc;

use super::{UnclaimedJobs, choose_subscriber};
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::status::report::Status;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::refusal::Refusal;

#[derive(Debug)]
pub struct JobCounts {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    unclaimed: UnclaimedJobs,
}

impl JobCounts {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>, unclaimed: UnclaimedJobs) -> Self {
        Self { broker, records, unclaimed }
    }

    pub async fn count(&self, context: RequestContext, args: rpc::CountJobsArgs) -> Result<TJobCounts, Refusal> {
        let rpc::CountJobsArgs { queue_name, subscriber, task } = args;
        let queue = self.broker.registry.find(&queue_name).await?;
        let name = choose_subscriber(&self.records, &queue, &subscriber).await?;
        self.broker.router.check_online(&queue, &queue.partitions_or_all(&[]), "the jobs cannot be counted")?;
        if self.unclaimed.awaits_first_worker(&queue, &name).await? {
            return self.count_unclaimed(context, &queue, task).await;
        }
        let record = self.records.require(&queue, &name).await?;
        let args = rpc::SubscriberStatusArgs { queue_name, subscriber: name.clone().into() };
        let TQueueStatus { subscriptions, delayed_messages, schedules, dead_letters, .. } =
            Status::new(Arc::clone(&self.broker)).subscriber(context, args).await?;
        let status =
            subscriptions.into_iter().flatten().find(|status| status.lag_partial != Some(true)).ok_or_else(not_counted)?;
        let (workload, dead) = if task.is_empty() {
            (status.workload.unwrap_or_default(), dead_letters.and_then(|all| all.get(&name).copied()).unwrap_or(0))
        } else {
            of_task(status, &task)?
        };
        let [ready, running, waiting, retrying] =
            [workload.ready, workload.running, workload.waiting, workload.retrying].map(Option::unwrap_or_default);
        Ok(TJobCounts {
            scheduled: task.is_empty().then(|| scheduled(delayed_messages, schedules)),
            queued: Some((ready + waiting - retrying).max(0)),
            running: Some(running),
            retrying: Some(retrying),
            dead: Some(dead),
            is_paused: Some(record.paused || record.options.paused_topics().any(|topic| topic == task)),
        })
    }

    async fn count_unclaimed(&self, context: RequestContext, queue: &Queue, task: Vec<u8>) -> Result<TJobCounts, Refusal> {
        if task.is_empty() {
            let args = rpc::QueueStatusArgs { queue_name: queue.wire_name() };
            let status = Status::new(Arc::clone(&self.broker)).queue(context, args).await?;
            let queued: i64 = status.partitions.iter().flatten().filter_map(|partition| partition.messages).sum();
            return Ok(TJobCounts::new(scheduled(status.delayed_messages, status.schedules), queued, 0, 0, 0, false));
        }
        match self.unclaimed.count(context, queue, &JobSelector::new(Some(task), None)).await? {
            (queued, true) => Ok(TJobCounts::new(None, queued, 0, 0, 0, false)),
            _ => Err(Refusal::new(TErrorCode::WRONG_STATE, "this backlog can be counted by task only once a worker has started")),
        }
    }
}

fn scheduled(delayed: Option<i64>, schedules: Option<i64>) -> i64 {
    (delayed.unwrap_or(0) - schedules.unwrap_or(0)).max(0)
}

/// A task's unfinished jobs, and the number of its dead letters.
fn of_task(status: TSubscriptionStatus, task: &[u8]) -> Result<(TWorkload, i64), Refusal> {
    let tasks = status.tasks.unwrap_or_default();
    let is_idle = status.lag_messages == Some(0);
    if !is_idle && (tasks.is_empty() || tasks.iter().any(|row| row.workload.is_none())) {
        return Err(not_counted());
    }
    if let Some(row) = tasks.iter().find(|row| row.topic.as_deref() == Some(task)) {
        return Ok((row.workload.clone().unwrap_or_default(), row.dead_letters.unwrap_or(0)));
    }
    let has_jobs = |jobs: &TWorkload| [jobs.ready, jobs.running, jobs.waiting].iter().any(|count| *count > Some(0));
    let mut others = tasks.iter().filter(|row| row.topic.is_none());
    if others.any(|row| row.dead_letters > Some(0) || row.workload.as_ref().is_some_and(has_jobs)) {
        return Err(Refusal::new(TErrorCode::WRONG_STATE, "the queue has too many tasks to count the jobs of this one"));
    }
    Ok((TWorkload::default(), 0))
}

fn not_counted() -> Refusal {
    Refusal::busy("the jobs have not all been counted yet: try again")
}
