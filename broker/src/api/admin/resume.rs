//! `resume`, which ends the waits of a subscriber or of one of its keys.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use hqueue_metadata::Ordering;
use hqueue_protocol::generated::{TEndedWaits, TErrorCode};
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep, timeout};

use super::subscriptions::SubscriptionAdmin;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::api::{CONCURRENT_REQUESTS, RequestContext};
use crate::catalog::Queue;
use crate::cluster::Feature;
use crate::peer::calls::{CountWaits, ResumeOwnedKey};
use crate::peer::{ask, ask_all};
use crate::refusal::Refusal;
use crate::subscription::{Commands, ResumeVia};
use crate::wire::to_i64;

const RESUME_TIMEOUT: Duration = Duration::from_secs(10);
/// Twice the default session timeout.
const DEPARTURE_TIMEOUT: Duration = Duration::from_secs(20);
/// The count is in memory, so a broker that takes longer is probably down, and must not delay the command.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a partition may take to load its record. It is less than the time for which another broker waits.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct Resumes {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    subscriptions: Arc<SubscriptionAdmin>,
}

impl Resumes {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>, subscriptions: Arc<SubscriptionAdmin>) -> Self {
        Self { broker, records, subscriptions }
    }

    /// Like [`resume`](Self::resume). The waits are counted first, because a broker ends them as soon as it sees the record.
    pub async fn end_waits(&self, context: RequestContext, args: rpc::EndWaitsArgs) -> Result<TEndedWaits, Refusal> {
        let rpc::EndWaitsArgs { queue_name, subscriber } = args;
        let queue = self.broker.registry.find(&queue_name).await?;
        let question =
            CountWaits { queue: queue.name.to_string(), subscriber: String::from_utf8_lossy(&subscriber).into_owned() };
        let remote = timeout(COUNT_TIMEOUT, ask_all(&self.broker.router, question.clone())).await;
        let is_exact = remote.as_ref().is_ok_and(|(_, failures)| failures.is_empty())
            && self.broker.router.is_online(&queue, &queue.partitions_or_all(&[]));
        let waits = self.count_waits(context, question).await? + remote.unwrap_or_default().0.iter().sum::<u64>();
        self.resume(context, rpc::ResumeSubscriberArgs { queue_name, subscriber }).await?;
        Ok(TEndedWaits::new(to_i64(waits), is_exact))
    }

    pub async fn count_waits(&self, _: RequestContext, question: CountWaits) -> Result<u64, Refusal> {
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        let Ok(subscription) = queue.subscription(&question.subscriber) else { return Ok(0) };
        Ok(subscription.workers().iter().map(|worker| worker.waits_to_end()).sum())
    }

    /// Resumes delivery, and ends the waits on every broker. A partition that has no owner finds the command in the record later.
    pub async fn resume(&self, context: RequestContext, args: rpc::ResumeSubscriberArgs) -> Result<(), Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        self.records.note_resume(&queue, &String::from_utf8_lossy(&args.subscriber)).await?;
        self.subscriptions.set_paused(&args.queue_name, &args.subscriber, false).await?;
        self.resume_local(context, args.clone()).await?;
        let Some(cluster) = self.broker.router.placement().cluster() else { return Ok(()) };
        let members = cluster.members.brokers();
        let mut silent = Vec::new();
        for (broker, result) in self.broker.router.broadcast::<rpc::ResumeSubscriber>(&args, RESUME_TIMEOUT).await {
            match result {
                Err(refusal) if refusal.code == TErrorCode::OFFLINE => silent.push((broker, refusal)),
                other => other?,
            }
        }
        // A broker that has just died is a member until its session ends.
        let may_be_blocked = |(broker, _): &&(String, Refusal)| {
            let current = cluster.members.brokers();
            current.get(broker).zip(members.get(broker)).is_some_and(|(now, before)| now.session == before.session)
                && queue.assignment().is_some_and(|assignment| assignment.partitions_of(broker).next().is_some())
        };
        self.broker.registry.wait_until(DEPARTURE_TIMEOUT, || !silent.iter().any(|peer| may_be_blocked(&peer))).await;
        let Some((broker, why)) = silent.iter().find(may_be_blocked) else { return Ok(()) };
        let name = String::from_utf8_lossy(&args.subscriber);
        Err(Refusal::offline(format!(
            "subscriber {name} is resumed, but may still be blocked on {broker}; repeat the command: {why}"
        )))
    }

    pub async fn resume_local(&self, _: RequestContext, args: rpc::ResumeSubscriberArgs) -> Result<(), Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let name = &*String::from_utf8_lossy(&args.subscriber);
        if let Ok(subscription) = queue.subscription(name) {
            subscription.resume(ResumeVia::Call, self.records.last_resume(&queue, name).await?);
            // The waits would come back after a crash until their end is stored.
            subscription.store_checkpoints().await;
        }
        Ok(())
    }

    /// Ends the wait of a key, which can have messages in any partition. Nothing changes if one is known to be offline.
    pub async fn resume_key(&self, context: RequestContext, args: rpc::ResumeKeyArgs) -> Result<TEndedWaits, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let subscriber = String::from_utf8_lossy(&args.subscriber).into_owned();
        let record = self.records.require(&queue, &subscriber).await?;
        if record.options.ordering != Ordering::Key {
            let message = format!("subscriber {subscriber} does not have --ordering key: resume it without --key");
            return Err(Refusal::new(TErrorCode::WRONG_STATE, message));
        }
        let router = &self.broker.router;
        router.placement().require_of_running(Feature::RESUME_KEY)?;
        let all = ResumeOwnedKey { queue: queue.name.to_string(), subscriber, key: args.key, partitions: Vec::new() };
        let mut parts = Vec::new();
        for (owner, partitions) in router.by_owner(&queue, queue.partitions_or_all(&record.partitions), "nothing is resumed")? {
            parts.push(self.resume_key_at(context, owner, ResumeOwnedKey { partitions, ..all.clone() }));
        }
        let waits = join_all(parts).await.into_iter().sum::<Result<u64, Refusal>>()?;
        tracing::info!(queue = all.queue, subscriber = all.subscriber, waits, "key resumed");
        Ok(TEndedWaits::new(to_i64(waits), true))
    }

    async fn resume_key_at(&self, context: RequestContext, owner: Option<String>, part: ResumeOwnedKey) -> Result<u64, Refusal> {
        let Some(address) = owner else { return self.resume_key_local(context, part).await };
        let peer = self.broker.router.peer(&address)?.dedicated(RESUME_TIMEOUT);
        let too_old =
            || Refusal::new(TErrorCode::WRONG_STATE, format!("broker {address} does not support resume --key: upgrade it"));
        ask(&peer, part).await?.ok_or_else(too_old)
    }

    pub async fn resume_key_local(&self, _: RequestContext, part: ResumeOwnedKey) -> Result<u64, Refusal> {
        let queue = self.broker.registry.find(part.queue.as_bytes()).await?;
        let deadline = Instant::now() + LOAD_TIMEOUT;
        let resume = |partition| self.resume_key_in(&queue, partition, &part, deadline);
        let ended: Vec<_> =
            stream::iter(part.partitions.clone()).map(resume).buffer_unordered(CONCURRENT_REQUESTS).collect().await;
        ended.into_iter().sum()
    }

    async fn resume_key_in(
        &self,
        queue: &Queue,
        partition: i16,
        part: &ResumeOwnedKey,
        deadline: Instant,
    ) -> Result<u64, Refusal> {
        loop {
            // A handover waits for the guard.
            if let Some(_guard) = queue.ownership.enter(partition)
                && let Some(worker) = queue.worker(&part.subscriber, partition)
                && let Some(waits) = Commands(&worker).resume_key(&part.key).await
            {
                if waits > 0 {
                    self.broker.checkpoints.write_now(&worker).await;
                }
                return Ok(waits);
            }
            if Instant::now() >= deadline {
                let place = format!("partition {partition} of subscriber {}", part.subscriber);
                return Err(Refusal::busy(format!("{place} is not ready: see the status, and repeat the command")));
            }
            sleep(RETRY_DELAY).await;
        }
    }
}
