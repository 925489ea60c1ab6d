//! Listing and cancelling delayed puts.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::TDelayedPut;
use hqueue_protocol::rpc;
use hqueue_storage::delayed::{Cancellation, DelayedPut, Handle};

use super::RequestContext;
use crate::catalog::QueueRegistry;
use crate::refusal::Refusal;
use crate::routing::{Access, Origin, Router, not_owner};

const MAX_PAGE: usize = 10_000;
const PEER_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub struct DelayedAdmin {
    registry: Arc<QueueRegistry>,
    router: Arc<Router>,
}

impl DelayedAdmin {
    pub(super) const fn new(registry: Arc<QueueRegistry>, router: Arc<Router>) -> Self {
        Self { registry, router }
    }

    /// One page in handle order. Another broker gets only the puts of this broker's partitions.
    pub async fn list(&self, context: RequestContext, args: rpc::ListDelayedArgs) -> Result<Vec<TDelayedPut>, Refusal> {
        let Ok(limit @ 1..=MAX_PAGE) = usize::try_from(args.limit) else {
            return Err(Refusal::invalid(format!("invalid limit {}: expected 1 to {MAX_PAGE}", args.limit)));
        };
        let after = (!args.after_handle.is_empty()).then(|| args.after_handle.parse()).transpose().map_err(Refusal::invalid)?;
        let queue = self.registry.find(&args.queue_name).await?;
        let mut local = Vec::new();
        for partition in queue.delayed.partitions().await?.into_iter().filter(|partition| *partition < queue.partitions()) {
            if self.router.owner(Origin::Client, &queue, partition, Access::Write).await?.is_none() {
                local.push(partition);
            }
        }
        let mut puts: Vec<_> = queue.delayed.list(local, after, limit).await?.into_iter().map(wire_put).collect();
        if context.origin == Origin::Client {
            self.router.check_online(&queue, &queue.partitions_or_all(&[]), "the list would be incomplete")?;
            for (_, page) in self.router.broadcast::<rpc::ListDelayed>(&args, PEER_TIMEOUT).await {
                puts.extend(page?);
            }
            puts.sort_by(|a, b| a.handle.cmp(&b.handle));
            // A partition may have moved between two answers.
            puts.dedup_by(|a, b| a.handle == b.handle);
            puts.truncate(limit);
        }
        Ok(puts)
    }

    pub async fn cancel(&self, context: RequestContext, args: rpc::CancelDelayedArgs) -> Result<(), Refusal> {
        let handle: Handle = args.handle.parse().map_err(Refusal::invalid)?;
        let (queue, partition) = (self.registry.find(&args.queue_name).await?, handle.partition());
        if partition < queue.partitions() {
            if let Some(owner) = self.router.owner(context.origin, &queue, partition, Access::Write).await? {
                return Ok(owner.call::<rpc::CancelDelayed>(&args).await?);
            }
            let _owner = queue.ownership.enter(partition).ok_or_else(|| not_owner(&queue, partition))?;
            if queue.delayed.cancel(handle).await? != Cancellation::NotPending {
                return Ok(());
            }
        }
        let name = &queue.name;
        Err(Refusal::not_found(format!(
            "queue {name} has no pending delayed put {handle}: it may have been released or cancelled"
        )))
    }
}

fn wire_put(put: DelayedPut) -> TDelayedPut {
    TDelayedPut {
        handle: Some(put.handle.to_string()),
        partition_i_d: Some(put.handle.partition()),
        deliver_at_ms: Some(put.handle.due_ms()),
        messages: put.messages.try_into().ok(),
        bytes: Some(put.bytes.into()),
        topic: Some(put.topic),
    }
}
