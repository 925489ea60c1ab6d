//! Lists a subscriber's running and waiting jobs, and the backlog of a topic or key. Each broker answers for its partitions.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use hqueue_json::JobSelector;
use hqueue_protocol::generated::{TJob, TJobs};
use hqueue_protocol::key::{KEY_HEADER, is_invented};
use hqueue_protocol::rpc;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::job_ids;
use super::place::PEER_TIMEOUT;
use super::selector::read_selector;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::partition::{Found, look_up};
use crate::peer::calls::ReadJobs;
use crate::peer::job_calls::{FindDelayedJobs, JobIds};
use crate::peer::{Access, Route, ask_all, ask_all_within};
use crate::refusal::Refusal;
use crate::subscription::{FoundJobs, Job, Jobs, Selected, Stage, SubscriptionWorker, list_jobs};
use crate::wire::{job_id, to_i32, to_i64, wire_id};

pub const MAX_LIMIT: usize = 1000;
/// A search starts on no further partition after this time. One takes up to 12 s, and a client waits for 30 s.
pub(super) const SEARCH_TIME: Duration = Duration::from_secs(10);
/// The search of each partition holds a part of its log in memory.
pub(super) const CONCURRENT_PARTITIONS: usize = 8;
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
    /// Searches can be slow, so they do not share the permits of plain lists.
    searches: Semaphore,
}

impl JobLists {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>) -> Self {
        Self { broker, records, lists: Semaphore::const_new(CONCURRENT_LISTS), searches: Semaphore::const_new(CONCURRENT_LISTS) }
    }

    pub async fn list(&self, context: RequestContext, args: rpc::ListJobsArgs) -> Result<TJobs, Refusal> {
        self.list_everywhere(context, question(&args.queue_name, &args.subscriber, args.limit)?).await
    }

    pub async fn select(&self, context: RequestContext, args: rpc::SelectJobsArgs) -> Result<TJobs, Refusal> {
        let all = question(&args.queue_name, &args.subscriber, args.limit)?;
        let selector = read_selector(args.selector)?;
        self.list_everywhere(context, ReadJobs { selector, with_backlog: true, ..all }).await
    }

    async fn list_everywhere(&self, context: RequestContext, question: ReadJobs) -> Result<TJobs, Refusal> {
        let ReadJobs { limit, selector, with_backlog, .. } = &question;
        let router = &self.broker.router;
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        let record = self.records.require(&queue, &question.subscriber).await?;
        let ask_others = async {
            if selector.selects_all() {
                ask_all(router, question.clone()).await
            } else {
                ask_all_within(router, question.clone(), PEER_TIMEOUT).await
            }
        };
        let (local, (remote, mut warnings)) = tokio::join!(self.list_local(context, question.clone()), ask_others);
        let mut found = local?;
        for other in remote {
            found.merge(other, *limit);
        }
        warnings.extend((0..queue.partitions()).find_map(|partition| match router.route(&queue, partition, Access::Read) {
            Route::Offline(reason) | Route::Pending(reason) => Some(format!("jobs may be missing: {reason}")),
            _ => None,
        }));
        let is_exact = found.counted_partitions == queue.partitions_or_all(&record.partitions).len();
        let to_list = |jobs: Vec<Job>| jobs.into_iter().map(to_wire).collect::<Vec<_>>();
        Ok(TJobs {
            running: Some(to_list(found.tried.running)),
            waiting: Some(to_list(found.tried.waiting)),
            more_running: Some(found.tried.has_more_running),
            more_waiting: Some(found.tried.has_more_waiting),
            warnings: Some(warnings),
            queued: with_backlog.then(|| to_list(found.queued)),
            more_queued: with_backlog.then_some(found.has_more_queued),
            matching: with_backlog.then(|| to_i64(found.matching)),
            matching_exact: with_backlog.then_some(is_exact),
        })
    }

    pub async fn find_delayed_local(&self, _: RequestContext, question: FindDelayedJobs) -> Result<JobIds, Refusal> {
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        job_ids::find_delayed(&queue, question.messages).await
    }

    pub async fn list_local(&self, _: RequestContext, mut question: ReadJobs) -> Result<FoundJobs, Refusal> {
        question.limit = question.limit.min(MAX_LIMIT);
        let ReadJobs { limit, selector, .. } = &question;
        let deadline = Instant::now() + SEARCH_TIME;
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        let mut found = FoundJobs::default();
        let Ok(subscription) = queue.subscription(&question.subscriber) else { return Ok(found) };
        let permits = if selector.selects_all() { &self.lists } else { &self.searches };
        let _permit = permits.acquire().await;
        if selector.selects_all() {
            for worker in subscription.workers() {
                found.tried.merge(list_jobs(&worker, *limit).await, *limit);
            }
            found.tried.running = describe_all(&queue, found.tried.running, selector).await;
        } else {
            let searches = stream::iter(subscription.workers()).map(|worker| search(&queue, worker, &question, deadline));
            let mut searches = searches.buffer_unordered(CONCURRENT_PARTITIONS).boxed();
            while let Some(part) = searches.next().await {
                found.merge(part, *limit);
            }
        }
        found.tried.waiting = describe_all(&queue, found.tried.waiting, selector).await;
        found.queued = describe_all(&queue, found.queued, selector).await;
        let waiting = found.tried.waiting.iter().map(|job| (job.partition, job.id.into())).collect();
        let mut errors = subscription.reporter().calls.last_errors(&waiting);
        for job in found.tried.waiting.iter_mut().filter(|job| job.error.is_none()) {
            job.error = errors.remove(&(job.partition, job.id.into()));
        }
        Ok(found)
    }
}

/// Asks for the running and waiting jobs of every topic and key.
fn question(queue: &[u8], subscriber: &[u8], limit: i32) -> Result<ReadJobs, Refusal> {
    let Ok(limit @ 1..=MAX_LIMIT) = usize::try_from(limit) else {
        return Err(Refusal::invalid(format!("the limit must be 1 to {MAX_LIMIT}")));
    };
    let queue = String::from_utf8_lossy(queue).into_owned();
    let subscriber = String::from_utf8_lossy(subscriber).into_owned();
    Ok(ReadJobs { queue, subscriber, limit, selector: JobSelector::default(), with_backlog: false })
}

/// Finds the selected jobs of one partition. Only the running ones are described yet, because that is how they are selected.
async fn search(queue: &Queue, worker: Arc<SubscriptionWorker>, question: &ReadJobs, deadline: Instant) -> FoundJobs {
    let ReadJobs { limit, selector, with_backlog, .. } = question;
    let running = describe_all(queue, list_jobs(&worker, 0).await.running, selector).await;
    if Instant::now() >= deadline {
        let tried = Jobs { running, has_more_waiting: true, ..Jobs::default() };
        return FoundJobs { tried, has_more_queued: true, ..FoundJobs::default() };
    }
    let selected = Selected::new(&worker, selector.topic.as_deref(), selector.key.as_deref());
    if !with_backlog {
        return FoundJobs { tried: Jobs { running, ..selected.waiting(*limit).await }, ..FoundJobs::default() };
    }
    // One more job tells whether the list is complete.
    let (waiting, queued, count) = tokio::join!(selected.waiting(*limit), selected.queued(limit + 1), selected.count());
    FoundJobs {
        tried: Jobs { running, ..waiting },
        queued: queued.into_iter().map(|id| Job::new(worker.partition(), id, 1, 1, Stage::Queued)).collect(),
        has_more_queued: !count.is_exact,
        matching: count.messages,
        counted_partitions: count.is_exact.into(),
    }
}

async fn describe_all(queue: &Queue, jobs: Vec<Job>, selector: &JobSelector) -> Vec<Job> {
    let reads = stream::iter(jobs).map(|job| describe(queue, job, selector));
    let described: Vec<_> = reads.buffered(CONCURRENT_READS).collect().await;
    described.into_iter().flatten().collect()
}

/// Adds the topic, the key and the arguments, if the message can be read. Returns `None` unless the job is known to be selected.
async fn describe(queue: &Queue, mut job: Job, selector: &JobSelector) -> Option<Job> {
    if let Ok(Found::Stored(slice)) = look_up(&*queue.store, job.partition, job.id.into()).await
        && let Some(Ok(message)) = slice.messages().next()
    {
        job.job_id = Some(job_id(&message).to_string());
        job.topic = Some(cut(message.topic));
        job.key = message.header(KEY_HEADER).filter(|key| !is_invented(key)).map(cut);
        job.arguments = Some(message.value).filter(|value| !value.is_empty()).map(cut);
        return selector.matches_message(&message).then_some(job);
    }
    selector.selects_all().then_some(job)
}

pub fn cut(text: &[u8]) -> Vec<u8> {
    text.get(..MAX_TEXT_BYTES).unwrap_or(text).to_vec()
}

fn to_wire(job: Job) -> TJob {
    let (reason, due_ms) = match job.stage {
        Stage::Running { .. } => (None, None),
        Stage::Retrying { due_ms } => (Some("retrying"), Some(due_ms)),
        Stage::Deferred { due_ms } => (Some("deferred"), Some(due_ms)),
        Stage::Blocked => (Some("blocked"), None),
        Stage::Queued => (Some("queued"), None),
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
        job_i_d: job.job_id,
    }
}
