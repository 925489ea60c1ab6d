//! Listing, reading and cancelling delayed puts.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hqueue_protocol::generated::TDelayedPut;
use hqueue_protocol::rpc::{self, Method};
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::delayed::{Cancellation, DelayedPut, Handle, Recurrence};
use tokio::sync::Semaphore;

use crate::api::RequestContext;
use crate::api::context::Context;
use crate::catalog::Queue;
use crate::delayed::Listed;
use crate::peer::ask;
use crate::peer::calls::{DelayedMessages, ReadDelayed};
use crate::peer::{Access, Origin, not_owner};
use crate::refusal::Refusal;

const MAX_PAGE: usize = 10_000;
pub(super) const PEER_TIMEOUT: Duration = Duration::from_secs(20);
/// A read returns at most this much of a put, unless its first message is larger.
const MAX_READ_BYTES: usize = 1 << 20;
/// Each holds a whole put in memory.
const CONCURRENT_READS: usize = 2;

impl DelayedMessages {
    fn first_of(put: Bytes, skip: usize, limit: usize) -> Result<Self, Refusal> {
        let put =
            put.slice(slice(put.clone())?.messages().flatten().take(skip).map(|message| message.raw.len()).sum::<usize>()..);
        let mut length = 0;
        for message in slice(put.clone())?.messages().take(limit) {
            let bytes = message.map_err(Refusal::failed)?.raw.len();
            if length > 0 && length + bytes > MAX_READ_BYTES {
                break;
            }
            length += bytes;
        }
        Ok(Self { stored: STANDARD.encode(put.slice(..length)), more: length < put.len() })
    }

    pub fn decode(self) -> Result<StoredSlice, Refusal> {
        slice(STANDARD.decode(self.stored).map_err(Refusal::failed)?.into())
    }
}

pub(super) fn slice(stored: Bytes) -> Result<StoredSlice, Refusal> {
    StoredSlice::from_stored(stored).map_err(Refusal::failed)?.ok_or_else(|| Refusal::failed("the delayed put is empty"))
}

#[derive(Debug)]
pub struct DelayedAdmin {
    broker: Arc<Context>,
    reads: Semaphore,
}

impl DelayedAdmin {
    pub const fn new(broker: Arc<Context>) -> Self {
        Self { reads: Semaphore::const_new(CONCURRENT_READS), broker }
    }

    /// One page in handle order. Another broker gets only the puts of this broker's partitions.
    pub async fn list(&self, context: RequestContext, args: rpc::ListDelayedArgs) -> Result<Vec<TDelayedPut>, Refusal> {
        self.page::<rpc::ListDelayed>(context, Listed::All, &args, &args).await
    }

    /// `forwarded` asks another broker for its part of the same page.
    pub(super) async fn page<M: Method<Success = Vec<TDelayedPut>>>(
        &self,
        context: RequestContext,
        listed: Listed,
        args: &rpc::ListDelayedArgs,
        forwarded: &M::Args,
    ) -> Result<Vec<TDelayedPut>, Refusal> {
        let limit = page_size(args.limit)?;
        let after = read_cursor(&args.after_handle)?;
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let local = local_partitions(&self.broker, &queue).await?;
        let mut puts: Vec<_> = queue.delayed.list(listed, local, after, limit).await?.into_iter().map(wire_put).collect();
        if context.origin == Origin::Client {
            self.broker.router.check_online(&queue, &queue.partitions_or_all(&[]), "the list would be incomplete")?;
            for (_, page) in self.broker.router.broadcast::<M>(forwarded, PEER_TIMEOUT).await {
                puts.extend(page?);
            }
            puts.sort_by(|a, b| a.handle.cmp(&b.handle));
            // A partition may have moved between two answers.
            puts.dedup_by(|a, b| a.handle == b.handle);
            puts.truncate(limit);
        }
        Ok(puts)
    }

    pub async fn read(&self, context: RequestContext, question: ReadDelayed) -> Result<DelayedMessages, Refusal> {
        let handle: Handle = question.handle.parse().map_err(Refusal::invalid)?;
        let (queue, partition) = (self.broker.registry.find(question.queue.as_bytes()).await?, handle.partition());
        if partition < queue.partitions() {
            if let Some(owner) = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await? {
                return ask(&owner, question).await;
            }
            let _permit = self.reads.acquire().await;
            if let Some(put) = queue.delayed.read(handle).await? {
                return DelayedMessages::first_of(put, question.skip, question.limit);
            }
        }
        Err(not_pending(queue.name.as_str(), handle))
    }

    pub async fn cancel(&self, context: RequestContext, args: rpc::CancelDelayedArgs) -> Result<(), Refusal> {
        let handle: Handle = args.handle.parse().map_err(Refusal::invalid)?;
        let queue = self.broker.registry.find(&args.queue_name).await.map_err(Refusal::not_stored)?;
        let partition = handle.partition();
        if partition < queue.partitions() {
            let owner = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await;
            if let Some(owner) = owner.map_err(Refusal::not_stored)? {
                return owner.forward::<rpc::CancelDelayed>(&args).await;
            }
            let _owner = queue.ownership.enter(partition).ok_or_else(|| not_owner(&queue, partition))?;
            if queue.delayed.cancel(handle).await? != Cancellation::NotPending {
                return Ok(());
            }
        }
        Err(not_pending(queue.name.as_str(), handle))
    }
}

pub(super) fn page_size(limit: i32) -> Result<usize, Refusal> {
    match usize::try_from(limit) {
        Ok(limit @ 1..=MAX_PAGE) => Ok(limit),
        _ => Err(Refusal::invalid(format!("invalid limit {limit}: expected 1 to {MAX_PAGE}"))),
    }
}

/// An empty cursor is the start.
pub(super) fn read_cursor(cursor: &str) -> Result<Option<Handle>, Refusal> {
    (!cursor.is_empty()).then(|| cursor.parse()).transpose().map_err(Refusal::invalid)
}

/// Those of this broker's partitions that may have delayed puts.
pub(super) async fn local_partitions(broker: &Context, queue: &Queue) -> Result<Vec<i16>, Refusal> {
    let mut local = Vec::new();
    for partition in queue.delayed.partitions().await?.into_iter().filter(|partition| *partition < queue.partitions()) {
        if broker.router.owner(Origin::Client, queue, partition, Access::Write).await?.is_none() {
            local.push(partition);
        }
    }
    Ok(local)
}

fn not_pending(queue: &str, handle: Handle) -> Refusal {
    Refusal::not_found(format!("queue {queue} has no pending delayed put {handle}: it may have been released or cancelled"))
}

pub(super) fn wire_put(put: DelayedPut) -> TDelayedPut {
    let (cron, time_zone, every_ms) = match put.recurrence() {
        Some(Recurrence::Cron { expression, zone, .. }) => (Some(expression.clone()), Some(zone.clone()), None),
        Some(Recurrence::Every { ms, .. }) => (None, None, Some(*ms)),
        _ => (None, None, None),
    };
    TDelayedPut {
        handle: Some(put.handle.to_string()),
        partition_i_d: Some(put.handle.partition()),
        deliver_at_ms: Some(put.due_ms()),
        messages: put.messages.try_into().ok(),
        bytes: Some(put.bytes.into()),
        name: put.name().map(|name| name.name().to_owned()),
        key: put.name().map(|name| name.key().to_vec()).filter(|key| !key.is_empty()),
        cron,
        time_zone,
        every_ms,
        message: None,
        matching: None,
        last_job_i_d: put.last_run().map(|run| run.handle.to_string()),
        last_run_at_ms: put.last_run().map(|run| run.released_ms),
        suspended_at_ms: put.suspended_at_ms(),
        topic: Some(put.topic),
    }
}
