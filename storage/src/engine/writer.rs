//! The path of an append: admission, its lane, the backend, and publication.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::stored::PutBatch;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::lanes::Pushed;
use super::queue::Queue;
use super::{Backend, Chunk};
use crate::dedup::{Skipped, Tag};
use crate::store::{Append, IdRuns, StoreError};

/// The [`Append`] of a skipped batch has no ids, and waits for the append that it repeats.
pub(super) fn append<B: Backend>(
    queue: &Arc<Queue<B>>,
    partition: i16,
    batch: PutBatch,
    tag: Option<Tag>,
) -> Result<(Append, Option<Skipped>), StoreError> {
    let (partitions, context, messages) = (&queue.partitions, &queue.partitions.context, batch.count());
    partitions.check(partition)?;
    partitions.check_waiting()?;
    queue.backend.admit(partitions, batch.byte_len())?;
    let mut new_writer = None;
    let appended = partitions.with(partition, |held| {
        if messages == 0 {
            return Ok((without_ids(None), None));
        }
        if held.is_leaving {
            // The queue may have been closed since the check above.
            partitions.check(partition)?;
            return Err(StoreError::NotHeld { partition, reason: "it is being handed over" });
        }
        if let Some((error, _)) = &held.read_only {
            return Err(error.clone());
        }
        let (now_ms, now) = (context.clock.now_ms(), context.now());
        context.reservations.check(partition, held.session, held.would_reach(messages, now_ms), now_ms, &context.runtime)?;
        let count = u32::try_from(messages).unwrap_or(u32::MAX);
        if let Some(skipped) = tag.and_then(|tag| partitions.receipts.lock().admit_at(partition, &tag, count, &now).err()) {
            let original = match skipped {
                Skipped::Duplicate(earlier) | Skipped::Conflict(earlier) => held.pending_at(earlier.first),
                _ => None,
            };
            return Ok((without_ids(original.map(|original| original.subscribe())), Some(skipped)));
        }
        let deadline = Instant::now() + context.options.write_timeout;
        let appended = held.append(batch, tag, (now_ms, now), queue.lanes.batching, deadline).map_err(|error| {
            StoreError::Remote { what: "appending", reason: format!("a message cannot be read: {error}"), retryable: false }
        })?;
        let Some((append, chunks)) = appended else { return Ok((without_ids(None), None)) };
        if let Some(Chunk { of: pending, .. }) = chunks.first() {
            partitions.add_waiting(pending);
            pending.receipt().into_iter().for_each(|receipt| partitions.receipts.lock().insert(receipt));
        }
        match queue.lanes.push(partition, chunks) {
            Pushed::Paused => return Ok((append, None)),
            Pushed::Queued => {}
            Pushed::NeedsWriter(lane) => new_writer = Some(lane),
        }
        held.sent_to = held.floor();
        Ok((append, None))
    })?;
    new_writer.into_iter().for_each(|lane| start(queue, lane));
    if matches!(appended, Ok((_, Some(Skipped::TooManyKeys)))) {
        context.receipts.sweep(&context.now());
    }
    appended
}

fn without_ids(original: Option<oneshot::Receiver<Result<(), StoreError>>>) -> Append {
    let done = original.unwrap_or_else(|| {
        let (answer, done) = oneshot::channel();
        let _ = answer.send(Ok(()));
        done
    });
    Append { ids: IdRuns::default(), done }
}

/// Starts a task that writes until its lane is empty.
pub(super) fn start<B: Backend>(queue: &Arc<Queue<B>>, lane: usize) {
    let (runtime, queue) = (&queue.partitions.context.runtime, Arc::clone(queue));
    runtime.spawn(async move {
        while let Some(chunks) = queue.lanes.take(lane, queue.partitions.limit.bytes_per_call(queue.spec())) {
            write_all(&queue, chunks).await;
        }
    });
}

/// A chunk that the backend rejects does not fail the others, and each times out at its own deadline.
async fn write_all<B: Backend>(queue: &Arc<Queue<B>>, mut chunks: Vec<Chunk>) {
    while let Some(deadline) = chunks.iter().map(|chunk| chunk.deadline).min() {
        match write(queue, &chunks, deadline).await {
            full @ Err(StoreError::NoSpace { .. }) => return finish(queue, &chunks, &full),
            Err(error) if chunks.len() > 1 && error.is_retryable() => {
                let (late, rest): (Vec<_>, Vec<_>) = chunks.into_iter().partition(|chunk| chunk.deadline <= deadline);
                finish(queue, &late, &Err(error));
                chunks = rest;
            }
            Err(_) if chunks.len() > 1 => {
                for chunk in std::mem::take(&mut chunks) {
                    let (deadline, alone) = (chunk.deadline, [chunk]);
                    finish(queue, &alone, &write(queue, &alone, deadline).await);
                }
            }
            result => return finish(queue, &chunks, &result),
        }
    }
}

async fn write<B: Backend>(queue: &Queue<B>, chunks: &[Chunk], deadline: Instant) -> Result<(), StoreError> {
    let start = Instant::now();
    let result = queue.backend.write(&queue.partitions, chunks, deadline).await;
    queue.partitions.context.counters.record_write(start.elapsed());
    result
}

fn finish<B: Backend>(queue: &Arc<Queue<B>>, chunks: &[Chunk], result: &Result<(), StoreError>) {
    let is_full = matches!(result, Err(StoreError::NoSpace { .. }));
    let was_full = queue.is_full.swap(is_full, Relaxed);
    match result {
        Ok(()) => {}
        Err(_) if is_full && was_full => {}
        Err(error) if error.is_retryable() && !is_full => {
            tracing::warn!(queue = queue.spec().name, %error, "messages could not be written; they may appear later");
        }
        Err(error) => tracing::warn!(queue = queue.spec().name, %error, "messages were refused by the store"),
    }
    let mut due: Vec<i16> = Vec::new();
    for chunk in chunks {
        if chunk.finish(result.clone()) && !due.contains(&chunk.of.partition) {
            due.push(chunk.of.partition);
        }
    }
    due.into_iter().for_each(|partition| settle(queue, partition));
}

/// Publishes what is due in a partition, and tells readers and producers.
fn settle<B: Backend>(queue: &Arc<Queue<B>>, partition: i16) {
    let partitions = &queue.partitions;
    let Ok((settled, is_drained)) = partitions.with(partition, |held| {
        let settled = held.settle();
        settled.withdrawn.iter().for_each(|receipt| partitions.receipts.lock().remove(receipt));
        (settled, held.is_leaving && !held.has_pending())
    }) else {
        return;
    };
    if !settled.published.is_empty() {
        partitions.context.counters.record_commit(&settled.published);
        queue.tails.published(&Arc::downgrade(queue), settled.published.iter().map(|block| &**block));
        let listener = Arc::clone(&queue.listener.read());
        listener.published(partition, &settled.published);
    }
    settled.answers.iter().for_each(|(pending, outcome)| partitions.answer(pending, outcome));
    if is_drained {
        queue.lanes.notify();
    }
}
