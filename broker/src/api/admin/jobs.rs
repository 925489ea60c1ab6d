//! Lists the messages that a subscriber is running, and those that wait for another attempt. Each broker answers for its partitions.

use std::sync::Arc;

use futures_util::stream::{self, StreamExt};
use hqueue_protocol::generated::{TJob, TJobs};
use hqueue_protocol::key::{KEY_HEADER, is_invented};
use hqueue_protocol::rpc;
use tokio::sync::Semaphore;

use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::partition::{Found, look_up};
use crate::peer::calls::ReadJobs;
use crate::peer::{Access, Route, ask_all};
use crate::refusal::Refusal;
use crate::subscription::{Job, Jobs, Stage, list_jobs};
use crate::wire::{to_i32, to_i64, wire_id};

const MAX_LIMIT: usize = 1000;
/// Only the log has the topic of a job, so a list for one topic reads the messages of up to this many.
const MAX_SEARCHED: usize = 10_000;
/// Topics, keys and arguments are cut to this length, as the keys in `status` are.
const MAX_TEXT_BYTES: usize = 256;
/// Each read of a message holds a block of the log, so both of these bound the memory.
const CONCURRENT_LISTS: usize = 2;
const CONCURRENT_READS: usize = 4;

#[derive(Debug)]
pub struct JobLists {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    lists: Semaphore,
}

impl JobLists {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>) -> Self {
        Self { broker, records, lists: Semaphore::const_new(CONCURRENT_LISTS) }
    }

    pub async fn list(&self, context: RequestContext, args: rpc::ListJobsArgs) -> Result<TJobs, Refusal> {
        self.list_everywhere(context, args, None).await
    }

    pub async fn list_topic(&self, context: RequestContext, args: rpc::ListTopicJobsArgs) -> Result<TJobs, Refusal> {
        let rpc::ListTopicJobsArgs { queue_name, subscriber, topic, limit } = args;
        self.list_everywhere(context, rpc::ListJobsArgs { queue_name, subscriber, limit }, Some(cut(&topic))).await
    }

    async fn list_everywhere(
        &self,
        context: RequestContext,
        args: rpc::ListJobsArgs,
        topic: Option<Vec<u8>>,
    ) -> Result<TJobs, Refusal> {
        let Ok(limit @ 1..=MAX_LIMIT) = usize::try_from(args.limit) else {
            return Err(Refusal::invalid(format!("the limit must be 1 to {MAX_LIMIT}")));
        };
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let subscriber = String::from_utf8_lossy(&args.subscriber).into_owned();
        self.records.require(&queue, &subscriber).await?;
        let question = ReadJobs { queue: queue.name.to_string(), subscriber, limit, topic: topic.clone() };
        let (local, (remote, mut warnings)) =
            tokio::join!(self.list_local(context, question.clone()), ask_all(&self.broker.router, question));
        let mut jobs = local?;
        for mut other in remote {
            // A broker before 0.1.4 ignores the topic.
            other.running.retain(|job| is_listed(job, topic.as_deref()));
            other.waiting.retain(|job| is_listed(job, topic.as_deref()));
            jobs.merge(other, limit);
        }
        warnings.extend((0..queue.partitions()).find_map(|partition| {
            match self.broker.router.route(&queue, partition, Access::Read) {
                Route::Offline(reason) | Route::Pending(reason) => Some(format!("jobs may be missing: {reason}")),
                _ => None,
            }
        }));
        let to_list = |jobs: Vec<Job>| jobs.into_iter().map(to_wire).collect::<Vec<_>>();
        Ok(TJobs::new(to_list(jobs.running), to_list(jobs.waiting), jobs.has_more_running, jobs.has_more_waiting, warnings))
    }

    pub async fn list_local(&self, _: RequestContext, question: ReadJobs) -> Result<Jobs, Refusal> {
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        let mut jobs = Jobs::default();
        let Ok(subscription) = queue.subscription(&question.subscriber) else { return Ok(jobs) };
        let limit = question.limit.min(MAX_LIMIT);
        let _permit = self.lists.acquire().await;
        let topic = question.topic.as_deref();
        let searched = if topic.is_some() { MAX_SEARCHED } else { limit };
        for worker in subscription.workers() {
            jobs.merge(list_jobs(&worker, searched).await, searched);
        }
        jobs.has_more_running |= select(&queue, &mut jobs.running, topic, limit).await;
        jobs.has_more_waiting |= select(&queue, &mut jobs.waiting, topic, limit).await;
        let waiting = jobs.waiting.iter().map(|job| (job.partition, job.id.into())).collect();
        let mut errors = subscription.reporter().calls.last_errors(&waiting);
        for job in jobs.waiting.iter_mut().filter(|job| job.error.is_none()) {
            job.error = errors.remove(&(job.partition, job.id.into()));
        }
        Ok(jobs)
    }
}

/// Describes and keeps the first `limit` jobs of the topic. Returns whether it has more.
async fn select(queue: &Queue, jobs: &mut Vec<Job>, topic: Option<&[u8]>, limit: usize) -> bool {
    let mut described = stream::iter(std::mem::take(jobs)).map(|job| describe(queue, job)).buffered(CONCURRENT_READS);
    while let Some(job) = described.next().await {
        if is_listed(&job, topic) {
            if jobs.len() == limit {
                return true;
            }
            jobs.push(job);
        }
    }
    false
}

fn is_listed(job: &Job, topic: Option<&[u8]>) -> bool {
    topic.is_none() || job.topic.as_deref() == topic
}

/// Adds the topic, the key and the arguments, if the message can be read.
async fn describe(queue: &Queue, mut job: Job) -> Job {
    let Ok(Found::Stored(slice)) = look_up(&*queue.store, job.partition, job.id.into()).await else { return job };
    let Some(Ok(message)) = slice.messages().next() else { return job };
    job.topic = Some(cut(message.topic));
    job.key = message.header(KEY_HEADER).filter(|key| !is_invented(key)).map(cut);
    job.arguments = Some(message.value).filter(|value| !value.is_empty()).map(cut);
    job
}

fn cut(text: &[u8]) -> Vec<u8> {
    text.get(..MAX_TEXT_BYTES).unwrap_or(text).to_vec()
}

fn to_wire(job: Job) -> TJob {
    let (reason, due_ms) = match job.stage {
        Stage::Running { .. } => (None, None),
        Stage::Retrying { due_ms } => (Some("retrying"), Some(due_ms)),
        Stage::Deferred { due_ms } => (Some("deferred"), Some(due_ms)),
        Stage::Blocked => (Some("blocked"), None),
    };
    let (worker, running_ms) = match job.stage {
        Stage::Running { worker, age_ms } => (Some(worker), Some(age_ms)),
        _ => (None, None),
    };
    TJob {
        partition: Some(job.partition),
        id: Some(wire_id(job.id.into())),
        topic: job.topic,
        key: job.key,
        attempt: Some(to_i32(job.attempt)),
        worker,
        running_ms,
        due_ms,
        reason: reason.map(str::to_owned),
        error: job.error,
        messages: Some(to_i64(job.messages)),
        arguments: job.arguments,
    }
}
