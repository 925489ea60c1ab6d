//! Commands about individual messages: `explain` and the dead-letter commands.

use std::sync::Arc;

use hqueue_protocol::generated::{TExplanation, TKeptLetter, TRedriven};
use hqueue_protocol::rpc;

use super::RequestContext;
use super::subscriber_records::SubscriberRecords;
use crate::catalog::QueueRegistry;
use crate::dead_letters::{self, DeadLetters, Location};
use crate::explain::Explainer;
use crate::refusal::Refusal;
use crate::routing::{Access, Router};
use crate::wire::read_id;

#[derive(Debug)]
pub struct MessageAdmin {
    registry: Arc<QueueRegistry>,
    router: Arc<Router>,
    records: Arc<SubscriberRecords>,
    dead_letters: DeadLetters,
}

impl MessageAdmin {
    pub(super) fn new(
        registry: Arc<QueueRegistry>,
        router: Arc<Router>,
        records: Arc<SubscriberRecords>,
        dead_letters: DeadLetters,
    ) -> Self {
        Self { registry, router, records, dead_letters }
    }

    pub async fn explain(&self, context: RequestContext, args: rpc::ExplainMessageArgs) -> Result<TExplanation, Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        let id = read_id(&args.id)?;
        if let Some(owner) = self.router.owner(context.origin, &queue, args.partition, Access::Write).await? {
            return Ok(owner.call::<rpc::ExplainMessage>(&args).await?);
        }
        let subscriber = String::from_utf8_lossy(&args.subscriber);
        let subscriber = Some(&*subscriber).filter(|name| !name.is_empty());
        if let Some(name) = subscriber.filter(|name| queue.subscription(name).is_err()) {
            // It may exist and read none of this broker's partitions.
            self.records.require(&queue, name).await?;
        }
        Explainer::new(&self.dead_letters).explain(&queue, args.partition, id, subscriber).await
    }

    pub async fn redrive(&self, context: RequestContext, args: rpc::RedriveDeadLettersArgs) -> Result<TRedriven, Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        let subscriber = String::from_utf8_lossy(&args.subscriber);
        self.records.require(&queue, &subscriber).await?;
        match self.dead_letters.locate(context.origin, &queue).await? {
            Location::Absent => Ok(TRedriven { accepted: Some(0), more: Some(false), error: None }),
            Location::Local(letters) => dead_letters::redrive(&self.router, &letters, &queue, &subscriber, &args.ids).await,
            Location::Remote(owner) => Ok(owner.call::<rpc::RedriveDeadLetters>(&args).await?),
        }
    }

    pub async fn drop_dead_letters(&self, context: RequestContext, args: rpc::DropDeadLettersArgs) -> Result<i32, Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        let subscriber = String::from_utf8_lossy(&args.subscriber);
        let dropped = match self.dead_letters.locate(context.origin, &queue).await? {
            Location::Absent => 0,
            Location::Local(letters) => dead_letters::drop_local(&letters, &subscriber, &args.ids).await?,
            Location::Remote(owner) => return Ok(owner.call::<rpc::DropDeadLetters>(&args).await?),
        };
        if dropped == 0 {
            // A deleted subscriber can still have dead letters, so the name is only checked when there are none.
            self.records.require(&queue, &subscriber).await?;
        } else {
            tracing::info!(queue = %queue.name, subscriber = &*subscriber, dropped, "dead letters dropped by command");
        }
        Ok(dropped)
    }

    pub async fn add_dead_letter(&self, context: RequestContext, args: rpc::AddDeadLetterArgs) -> Result<(), Refusal> {
        let letters = self.registry.find(&args.queue_name).await?;
        self.dead_letters.add(context.origin, &letters, args.letter).await
    }

    pub async fn find_dead_letters(
        &self,
        _: RequestContext,
        args: rpc::FindDeadLettersArgs,
    ) -> Result<Vec<TKeptLetter>, Refusal> {
        let letters = self.registry.find(&args.queue_name).await?;
        dead_letters::find_local(&letters, args.partition, read_id(&args.id)?).await
    }

    pub async fn redeliver(&self, _: RequestContext, args: rpc::RedeliverArgs) -> Result<i32, Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        dead_letters::redeliver_local(&queue, &String::from_utf8_lossy(&args.subscriber), args.partition, &args.messages).await
    }
}
