//! The owner's part of a put.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use hqueue_protocol::generated::{TErrorReason, TPublishResult, TPutResult};
use hqueue_protocol::stored::{PublishOptions, PutBatch};
use hqueue_storage::dedup::{Identity, MAX_KEYS, Skipped};
use hqueue_storage::delayed::{NewPut, PutKey, Scheduled};
use hqueue_storage::expiry::GuardedTime;
use hqueue_storage::store::{Appended, IdRuns, StoreError};

use super::delay::{named_among, new_put};
use super::place::Placer;
use super::tags::Tags;
use crate::api::RequestContext;
use crate::catalog::Queue;
use crate::cluster::Stay;
use crate::memory::limit::Limit;
use crate::memory::{Awaited, PutBudget};
use crate::refusal::Refusal;
use crate::trace::Parents;
use crate::wire::wire_id;

/// An acknowledged put.
#[derive(Debug)]
pub enum PutReceipt {
    /// The list of ids is built only for a caller that wants it.
    Appended { partition: i16, partitions: i16, ids: IdRuns, duplicate: bool },
    /// Delayed or forwarded.
    Complete(TPublishResult),
}

impl PutReceipt {
    /// The owner's result, as this broker's client gets it.
    pub(super) fn forwarded(queue: &Queue, result: TPublishResult) -> Self {
        Self::Complete(TPublishResult { forwarded: Some(true), partitions: Some(queue.partitions().into()), ..result })
    }
}

impl From<PutReceipt> for TPublishResult {
    fn from(receipt: PutReceipt) -> Self {
        match receipt {
            PutReceipt::Appended { partition, partitions, ids, duplicate } => {
                let ids: Vec<_> = ids.iter().map(wire_id).collect();
                Self::new(partition, ids, duplicate, None, None, i32::from(partitions), None, None)
            }
            PutReceipt::Complete(result) => result,
        }
    }
}

impl From<PutReceipt> for TPutResult {
    fn from(receipt: PutReceipt) -> Self {
        let TPublishResult { partition_i_d, ids, .. } = receipt.into();
        Self { partition_i_d, ids }
    }
}

pub type PutResult = Result<PutReceipt, Refusal>;

/// Hands the batch to the store before returning. The future waits until it is durable.
pub(super) fn store(
    placer: &Placer,
    context: RequestContext,
    queue: Arc<Queue>,
    partition: i16,
    guard: Stay,
    batch: PutBatch,
    options: &PublishOptions,
) -> impl Future<Output = PutResult> + Send + use<> {
    let memory = &placer.memory;
    match admit(placer, context, &queue, partition, &batch, options) {
        Err(refusal) => ready(Err(refusal)).boxed().right_future(),
        Ok(tags) if options.is_delayed() && batch.count() > 0 => {
            schedule(memory, queue, partition, guard, batch, options, &tags).right_future()
        }
        Ok(tags) => append(memory, queue, partition, guard, batch, tags).left_future(),
    }
}

/// The last step before a batch goes to the store. A rejection is counted.
///
/// If the put has a partition count, the caller has checked it, and [keeps the queue's](Queue::keep_partition_count) until the store has the batch.
pub(super) fn admit(
    placer: &Placer,
    context: RequestContext,
    queue: &Queue,
    partition: i16,
    batch: &PutBatch,
    options: &PublishOptions,
) -> Result<Tags, Refusal> {
    queue.ownership.add_traffic(partition, batch.count() as u64, batch.byte_len() as u64);
    if !placer.memory.has_room(queue.uid, batch.byte_len()) {
        let message = format!("not stored in queue {}: too many earlier puts are still waiting for the store", queue.name);
        return Err(rejected(queue, Limit::StalledPuts.busy(None, message).not_stored()));
    }
    Tags::of(context, queue, batch, options).map_err(|refusal| rejected(queue, refusal.not_stored()))
}

fn schedule(
    memory: &PutBudget,
    queue: Arc<Queue>,
    partition: i16,
    guard: Stay,
    batch: PutBatch,
    options: &PublishOptions,
    tags: &Tags,
) -> BoxFuture<'static, PutResult> {
    let now = queue.store.now();
    let key = tags.put_key(&now);
    let (put, pending) = match PendingDelay::new(memory, &queue, batch, options, key, &now) {
        Ok(prepared) => prepared,
        Err(refusal) => return ready(Err(refusal)).boxed(),
    };
    let is_lookup = options.lookup_only;
    let stored = match key {
        Some(key) if is_lookup => queue.delayed.lookup(partition, key).left_future(),
        _ => queue
            .delayed
            .put(partition, put, named_among(options))
            .map(move |stored| match stored {
                Err(refusal) if is_lookup && refusal.is_not_found() => Ok(None),
                stored => stored.map(Some),
            })
            .right_future(),
    };
    stored.map(move |stored| pending.finish(&queue, partition, &guard, stored).map(PutReceipt::Complete)).boxed()
}

/// What is kept of a delayed put while its releaser stores it.
pub(super) struct PendingDelay {
    messages: u64,
    bytes: u64,
    is_named: bool,
    awaited: Awaited,
}

impl PendingDelay {
    /// Also returns the put for the releaser. A rejection is counted.
    pub(super) fn new(
        memory: &PutBudget,
        queue: &Queue,
        mut batch: PutBatch,
        options: &PublishOptions,
        key: Option<PutKey>,
        now: &GuardedTime,
    ) -> Result<(NewPut, Self), Refusal> {
        let messages = batch.count() as u64;
        let bytes = batch.byte_len() as u64;
        let awaited = memory.reserve(queue.uid, [&mut batch]);
        let put = new_put(queue, batch, options, key, now).map_err(|refusal| rejected(queue, refusal))?;
        Ok((put, Self { messages, bytes, is_named: options.naming.is_some(), awaited }))
    }

    /// Turns the releaser's result into the put's, and counts it. `None` stands for a lookup that has found nothing.
    pub(super) fn finish(
        mut self,
        queue: &Queue,
        partition: i16,
        guard: &Stay,
        stored: Result<Option<Scheduled>, Refusal>,
    ) -> Result<TPublishResult, Refusal> {
        self.awaited.answered();
        let scheduled = stored.inspect_err(|refusal| queue.count_delayed_rejection(refusal))?;
        check_owned(queue, partition, guard)?;
        let duplicate = scheduled.is_some_and(|scheduled| scheduled.duplicate);
        if scheduled.is_some() && !duplicate {
            queue.puts.messages.fetch_add(self.messages, Relaxed);
            queue.puts.bytes.fetch_add(self.bytes, Relaxed);
        }
        queue.puts.duplicates.fetch_add(duplicate.into(), Relaxed);
        let (handle, deliver_at_ms) = scheduled.map(|put| (put.handle.to_string(), put.handle.due_ms())).unzip();
        let replaced = self.is_named.then_some(scheduled.is_some_and(|put| put.replaced > 0));
        let without_ids = PutReceipt::Appended { partition, partitions: queue.partitions(), ids: IdRuns::default(), duplicate };
        Ok(TPublishResult { handle, deliver_at_ms, replaced, ..without_ids.into() })
    }
}

fn append(
    memory: &PutBudget,
    queue: Arc<Queue>,
    partition: i16,
    guard: Stay,
    mut batch: PutBatch,
    tags: Tags,
) -> impl Future<Output = PutResult> + use<> {
    let mut awaited = memory.reserve(queue.uid, [&mut batch]);
    let pending = PendingAppend::new(partition, guard, &batch, &tags);
    let appended = match tags.tag {
        _ if batch.count() == 0 => Ok(ready(Ok(Ok(IdRuns::default()))).boxed().right_future()),
        Some(tag) => queue.store.append_tagged(partition, batch, tag).map(FutureExt::right_future),
        None => queue.store.append(partition, batch).map(|append| {
            append.done.map(move |done| done.unwrap_or(Err(StoreError::Closed)).map(|()| Ok(append.ids))).left_future()
        }),
    };
    ready(appended).try_flatten().map(move |appended| {
        awaited.answered();
        pending.finish(&queue, appended)
    })
}

/// What is kept of a put while the store appends it.
pub(super) struct PendingAppend {
    partition: i16,
    guard: Stay,
    messages: u64,
    bytes: u64,
    parents: Parents,
    other_contents: Option<[u64; 2]>,
}

impl PendingAppend {
    pub(super) fn new(partition: i16, guard: Stay, batch: &PutBatch, tags: &Tags) -> Self {
        let messages = batch.count() as u64;
        let bytes = batch.byte_len() as u64;
        Self { partition, guard, messages, bytes, parents: Parents::of(batch), other_contents: tags.other_contents }
    }

    /// Turns the store's result into the put's, and counts it.
    pub(super) fn finish(self, queue: &Queue, appended: Appended) -> PutResult {
        let Self { partition, guard, messages, bytes, parents, other_contents } = self;
        let outcome = appended.map_err(|error| rejected(queue, append_refusal(error)))?;
        check_owned(queue, partition, &guard)?;
        let is_same = |content| other_contents.is_some_and(|others| others.contains(&content));
        let outcome = outcome.map_err(|skipped| match skipped {
            Skipped::Conflict(original) if matches!(original.identity, Identity::Key { content, .. } if is_same(content)) => {
                Skipped::Duplicate(original)
            }
            other => other,
        });
        let duplicate = matches!(outcome, Err(Skipped::Duplicate(_)));
        let ids = match outcome {
            Ok(ids) => {
                queue.puts.messages.fetch_add(messages, Relaxed);
                queue.puts.bytes.fetch_add(bytes, Relaxed);
                parents.put(queue.name.as_str(), partition, &ids);
                ids
            }
            Err(skipped) => original_ids(queue, skipped).map_err(|refusal| rejected(queue, refusal.not_stored()))?,
        };
        queue.puts.duplicates.fetch_add(duplicate.into(), Relaxed);
        Ok(PutReceipt::Appended { partition, partitions: queue.partitions(), ids, duplicate })
    }
}

/// A store is busy only if it has written nothing of a batch. Its other errors can also follow a write.
fn append_refusal(error: StoreError) -> Refusal {
    match error {
        StoreError::Busy { .. } => Limit::StalledPuts.reject(None, Refusal::from(error).not_stored()),
        _ => error.into(),
    }
}

fn original_ids(queue: &Queue, skipped: Skipped) -> Result<IdRuns, Refusal> {
    match skipped {
        Skipped::Duplicate(original) => Ok(original.ids()),
        Skipped::Unknown => Ok(IdRuns::default()),
        Skipped::Conflict(original) => {
            let what = if matches!(original.identity, Identity::Key { .. }) { "idempotency key" } else { "sequence number" };
            let first = original.first;
            let partition = original.partition;
            Err(Refusal::invalid(format!(
                "the {what} was already used for different content: message {first} of partition {partition}"
            )))
        }
        Skipped::OutOfOrder => Err(Refusal::busy("the producer's previous batch is not stored; send that one first")
            .because(TErrorReason::EARLIER_FAILED)),
        Skipped::Stale => Err(Refusal::invalid("the producer has already stored a higher sequence number")),
        Skipped::TooManyKeys => {
            let limit = format!("at most {MAX_KEYS}, or fewer if this client's or other queues use the memory for them");
            let advice = "retry when some have expired, shorten --dedup-window, or raise --memory-limit";
            let message =
                format!("queue {} has reached the limit of idempotency keys on this broker ({limit}); {advice}", queue.name);
            Err(Limit::IdempotencyKeys.busy(None, message))
        }
    }
}

/// A put is acknowledged only if its partition was owned throughout.
fn check_owned(queue: &Queue, partition: i16, guard: &Stay) -> Result<(), Refusal> {
    if guard.still() {
        return Ok(());
    }
    let outcome = "it is stored, but not acknowledged, and may be delivered";
    let message = format!("partition {partition} of queue {} went offline during the put: {outcome}", queue.name);
    Err(rejected(queue, Refusal::offline(message)))
}

pub fn rejected(queue: &Queue, refusal: Refusal) -> Refusal {
    queue.count_rejection(&refusal);
    refusal
}
