//! `skip --interrupt`, which stops jobs, and `resume --id`, which runs one now. The owners of their partitions carry them out.

use std::sync::Arc;

use futures_util::future::join_all;
use hqueue_metadata::Ordering;
use hqueue_protocol::generated::{TEndedWaits, TInterrupted};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};

use super::place::{PEER_TIMEOUT, Place, not_keyed};
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::partition::{Found, look_up};
use crate::peer::calls::InterruptOwnedKey;
use crate::peer::{Access, ask};
use crate::refusal::Refusal;
use crate::subscription::{Commands, Interrupted, KeyUnskippable, Uninterrupted};
use crate::wire::{job_id, read_id, to_i64};

#[derive(Debug)]
pub struct JobCommands {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
}

impl JobCommands {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>) -> Self {
        Self { broker, records }
    }

    pub async fn interrupt(&self, context: RequestContext, args: rpc::InterruptMessageArgs) -> Result<TInterrupted, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let id = read_id(&args.id)?;
        let partition = args.partition;
        if let Some(owner) = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await? {
            return Ok(owner.dedicated(PEER_TIMEOUT).call::<rpc::InterruptMessage>(&args).await?);
        }
        let subscriber = &*String::from_utf8_lossy(&args.subscriber);
        let place = Place { queue: &queue, subscriber, partition };
        let slice = self.fetch(place, id).await?;
        let (_guard, worker) = place.enter()?;
        let message = only_message(&slice)?;
        let result = Box::pin(Commands(&worker).interrupt(&message, args.dry_run)).await.map_err(|why| place.refusal(why))?;
        if !args.dry_run && result.messages > 0 {
            tracing::info!(queue = %queue.name, subscriber, partition, %id, job_id = %job_id(&message), "message interrupted by command");
        }
        Ok(to_wire(result))
    }

    pub async fn resume(&self, context: RequestContext, args: rpc::ResumeMessageArgs) -> Result<TEndedWaits, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let id = read_id(&args.id)?;
        let partition = args.partition;
        if let Some(owner) = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await? {
            return Ok(owner.within(PEER_TIMEOUT).call::<rpc::ResumeMessage>(&args).await?);
        }
        let subscriber = &*String::from_utf8_lossy(&args.subscriber);
        let place = Place { queue: &queue, subscriber, partition };
        let slice = self.fetch(place, id).await?;
        let (_guard, worker) = place.enter()?;
        let message = only_message(&slice)?;
        let resumed = Commands(&worker).resume_message(&message).await;
        let was_waiting = resumed.ok_or_else(|| place.refusal(KeyUnskippable::NotYet.into()))?;
        if was_waiting {
            self.broker.checkpoints.write_now(&worker).await;
            tracing::info!(queue = %queue.name, subscriber, partition, %id, job_id = %job_id(&message), "message resumed");
        }
        Ok(TEndedWaits::new(i64::from(was_waiting), true))
    }

    /// Nothing is interrupted if a partition is known to be offline.
    pub async fn interrupt_key(&self, context: RequestContext, args: rpc::InterruptKeyArgs) -> Result<TInterrupted, Refusal> {
        let rpc::InterruptKeyArgs { queue_name, subscriber, key, dry_run: is_dry_run } = args;
        let queue = self.broker.registry.find(&queue_name).await?;
        let subscriber = String::from_utf8_lossy(&subscriber).into_owned();
        let record = self.records.require(&queue, &subscriber).await?;
        if record.options.ordering != Ordering::Key {
            return Err(not_keyed(&subscriber));
        }
        let router = &self.broker.router;
        let all = InterruptOwnedKey { queue: queue.name.to_string(), subscriber, key, is_dry_run, partitions: Vec::new() };
        let mut parts = Vec::new();
        for (owner, partitions) in router.by_owner(&queue, queue.partitions_or_all(&record.partitions), "nothing is skipped")? {
            parts.push(self.interrupt_key_at(context, owner, InterruptOwnedKey { partitions, ..all.clone() }));
        }
        let result = total(join_all(parts).await).map_err(|refusal| {
            let effect = if is_dry_run { "" } else { "; messages in other partitions may have been skipped" };
            Refusal { message: format!("{}{effect}", refusal.message), ..refusal }
        })?;
        let messages = result.messages;
        if !is_dry_run && messages > 0 {
            tracing::info!(queue = all.queue, subscriber = all.subscriber, messages, "messages of a key interrupted by command");
        }
        Ok(to_wire(result))
    }

    async fn interrupt_key_at(
        &self,
        context: RequestContext,
        owner: Option<String>,
        part: InterruptOwnedKey,
    ) -> Result<Interrupted, Refusal> {
        let Some(address) = owner else { return self.interrupt_key_local(context, part).await };
        let peer = self.broker.router.peer(&address)?.dedicated(PEER_TIMEOUT);
        ask(&peer, part).await
    }

    pub async fn interrupt_key_local(&self, _: RequestContext, part: InterruptOwnedKey) -> Result<Interrupted, Refusal> {
        let InterruptOwnedKey { queue, subscriber, key, is_dry_run, partitions } = part;
        let queue = self.broker.registry.find(queue.as_bytes()).await?;
        let mut parts = Vec::new();
        for partition in partitions {
            parts.push(Place { queue: &queue, subscriber: &subscriber, partition }.interrupt_key(&key, is_dry_run));
        }
        total(join_all(parts).await)
    }

    async fn fetch(&self, place: Place<'_>, id: MessageId) -> Result<StoredSlice, Refusal> {
        let Place { queue, subscriber, partition } = place;
        if !self.records.require(queue, subscriber).await?.reads(partition) {
            return Err(Refusal::invalid(format!("subscriber {subscriber} does not read partition {partition}")));
        }
        match look_up(&*queue.store, partition, id).await? {
            Found::Stored(slice) => Ok(slice),
            _ => Err(Refusal::not_found(format!("partition {partition} of queue {} has no message {id}", queue.name))),
        }
    }
}

impl Place<'_> {
    async fn interrupt_key(self, key: &[u8], is_dry_run: bool) -> Result<Interrupted, Refusal> {
        let (_guard, worker) = self.enter()?;
        Commands(&worker).interrupt_key(key, is_dry_run).await.map_err(|why| self.refusal(why))
    }

    fn refusal(self, why: Uninterrupted) -> Refusal {
        match why {
            Uninterrupted::Unskippable(why) => self.unskippable(why),
            Uninterrupted::NotStored(reason) => Refusal::busy(format!(
                "no handler was cancelled in {}, and a restart would undo the skip, because {reason}; repeat the command",
                self.name()
            )),
        }
    }
}

fn only_message(slice: &StoredSlice) -> Result<StoredMessage<'_>, Refusal> {
    slice.messages().flatten().next().ok_or_else(|| Refusal::failed(format!("message {} is damaged", slice.first)))
}

fn total(parts: Vec<Result<Interrupted, Refusal>>) -> Result<Interrupted, Refusal> {
    let mut sum = Interrupted::default();
    for part in parts {
        let part = part?;
        sum.messages += part.messages;
        sum.running += part.running;
        sum.remaining += part.remaining;
    }
    Ok(sum)
}

fn to_wire(result: Interrupted) -> TInterrupted {
    TInterrupted::new(to_i64(result.messages), to_i64(result.running), to_i64(result.remaining))
}
