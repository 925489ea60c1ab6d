//! `skip`, `resume` and the partitions' part of `cancel`, by topic and key. Such jobs can be in any partition, so the owners of all that the subscriber reads take part.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use hqueue_json::JobSelector;
use hqueue_metadata::Ordering;
use hqueue_protocol::generated::{TEndedWaits, TInterrupted, TJobSelector, TSkippedJobs, TSkippedKey};
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};

use super::delayed_jobs::DelayedJobs;
use super::jobs::{CONCURRENT_PARTITIONS, SEARCH_TIME};
use super::place::{PEER_TIMEOUT, Place, wrong_state};
use super::selector::read_selector;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::peer::ask;
use crate::peer::calls::{
    Affected, CommandJobs, InterruptOwnedKey, Interrupted, JobCommand, OwnedKey, ResumeOwnedKey, Sequences, SkipOwnedKey,
};
use crate::refusal::Refusal;
use crate::subscription::{Selected, SelectedCount, SkippedJobs};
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

impl SelectedJobs {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>, delayed: Arc<DelayedJobs>) -> Self {
        Self { broker, records, delayed }
    }

    pub async fn skip(&self, context: RequestContext, args: rpc::SkipJobsArgs) -> Result<TSkippedJobs, Refusal> {
        let selector = read_selector(TJobSelector { all: None, ..args.selector })?;
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let plan = self.plan(&queue, &args.subscriber, selector.clone(), skip_or_count(args.dry_run)).await?;
        let (skipped, (delayed, is_delayed_exact)) =
            tokio::join!(self.run(&queue, plan), self.delayed.count(context, &queue, selector));
        let Affected { count, remaining, is_lower_bound, .. } = skipped?;
        Ok(TSkippedJobs::new(to_i64(count), to_i64(remaining), !is_lower_bound, delayed, is_delayed_exact))
    }

    pub async fn resume(&self, _: RequestContext, args: rpc::ResumeJobsArgs) -> Result<TEndedWaits, Refusal> {
        let selector = read_selector(TJobSelector { all: None, ..args.selector })?;
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let plan = self.plan(&queue, &args.subscriber, selector, JobCommand::Resume).await?;
        let resumed = self.run(&queue, plan).await?;
        Ok(TEndedWaits::new(to_i64(resumed.count), !resumed.is_lower_bound))
    }

    pub async fn skip_key(&self, _: RequestContext, args: rpc::SkipKeyArgs) -> Result<TSkippedKey, Refusal> {
        let skipped = self.command_key(&args.queue_name, &args.subscriber, args.key, skip_or_count(args.dry_run)).await?;
        Ok(TSkippedKey::new(to_i64(skipped.count), to_i64(skipped.remaining)))
    }

    pub async fn interrupt_key(&self, _: RequestContext, args: rpc::InterruptKeyArgs) -> Result<TInterrupted, Refusal> {
        let command = JobCommand::Interrupt { is_dry_run: args.dry_run };
        let skipped = self.command_key(&args.queue_name, &args.subscriber, args.key, command).await?;
        Ok(TInterrupted::new(to_i64(skipped.count), to_i64(skipped.running), to_i64(skipped.remaining)))
    }

    pub async fn resume_key(&self, _: RequestContext, args: rpc::ResumeKeyArgs) -> Result<TEndedWaits, Refusal> {
        let resumed = self.command_key(&args.queue_name, &args.subscriber, args.key, JobCommand::Resume).await?;
        Ok(TEndedWaits::new(to_i64(resumed.count), !resumed.is_lower_bound))
    }

    /// The methods that take a key in place of a selector require key ordering.
    async fn command_key(&self, queue: &[u8], subscriber: &[u8], key: Vec<u8>, command: JobCommand) -> Result<Affected, Refusal> {
        let queue = self.broker.registry.find(queue).await?;
        let name = String::from_utf8_lossy(subscriber);
        if self.records.require(&queue, &name).await?.options.ordering != Ordering::Key {
            let advice =
                if command == JobCommand::Resume { "resume it without --key" } else { "skip single messages with --partition" };
            return Err(wrong_state(format!("subscriber {name} does not have --ordering key: {advice}")));
        }
        self.run(&queue, self.plan(&queue, subscriber, JobSelector::new(None, Some(key)), command).await?).await
    }

    /// Carries out any command in all partitions of the subscriber.
    pub async fn command(
        &self,
        queue: &Queue,
        subscriber: &str,
        selector: JobSelector,
        command: JobCommand,
        later_puts: Sequences,
    ) -> Result<Affected, Refusal> {
        let plan = self.plan(queue, subscriber.as_bytes(), selector, command).await?;
        self.run(queue, CommandJobs { later_puts, ..plan }).await
    }

    pub async fn command_local(&self, _: RequestContext, jobs: CommandJobs) -> Result<Affected, Refusal> {
        self.run_local(jobs).await
    }

    pub async fn skip_key_local(&self, _: RequestContext, SkipOwnedKey(part): SkipOwnedKey) -> Result<(u64, u64), Refusal> {
        let skipped = self.run_local(CommandJobs::of_key(skip_or_count(part.is_dry_run), part.part)).await?;
        Ok((skipped.count, skipped.remaining))
    }

    pub async fn interrupt_key_local(&self, _: RequestContext, part: InterruptOwnedKey) -> Result<Interrupted, Refusal> {
        let command = JobCommand::Interrupt { is_dry_run: part.is_dry_run };
        let Affected { count, running, remaining, .. } = self.run_local(CommandJobs::of_key(command, part.part)).await?;
        Ok(Interrupted { messages: count, running, remaining })
    }

    pub async fn resume_key_local(&self, _: RequestContext, ResumeOwnedKey(part): ResumeOwnedKey) -> Result<u64, Refusal> {
        Ok(self.run_local(CommandJobs::of_key(JobCommand::Resume, part)).await?.count)
    }

    async fn plan(
        &self,
        queue: &Queue,
        subscriber: &[u8],
        selector: JobSelector,
        command: JobCommand,
    ) -> Result<CommandJobs, Refusal> {
        let subscriber = String::from_utf8_lossy(subscriber).into_owned();
        let record = self.records.require(queue, &subscriber).await?;
        // A script with an unset variable would otherwise skip most jobs.
        let is_too_wide = selector.only_key().is_some_and(<[u8]>::is_empty)
            && record.options.ordering == Ordering::Key
            && record.options.is_keyless_parallel();
        let partitions = if is_too_wide { Vec::new() } else { queue.partitions_or_all(&record.partitions) };
        Ok(CommandJobs { queue: queue.name.to_string(), subscriber, selector, command, partitions, later_puts: Sequences::new() })
    }

    /// Nothing changes if a partition is known to be offline.
    async fn run(&self, queue: &Queue, plan: CommandJobs) -> Result<Affected, Refusal> {
        let router = &self.broker.router;
        let command = plan.command;
        let consequence = match command {
            JobCommand::Count | JobCommand::Skip | JobCommand::Interrupt { .. } => "nothing is skipped",
            JobCommand::Resume => "nothing is resumed",
            JobCommand::CountWaiting => "nothing is retried",
            JobCommand::Cancel | JobCommand::CancelAgain => "no queued job is cancelled",
        };
        let mut parts = Vec::new();
        for (owner, partitions) in router.by_owner(queue, plan.partitions.clone(), consequence)? {
            parts.push(self.run_at(owner, CommandJobs { partitions, ..plan.clone() }));
        }
        let affected = total(join_all(parts).await).map_err(|refusal| {
            let effect = match command {
                JobCommand::Skip | JobCommand::Interrupt { is_dry_run: false } => {
                    "; messages in other partitions may have been skipped"
                }
                JobCommand::Cancel | JobCommand::CancelAgain => "; jobs in other partitions may have been cancelled",
                _ => "",
            };
            Refusal { message: format!("{}{effect}", refusal.message), ..refusal }
        })?;
        log(&plan, affected.count);
        Ok(affected)
    }

    async fn run_at(&self, owner: Option<String>, part: CommandJobs) -> Result<Affected, Refusal> {
        let Some(address) = owner else { return self.run_local(part).await };
        let peer = self.broker.router.peer(&address)?.within(PEER_TIMEOUT);
        let JobCommand::Interrupt { is_dry_run } = part.command else { return ask(&peer, part).await };
        let CommandJobs { queue, subscriber, selector, partitions, .. } = part;
        let part = OwnedKey { queue, subscriber, key: selector.key.unwrap_or_default(), partitions };
        let Interrupted { messages, running, remaining } = ask(&peer, InterruptOwnedKey { part, is_dry_run }).await?;
        Ok(Affected { count: messages, running, remaining, is_lower_bound: false })
    }

    async fn run_local(&self, jobs: CommandJobs) -> Result<Affected, Refusal> {
        let queue = self.broker.registry.find(jobs.queue.as_bytes()).await?;
        let concurrency = match jobs.command {
            JobCommand::Count | JobCommand::CountWaiting => CONCURRENT_PARTITIONS,
            // Each partition may take most of the client's timeout, and none may be left out.
            _ => usize::MAX,
        };
        let began = Instant::now();
        let run = |partition| self.run_in(Place { queue: &queue, subscriber: &jobs.subscriber, partition }, &jobs, began);
        total(stream::iter(jobs.partitions.clone()).map(run).buffer_unordered(concurrency).collect().await)
    }

    async fn run_in(&self, place: Place<'_>, part: &CommandJobs, began: Instant) -> Result<Affected, Refusal> {
        let CommandJobs { selector, command, .. } = part;
        if *command == JobCommand::Resume {
            return self.resume_in(place, part, began + LOAD_TIMEOUT).await;
        }
        let (_guard, worker) = place.enter()?;
        let mut selected = Selected::new(&worker, selector.topic.as_deref(), selector.key.as_deref());
        if *command == JobCommand::CancelAgain {
            selected = selected.only_released(part.later_puts.get(&place.partition).copied().unwrap_or(u64::MAX));
        }
        let skip = async |interrupts, is_dry_run| {
            let skipped = selected.skip(interrupts, is_dry_run).await.map_err(|why| place.unstopped(why))?;
            let SkippedJobs { messages, is_exact, running, remaining } = skipped;
            Ok(Affected { count: messages, running, remaining, is_lower_bound: !is_exact })
        };
        let counted = match *command {
            JobCommand::Skip => return skip(false, false).await,
            JobCommand::Interrupt { is_dry_run } => return skip(true, is_dry_run).await,
            JobCommand::CancelAgain => None,
            _ if began.elapsed() >= SEARCH_TIME => None,
            JobCommand::CountWaiting => Some(selected.count_waiting().await),
            _ => Some(selected.count().await),
        };
        if matches!(command, JobCommand::Cancel | JobCommand::CancelAgain) {
            selected.cancel().await.map_err(|why| place.unstopped(why))?;
        }
        let count = counted.map_or(0, |counted| counted.messages);
        Ok(Affected { count, running: 0, remaining: count, is_lower_bound: counted.is_none_or(|counted| !counted.is_exact) })
    }

    async fn resume_in(&self, place: Place<'_>, part: &CommandJobs, deadline: Instant) -> Result<Affected, Refusal> {
        let selector = &part.selector;
        loop {
            if let Ok((_guard, worker)) = place.enter() {
                let selected = Selected::new(&worker, selector.topic.as_deref(), selector.key.as_deref());
                if let Some(SelectedCount { messages: count, is_exact }) = selected.resume().await {
                    if count > 0 {
                        self.broker.checkpoints.write_now(&worker).await;
                    }
                    return Ok(Affected { count, is_lower_bound: !is_exact, ..Affected::default() });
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

fn total(parts: Vec<Result<Affected, Refusal>>) -> Result<Affected, Refusal> {
    let mut sum = Affected::default();
    for part in parts {
        let part = part?;
        sum.count += part.count;
        sum.running += part.running;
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
    } else if matches!(command, JobCommand::Skip | JobCommand::Interrupt { is_dry_run: false }) && count > 0 {
        tracing::info!(queue, subscriber, topic, messages = count, "messages of a {subject} skipped by command");
    }
}
