//! Commands about individual messages: `explain`, `skip`, `resend` and the dead-letter commands.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::{
    TDeadLetterID, TErrorCode, TExplanation, TKeptLetter, TMessageID, TOffered, TRedriven, TResent,
};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::{JobId, rpc};
use tokio::time::timeout;

use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::dead_letters::{self, DeadLetters, Location, Redrives, Selection};
use crate::explain::Explainer;
use crate::memory::{Budget, Tenant, cost};
use crate::partition::{Found, look_up};
use crate::peer::Access;
use crate::peer::calls::{FindFormerLetters, FormerLetter, RemoveAccepted};
use crate::peer::job_calls::{ChangeLetters, ChangedLetters, OfferRetries};
use crate::refusal::Refusal;
use crate::subscription::{Commands, Unaccepted, Unskippable};
use crate::wire::{read_id, wire_id};

/// For a forwarded command that may wait for a call to the subscriber.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(55);
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct MessageAdmin {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    dead_letters: DeadLetters,
    redrives: Redrives,
}

impl MessageAdmin {
    pub fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>, dead_letters: DeadLetters, redrives: Budget) -> Self {
        Self { records, dead_letters, redrives: Redrives::new(redrives), broker }
    }

    pub const fn explainer(&self) -> Explainer<'_> {
        Explainer::new(&self.dead_letters)
    }

    pub async fn explain(&self, context: RequestContext, args: rpc::ExplainMessageArgs) -> Result<TExplanation, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let id = read_id(&args.id)?;
        if let Some(owner) = self.broker.router.owner(context.origin, &queue, args.partition, Access::Write).await? {
            return Ok(owner.call::<rpc::ExplainMessage>(&args).await?);
        }
        let subscriber = String::from_utf8_lossy(&args.subscriber);
        let subscriber = Some(&*subscriber).filter(|name| !name.is_empty());
        if let Some(name) = subscriber.filter(|name| queue.subscription(name).is_err()) {
            // It may exist and read none of this broker's partitions.
            self.records.require(&queue, name).await?;
        }
        self.explainer().explain(&queue, args.partition, id, subscriber).await
    }

    /// Dead-letters the message that blocks a partition, and returns its id.
    pub async fn skip(&self, context: RequestContext, args: rpc::SkipMessageArgs) -> Result<TMessageID, Refusal> {
        let (queue, partition) = (self.broker.registry.find(&args.queue_name).await?, args.partition);
        let expected = Some(&args.expected_id).filter(|id| !id.is_empty()).map(|id| id.parse::<MessageId>());
        let expected = expected.transpose().map_err(Refusal::invalid)?;
        if let Some(owner) = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await? {
            return Ok(owner.dedicated(FORWARD_TIMEOUT).call::<rpc::SkipMessage>(&args).await?);
        }
        let name = &*String::from_utf8_lossy(&args.subscriber);
        if !self.records.require(&queue, name).await?.reads(partition) {
            return Err(Refusal::invalid(format!("subscriber {name} does not read partition {partition}")));
        }
        let place = format!("partition {partition} of subscriber {name}");
        // A handover waits for the guard.
        let (Some(_guard), Some(worker)) = (queue.ownership.enter(partition), queue.worker(name, partition)) else {
            return Err(Refusal::offline(format!("{place} is not being delivered: see the status")));
        };
        // No message has the highest id, so expecting it only reveals the blocking one.
        let id = match Commands(&worker).skip(if args.dry_run { Some(MessageId::MAX) } else { expected }).await {
            Ok(id) => id,
            Err(Unskippable::Other(id)) if args.dry_run && expected.is_none_or(|expected| expected == id) => {
                return Ok(wire_id(id));
            }
            Err(Unskippable::Other(id)) => {
                return Err(wrong_state(format!("nothing is skipped: another message, {id}, blocks {place}")));
            }
            Err(Unskippable::NothingBlocks) => return Err(wrong_state(format!("nothing is skipped: no message blocks {place}"))),
            Err(Unskippable::NoDeadLetterQueue) => {
                return Err(wrong_state(format!(
                    "queue {} has no dead-letter queue: seek past the message with --discard-waiting instead",
                    queue.name
                )));
            }
            Err(Unskippable::NotStored(reason)) => return Err(Refusal::busy(format!("the dead letter is not stored: {reason}"))),
        };
        self.broker.checkpoints.write_now(&worker).await;
        let job_id = JobId::Stored { partition, id };
        tracing::info!(queue = %queue.name, subscriber = name, partition, %id, %job_id, "message skipped by command");
        Ok(wire_id(id))
    }

    /// Pushes a message that the subscriber has finished once more, as a redrive pushes a dead letter.
    pub async fn resend(&self, context: RequestContext, args: rpc::ResendMessageArgs) -> Result<TResent, Refusal> {
        let (queue, partition, id) = (self.broker.registry.find(&args.queue_name).await?, args.partition, read_id(&args.id)?);
        if let Some(owner) = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await? {
            return Ok(owner.dedicated(FORWARD_TIMEOUT).call::<rpc::ResendMessage>(&args).await?);
        }
        let name = &*String::from_utf8_lossy(&args.subscriber);
        if !self.records.require(&queue, name).await?.reads(partition) {
            return Err(Refusal::invalid(format!("subscriber {name} does not read partition {partition}")));
        }
        let Some(worker) = queue.worker(name, partition) else {
            return Err(Refusal::offline(format!("partition {partition} is not being delivered to {name}: see the status")));
        };
        let memory = timeout(MEMORY_TIMEOUT, self.redrives.memory.reserve(Tenant::of(queue.name.as_str()), cost::REDRIVE)).await;
        let _memory = memory.map_err(|_| Refusal::busy("too many redrives are running: try again"))?;
        let Found::Stored(slice) = look_up(&*queue.store, partition, id).await? else {
            return Err(Refusal::not_found(format!("partition {partition} of queue {} has no message {id}", queue.name)));
        };
        let not_sent = |why: &str| Err(wrong_state(format!("message {id} was not sent: {why}")));
        let message = slice.messages().flatten().next();
        if !message.as_ref().is_some_and(|message| worker.filter().wants(message)) {
            return not_sent("the subscriber's filter excludes it");
        } else if !Commands(&worker).standing(id, message.as_ref()).await.is_finished {
            return not_sent("the subscriber has not finished it yet, and explain shows why");
        }
        // An offline dead-letter queue is no reason to refuse.
        let letters = self.dead_letters.find(&queue, partition, id).await.unwrap_or_default();
        if letters.iter().any(|letter| letter.subscriber.as_ref() == Some(&args.subscriber)) {
            return not_sent("it is a dead letter, so redrive it");
        }
        match Commands(&worker).resend(slice).await {
            Ok(is_accepted) => Ok(TResent::new(is_accepted, !is_accepted, None)),
            Err(Unaccepted::Failed(error)) => Ok(TResent::new(false, false, error)),
            Err(Unaccepted::Untried(why)) => Err(wrong_state(format!("message {id} cannot be delivered now: {why}"))),
        }
    }

    pub async fn redrive(&self, context: RequestContext, args: rpc::RedriveDeadLettersArgs) -> Result<TRedriven, Refusal> {
        self.redrive_from::<rpc::RedriveDeadLetters>(context, &args, &args.queue_name, &args.subscriber, &args.ids, None).await
    }

    pub async fn continue_redrive(&self, context: RequestContext, args: rpc::ContinueRedriveArgs) -> Result<TRedriven, Refusal> {
        let from = Some(read_id(&args.resume_id)?);
        self.redrive_from::<rpc::ContinueRedrive>(context, &args, &args.queue_name, &args.subscriber, &args.ids, from).await
    }

    /// Forwards `args` if another broker owns the dead-letter queue.
    async fn redrive_from<M: rpc::Method<Success = TRedriven>>(
        &self,
        context: RequestContext,
        args: &M::Args,
        queue: &[u8],
        subscriber: &[u8],
        ids: &[TDeadLetterID],
        from: Option<MessageId>,
    ) -> Result<TRedriven, Refusal> {
        let (queue, subscriber) = (self.broker.registry.find(queue).await?, String::from_utf8_lossy(subscriber));
        let record = self.records.require(&queue, &subscriber).await?;
        match self.dead_letters.locate(context.origin, &queue).await? {
            Location::Absent => Ok(TRedriven::new(0, false, None, 0, None)),
            Location::Local(letters) => {
                let own = self.dead_letters.own_letters(&letters, subscriber.as_bytes()).await?;
                let selection = Selection::new(&letters, own, &subscriber, ids, from)?;
                self.redrives.run(&self.broker.router, &queue, &record, selection).await
            }
            Location::Remote(owner) => Ok(owner.dedicated(FORWARD_TIMEOUT).call::<M>(args).await?),
        }
    }

    pub async fn drop_dead_letters(&self, context: RequestContext, args: rpc::DropDeadLettersArgs) -> Result<i32, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let subscriber = String::from_utf8_lossy(&args.subscriber);
        let dropped = match self.dead_letters.locate(context.origin, &queue).await? {
            Location::Absent => 0,
            Location::Local(letters) => {
                let own = self.dead_letters.own_letters(&letters, &args.subscriber).await?;
                let confirmation = dead_letters::Confirmation::new(&self.broker.router, &queue, &subscriber);
                Selection::new(&letters, own, &subscriber, &args.ids, None)?.remove(confirmation).await?
            }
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

    pub async fn locate_dead_letters(
        &self,
        context: RequestContext,
        args: rpc::LocateDeadLettersArgs,
    ) -> Result<Vec<TDeadLetterID>, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        match self.dead_letters.locate(context.origin, &queue).await? {
            Location::Absent => Ok(Vec::new()),
            Location::Local(letters) => {
                self.dead_letters.own_letters(&letters, &args.subscriber).await?;
                dead_letters::locate_local(&letters, &args.subscriber, &args.ids).await
            }
            Location::Remote(owner) => Ok(owner.call::<rpc::LocateDeadLetters>(&args).await?),
        }
    }

    /// 0.1.6 calls this for a single letter.
    pub async fn add_dead_letter(&self, context: RequestContext, args: rpc::AddDeadLetterArgs) -> Result<(), Refusal> {
        let letters = self.broker.registry.find(&args.queue_name).await?;
        self.dead_letters.add(context.origin, &letters, vec![args.letter]).await
    }

    pub async fn add_dead_letters(&self, context: RequestContext, args: rpc::AddDeadLettersArgs) -> Result<(), Refusal> {
        let letters = self.broker.registry.find(&args.queue_name).await?;
        self.dead_letters.add(context.origin, &letters, args.letters).await
    }

    pub async fn remove_accepted(&self, context: RequestContext, accepted: RemoveAccepted) -> Result<(), Refusal> {
        self.dead_letters.remove_accepted(context.origin, accepted).await
    }

    pub async fn find_dead_letters(
        &self,
        context: RequestContext,
        args: rpc::FindDeadLettersArgs,
    ) -> Result<Vec<TKeptLetter>, Refusal> {
        let letters = self.broker.registry.find(&args.queue_name).await?;
        // The index is empty or outdated until this broker has claimed the partition.
        if let Some(owner) = self.broker.router.owner(context.origin, &letters, 0, Access::Write).await? {
            return Ok(owner.call::<rpc::FindDeadLetters>(&args).await?);
        }
        let name = letters.name.dead_letter_of().unwrap_or_else(|| letters.name.clone());
        let queue = self.broker.registry.find(name.as_str().as_bytes()).await?;
        dead_letters::find_local(&queue, &letters, args.partition, read_id(&args.id)?).await
    }

    pub async fn find_former_letters(
        &self,
        context: RequestContext,
        question: FindFormerLetters,
    ) -> Result<Vec<FormerLetter>, Refusal> {
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        self.dead_letters.find_former(context.origin, &queue, question.partition, question.id).await
    }

    pub async fn change_letters(&self, context: RequestContext, question: ChangeLetters) -> Result<ChangedLetters, Refusal> {
        self.broker.change_letters(context.origin, question).await
    }

    pub async fn offer_retries(&self, _: RequestContext, question: OfferRetries) -> Result<String, Refusal> {
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        serde_json::to_string(&dead_letters::offer_retries_local(&queue, question).await?).map_err(Refusal::failed)
    }

    pub async fn offer_letters(&self, _: RequestContext, args: rpc::OfferLettersArgs) -> Result<TOffered, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        dead_letters::offer_local(&queue, args).await
    }
}

fn wrong_state(message: String) -> Refusal {
    Refusal::new(TErrorCode::WRONG_STATE, message)
}
