//! `resume`, which ends all waits of a subscriber.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::{TEndedWaits, TErrorCode};
use hqueue_protocol::rpc;
use tokio::time::timeout;

use super::subscriptions::SubscriptionAdmin;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::peer::ask_all;
use crate::peer::calls::CountWaits;
use crate::refusal::Refusal;
use crate::subscription::ResumeVia;
use crate::wire::to_i64;

const RESUME_TIMEOUT: Duration = Duration::from_secs(10);
/// Twice the default session timeout.
const DEPARTURE_TIMEOUT: Duration = Duration::from_secs(20);
/// The count is in memory, so a broker that takes longer is probably down, and must not delay the command.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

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
}
