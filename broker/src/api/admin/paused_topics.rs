//! Pauses and unpauses single topics of a subscriber.

use hqueue_metadata::{SubscriberRecord, check_topics};
use hqueue_protocol::rpc;

use super::subscriptions::{SubscriptionAdmin, UPDATE_TIMEOUT, no_changes};
use crate::api::RequestContext;
use crate::memory::limit;
use crate::refusal::Refusal;

impl SubscriptionAdmin {
    pub async fn pause_topics(&self, context: RequestContext, args: rpc::PauseTopicsArgs) -> Result<(), Refusal> {
        let topics = check(args.topics)?;
        let pause = |record: &mut SubscriberRecord| record.options.pause_topics(&topics).map_err(Refusal::invalid);
        self.change_paused_topics(context, &args.queue_name, &args.subscriber, pause).await
    }

    pub async fn unpause_topics(&self, context: RequestContext, args: rpc::UnpauseTopicsArgs) -> Result<(), Refusal> {
        let topics = check(args.topics)?;
        let unpause = |record: &mut SubscriberRecord| {
            record.options.unpause_topics(&topics);
            Ok(())
        };
        self.change_paused_topics(context, &args.queue_name, &args.subscriber, unpause).await
    }

    /// Returns once every broker has applied the change.
    async fn change_paused_topics(
        &self,
        context: RequestContext,
        queue: &[u8],
        name: &[u8],
        change: impl Fn(&mut SubscriberRecord) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let queue = self.broker.registry.find(queue).await?;
        let name = &*String::from_utf8_lossy(name);
        self.add_for_first_worker(context, &queue, name).await?;
        let _lock = self.records.lock(&queue, name).await?;
        let record = self.records.update(&queue, name, change).await?;
        let paused: Vec<_> = record.options.paused_topics().map(String::from_utf8_lossy).collect();
        tracing::info!(queue = %queue.name, subscriber = name, ?paused, "paused topics changed");
        let args = no_changes(&queue, name);
        let local = self.update_local(context, args.clone()).await;
        let remote = self.broker.router.broadcast_all::<rpc::UpdateSubscriber>(&args, UPDATE_TIMEOUT).await;
        local.and(remote).map_err(|why| {
            Refusal::in_progress(format!("subscriber {name} is changed, but not every broker has confirmed it: {why}"))
        })
    }
}

/// An empty list is rejected, because elsewhere it means all topics.
fn check(topics: Vec<Vec<u8>>) -> Result<Vec<Vec<u8>>, Refusal> {
    if topics.is_empty() {
        return Err(Refusal::invalid("no topic was given"));
    }
    limit::check_filter(Some(&topics))?;
    check_topics(topics).map_err(Refusal::invalid)
}
