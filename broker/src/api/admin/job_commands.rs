//! `skip --interrupt --id`, which stops a job, and `resume --id`, which runs one now. The owner of its partition carries them out.

use std::sync::Arc;

use hqueue_protocol::generated::{TEndedWaits, TInterrupted};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};

use super::place::{PEER_TIMEOUT, Place};
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::partition::{Found, look_up};
use crate::peer::Access;
use crate::refusal::Refusal;
use crate::subscription::{Commands, Unstopped};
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
        let result = Box::pin(Commands(&worker).skip_job(&message, args.dry_run)).await.map_err(|why| place.unstopped(why))?;
        if !args.dry_run && result.messages > 0 {
            tracing::info!(queue = %queue.name, subscriber, partition, %id, job_id = %job_id(&message), "message interrupted by command");
        }
        Ok(TInterrupted::new(to_i64(result.messages), to_i64(result.running), to_i64(result.remaining)))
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
        let was_waiting = resumed.ok_or_else(|| place.unstopped(Unstopped::NotYet))?;
        if was_waiting {
            self.broker.checkpoints.write_now(&worker).await;
            tracing::info!(queue = %queue.name, subscriber, partition, %id, job_id = %job_id(&message), "message resumed");
        }
        Ok(TEndedWaits::new(i64::from(was_waiting), true))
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

fn only_message(slice: &StoredSlice) -> Result<StoredMessage<'_>, Refusal> {
    slice.messages().flatten().next().ok_or_else(|| Refusal::failed(format!("message {} is damaged", slice.first)))
}
