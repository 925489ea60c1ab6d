//! `skip`, `resume` and the partitions' part of `cancel`, by topic and key. Such jobs can be in any partition, so the owners of all that the subscriber reads take part.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use hqueue_json::JobSelector;
use hqueue_metadata::Ordering;
use hqueue_protocol::generated::{TEndedWaits, TSkippedJobs, TSkippedKey};
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};

use super::delayed_jobs::DelayedJobs;
use super::jobs::{CONCURRENT_PARTITIONS, SEARCH_TIME};
use super::place::{PEER_TIMEOUT, Place, ask_owner, not_keyed, wrong_state};
use super::selector::read_selector;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::api::{CONCURRENT_REQUESTS, RequestContext};
use crate::catalog::Queue;
use crate::cluster::Feature;
use crate::peer::calls::{Affected, CommandJobs, JobCommand, ResumeOwnedKey, SkipOwnedKey};
use crate::refusal::Refusal;
use crate::subscription::{Commands, Selected, SkippedKey};
use crate::wire::to_i64;

/// How long a partition may take to load its record. It is less than the time for which another broker waits.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct SelectedJobs {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    delayed: Arc<DelayedJobs>,
}

#[derive(Clone)]
struct Plan {
    jobs: CommandJobs,
    /// Set if a whole key is selected under key ordering. Its lanes have the jobs, so no search is needed, and older brokers can take part.
    lane_key: Option<Vec<u8>>,
}

impl SelectedJobs {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>, delayed: Arc<DelayedJobs>) -> Self {
        Self { broker, records, delayed }
    }

    pub async fn skip(&self, context: RequestContext, args: rpc::SkipJobsArgs) -> Result<TSkippedJobs, Refusal> {
        let selector = read_selector(args.selector)?;
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let plan = self.plan(&queue, &args.subscriber, selector.clone(), skip_or_count(args.dry_run)).await?;
        let (skipped, (delayed, is_delayed_exact)) =
            tokio::join!(self.run(&queue, plan), self.delayed.count(context, &queue, selector));
        let Affected { count, remaining, is_lower_bound } = skipped?;
        Ok(TSkippedJobs::new(to_i64(count), to_i64(remaining), !is_lower_bound, delayed, is_delayed_exact))
    }

    pub async fn resume(&self, _: RequestContext, args: rpc::ResumeJobsArgs) -> Result<TEndedWaits, Refusal> {
        let selector = read_selector(args.selector)?;
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let plan = self.plan(&queue, &args.subscriber, selector, JobCommand::Resume).await?;
        let resumed = self.run(&queue, plan).await?;
        Ok(TEndedWaits::new(to_i64(resumed.count), !resumed.is_lower_bound))
    }

    /// Unlike [`skip`](Self::skip), this method requires key ordering.
    pub async fn skip_key(&self, _: RequestContext, args: rpc::SkipKeyArgs) -> Result<TSkippedKey, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let plan = self.plan(&queue, &args.subscriber, of_key(&args.key), skip_or_count(args.dry_run)).await?;
        if plan.lane_key.is_none() {
            return Err(not_keyed(&plan.jobs.subscriber));
        }
        let skipped = self.run(&queue, plan).await?;
        Ok(TSkippedKey::new(to_i64(skipped.count), to_i64(skipped.remaining)))
    }

    /// Unlike [`resume`](Self::resume), this method requires key ordering.
    pub async fn resume_key(&self, _: RequestContext, args: rpc::ResumeKeyArgs) -> Result<TEndedWaits, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let plan = self.plan(&queue, &args.subscriber, of_key(&args.key), JobCommand::Resume).await?;
        if plan.lane_key.is_none() {
            let subscriber = plan.jobs.subscriber;
            return Err(wrong_state(format!("subscriber {subscriber} does not have --ordering key: resume it without --key")));
        }
        Ok(TEndedWaits::new(to_i64(self.run(&queue, plan).await?.count), true))
    }

    /// Carries out any command in all partitions of the subscriber.
    pub async fn command(
        &self,
        queue: &Queue,
        subscriber: &str,
        selector: JobSelector,
        command: JobCommand,
    ) -> Result<Affected, Refusal> {
        let plan = self.plan(queue, subscriber.as_bytes(), selector, command).await?;
        self.run(queue, Plan { lane_key: None, ..plan }).await
    }

    pub async fn command_local(&self, _: RequestContext, jobs: CommandJobs) -> Result<Affected, Refusal> {
        self.run_local(Plan { jobs, lane_key: None }).await
    }

    pub async fn skip_key_local(&self, _: RequestContext, part: SkipOwnedKey) -> Result<(u64, u64), Refusal> {
        let SkipOwnedKey { queue, subscriber, key, is_dry_run, partitions } = part;
        let jobs = CommandJobs { queue, subscriber, selector: of_key(&key), command: skip_or_count(is_dry_run), partitions };
        let skipped = self.run_local(Plan { jobs, lane_key: Some(key) }).await?;
        Ok((skipped.count, skipped.remaining))
    }

    pub async fn resume_key_local(&self, _: RequestContext, part: ResumeOwnedKey) -> Result<u64, Refusal> {
        let ResumeOwnedKey { queue, subscriber, key, partitions } = part;
        let jobs = CommandJobs { queue, subscriber, selector: of_key(&key), command: JobCommand::Resume, partitions };
        Ok(self.run_local(Plan { jobs, lane_key: Some(key) }).await?.count)
    }

    async fn plan(&self, queue: &Queue, subscriber: &[u8], selector: JobSelector, command: JobCommand) -> Result<Plan, Refusal> {
        let subscriber = String::from_utf8_lossy(subscriber).into_owned();
        let record = self.records.require(queue, &subscriber).await?;
        let lane_key = selector.only_key().filter(|_| record.options.ordering == Ordering::Key).map(<[u8]>::to_vec);
        let partitions = queue.partitions_or_all(&record.partitions);
        Ok(Plan { jobs: CommandJobs { queue: queue.name.to_string(), subscriber, selector, command, partitions }, lane_key })
    }

    /// Nothing changes if a partition is known to be offline, or a broker is too old.
    async fn run(&self, queue: &Queue, plan: Plan) -> Result<Affected, Refusal> {
        let router = &self.broker.router;
        let command = plan.jobs.command;
        let (key_feature, consequence) = match command {
            JobCommand::Count | JobCommand::Skip => (Feature::SKIP_KEY, "nothing is skipped"),
            JobCommand::Resume => (Feature::RESUME_KEY, "nothing is resumed"),
            JobCommand::CountWaiting => (Feature::RETRY, "nothing is retried"),
            JobCommand::Cancel | JobCommand::CancelAgain => (Feature::CANCEL, "no queued job is cancelled"),
        };
        router.placement().require_of_running(if plan.lane_key.is_some() { key_feature } else { Feature::JOB_SELECTORS })?;
        let mut parts = Vec::new();
        for (owner, partitions) in router.by_owner(queue, plan.jobs.partitions.clone(), consequence)? {
            let mut part = plan.clone();
            part.jobs.partitions = partitions;
            parts.push(self.run_at(owner, part));
        }
        let affected = total(join_all(parts).await).map_err(|refusal| {
            let effect = match command {
                JobCommand::Skip => "; messages in other partitions may have been skipped",
                JobCommand::Cancel | JobCommand::CancelAgain => "; jobs in other partitions may have been cancelled",
                _ => "",
            };
            Refusal { message: format!("{}{effect}", refusal.message), ..refusal }
        })?;
        log(&plan.jobs, affected.count);
        Ok(affected)
    }

    async fn run_at(&self, owner: Option<String>, part: Plan) -> Result<Affected, Refusal> {
        let Some(address) = owner else { return self.run_local(part).await };
        let peer = self.broker.router.peer(&address)?.within(PEER_TIMEOUT);
        let Some(key) = part.lane_key else { return ask_owner(&peer, part.jobs).await };
        let CommandJobs { queue, subscriber, command, partitions, .. } = part.jobs;
        if command == JobCommand::Resume {
            let count = ask_owner(&peer, ResumeOwnedKey { queue, subscriber, key, partitions }).await?;
            return Ok(Affected { count, ..Affected::default() });
        }
        let is_dry_run = command == JobCommand::Count;
        let (count, remaining) = ask_owner(&peer, SkipOwnedKey { queue, subscriber, key, is_dry_run, partitions }).await?;
        Ok(Affected { count, remaining, is_lower_bound: false })
    }

    async fn run_local(&self, part: Plan) -> Result<Affected, Refusal> {
        let jobs = &part.jobs;
        let queue = self.broker.registry.find(jobs.queue.as_bytes()).await?;
        let concurrency = match (jobs.command, &part.lane_key) {
            (JobCommand::Count | JobCommand::CountWaiting, None) => CONCURRENT_PARTITIONS,
            (JobCommand::Resume, Some(_)) => CONCURRENT_REQUESTS,
            // Each partition may take most of the client's timeout, and none may be left out.
            _ => usize::MAX,
        };
        let began = Instant::now();
        let run = |partition| self.run_in(Place { queue: &queue, subscriber: &jobs.subscriber, partition }, &part, began);
        total(stream::iter(jobs.partitions.clone()).map(run).buffer_unordered(concurrency).collect().await)
    }

    async fn run_in(&self, place: Place<'_>, part: &Plan, began: Instant) -> Result<Affected, Refusal> {
        let CommandJobs { selector, command, .. } = &part.jobs;
        if *command == JobCommand::Resume {
            return self.resume_in(place, part, began + LOAD_TIMEOUT).await;
        }
        let is_dry_run = *command == JobCommand::Count;
        let (_guard, worker) = place.enter()?;
        if let Some(key) = &part.lane_key {
            let skipped = Commands(&worker).skip_key(key, is_dry_run).await;
            let SkippedKey { messages, remaining } = skipped.map_err(|why| place.unskippable(why))?;
            if !is_dry_run && messages > 0 {
                self.broker.checkpoints.write_now(&worker).await;
            }
            return Ok(Affected { count: messages, remaining, is_lower_bound: false });
        }
        let selected = Selected::new(&worker, selector.topic.as_deref(), selector.key.as_deref());
        let counted = match command {
            JobCommand::Skip => {
                let skipped = selected.skip().await.map_err(|why| place.unskippable(why))?;
                return Ok(Affected { count: skipped.messages, remaining: skipped.remaining, is_lower_bound: !skipped.is_exact });
            }
            JobCommand::CancelAgain => None,
            _ if began.elapsed() >= SEARCH_TIME => None,
            JobCommand::CountWaiting => Some(selected.count_waiting().await),
            _ => Some(selected.count().await),
        };
        if matches!(command, JobCommand::Cancel | JobCommand::CancelAgain) {
            selected.cancel().await.map_err(|why| place.uncancelled(why))?;
        }
        let count = counted.map_or(0, |counted| counted.messages);
        Ok(Affected { count, remaining: count, is_lower_bound: counted.is_none_or(|counted| !counted.is_exact) })
    }

    async fn resume_in(&self, place: Place<'_>, part: &Plan, deadline: Instant) -> Result<Affected, Refusal> {
        let selector = &part.jobs.selector;
        loop {
            if let Ok((_guard, worker)) = place.enter() {
                let waits = match &part.lane_key {
                    Some(key) => Commands(&worker).resume_key(key).await.map(|count| (count, true)),
                    None => Selected::new(&worker, selector.topic.as_deref(), selector.key.as_deref())
                        .resume()
                        .await
                        .map(|ended| (ended.messages, ended.is_exact)),
                };
                if let Some((count, is_exact)) = waits {
                    if count > 0 {
                        self.broker.checkpoints.write_now(&worker).await;
                    }
                    return Ok(Affected { count, remaining: 0, is_lower_bound: !is_exact });
                }
            }
            if Instant::now() >= deadline {
                return Err(Refusal::busy(format!("{} is not ready: see the status, and repeat the command", place.name())));
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

const fn skip_or_count(is_dry_run: bool) -> JobCommand {
    if is_dry_run { JobCommand::Count } else { JobCommand::Skip }
}

fn of_key(key: &[u8]) -> JobSelector {
    JobSelector::new(None, Some(key.to_vec()))
}

fn total(parts: Vec<Result<Affected, Refusal>>) -> Result<Affected, Refusal> {
    let mut sum = Affected::default();
    for part in parts {
        let part = part?;
        sum.count += part.count;
        sum.remaining += part.remaining;
        sum.is_lower_bound |= part.is_lower_bound;
    }
    Ok(sum)
}

/// A key may name a customer, so only the audit log has it.
fn log(jobs: &CommandJobs, count: u64) {
    let CommandJobs { queue, subscriber, selector, command, .. } = jobs;
    let topic = selector.topic.as_deref().map(hqueue_json::escaped);
    let topic = topic.as_deref();
    let subject = if topic.is_some() { "topic" } else { "key" };
    if *command == JobCommand::Resume {
        tracing::info!(queue, subscriber, topic, waits = count, "{subject} resumed");
    } else if *command == JobCommand::Skip && count > 0 {
        tracing::info!(queue, subscriber, topic, messages = count, "messages of a {subject} skipped by command");
    }
}
