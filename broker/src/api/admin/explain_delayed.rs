//! Explains a delayed put by its handle, before and after its release.

use std::sync::Arc;

use hqueue_protocol::JobId;
use hqueue_protocol::generated::TExplanation;
use hqueue_protocol::rpc;
use hqueue_protocol::text::trim;
use hqueue_storage::delayed::Handle;

use super::messages::MessageAdmin;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::explain::{DelayedMessage, JobOutcome, Release, ReleaseFinder};
use crate::peer::Access;
use crate::refusal::Refusal;
use crate::time::Moment;
use crate::wire::wire_id;

#[derive(Debug)]
pub struct DelayedExplainer {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    messages: Arc<MessageAdmin>,
    finder: ReleaseFinder,
}

impl DelayedExplainer {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>, messages: Arc<MessageAdmin>) -> Self {
        Self { broker, records, messages, finder: ReleaseFinder::new() }
    }

    pub async fn explain(&self, context: RequestContext, args: rpc::ExplainDelayedArgs) -> Result<TExplanation, Refusal> {
        let (handle, index) = parse(&args.handle)?;
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let partition = handle.partition();
        if partition >= queue.partitions() {
            return Err(Refusal::not_found(format!("the handle {handle} does not belong to queue {}", queue.name)));
        }
        if let Some(owner) = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await? {
            return Ok(owner.call::<rpc::ExplainDelayed>(&args).await?);
        }
        if !args.subscriber.is_empty() {
            self.records.require(&queue, &String::from_utf8_lossy(&args.subscriber)).await?;
        }
        let job = JobId::Delayed { partition, handle: handle.to_string(), index };
        let release = self.locate(&queue, handle, index).await?;
        let outcome = JobOutcome::of_release(&release);
        let without_message = |state: &str, text: &str| TExplanation {
            queue_name: Some(queue.wire_name()),
            partition: Some(partition),
            id: None,
            state: Some(state.to_owned()),
            text: Some(text.to_owned()),
            topic: None,
            subscriptions: Some(Vec::new()),
            deliver_at_ms: None,
            job_i_d: Some(job.to_string()),
            outcome: Some(outcome.state.name().to_owned()),
            outcome_reason: outcome.reason.map(str::to_owned),
        };
        match release {
            Release::Pending { topic } => {
                let pending = without_message("delayed", &format!("it is delayed until {}", Moment(handle.due_ms())));
                Ok(TExplanation { topic: Some(topic), deliver_at_ms: Some(handle.due_ms()), ..pending })
            }
            Release::Stored(id) => {
                let rpc::ExplainDelayedArgs { queue_name, subscriber, .. } = args;
                let message = rpc::ExplainMessageArgs { queue_name, partition, id: wire_id(id), subscriber };
                let explained = self.messages.explain(context, message).await?;
                Ok(TExplanation { job_i_d: Some(job.to_string()), ..explained })
            }
            Release::NoSuchMessage => Err(Refusal::not_found(format!("the delayed put {handle} has no message {index}"))),
            Release::Cancelled => {
                Ok(without_message("cancelled", "it is not pending and was not released: it was cancelled or replaced"))
            }
            Release::NotFound => Ok(without_message(
                "unknown",
                "it is not pending, and no release or cancellation is recorded: it was cancelled or lost, or belongs to another queue",
            )),
            Release::MayBeGone => Ok(without_message("gone", "it was cancelled, or it was released and is no longer stored")),
            Release::Unknown => {
                Ok(without_message("gone", "it is not pending, and the partition is too large to search for its release"))
            }
        }
    }

    /// Finds out what has become of message `index` of a put. This broker must own the handle's partition.
    pub async fn locate(&self, queue: &Queue, handle: Handle, index: u32) -> Result<Release, Refusal> {
        self.finder.find(&*queue.store, &queue.delayed, DelayedMessage { queue: queue.uid, handle, index }).await
    }
}

/// Takes a handle, or the value of an `hq-delayed` header.
fn parse(text: &str) -> Result<(Handle, u32), Refusal> {
    let (handle, index) = trim(text).split_once('.').unwrap_or((trim(text), "0"));
    let handle = handle.parse().map_err(Refusal::invalid)?;
    Ok((handle, index.parse().map_err(|_| Refusal::invalid("invalid handle: expected a message number after the dot"))?))
}
