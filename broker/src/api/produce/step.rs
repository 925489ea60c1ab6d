//! Joins consecutive requests of a `publishMany` call into one put, without failing any that would succeed alone.

use std::sync::Arc;

use futures_util::FutureExt;
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::stored::{PublishOptions, PutBatch};

use super::append::PutResult;
use super::place::{DeferredPut, Placer};
use crate::catalog::Queue;
use crate::refusal::Refusal;

/// Requests share a step up to this size.
const STEP_BYTES: u64 = 1 << 20;
/// They also stay within this fraction of the queue's size limit, because `drop_oldest` drops a put as a whole.
const LIMIT_FRACTION: u64 = 8;

/// The result of each put that a step made, in order, and the number of requests that it covers. Only the last can be an error.
pub(super) type Results = Vec<(PutResult, usize)>;

/// Requests that are stored together if possible.
pub(super) struct Step {
    pub(super) put: DeferredPut,
    /// With a size limit, the batches after the first are kept apart, in case there is room for only some of them.
    rest: Vec<PutBatch>,
    requests: usize,
    bytes: usize,
}

impl Step {
    /// Adds a request to the last step or to a new one. `max_bytes` is the queue's size limit.
    pub(super) fn add(steps: &mut Vec<Self>, put: DeferredPut, max_bytes: Option<u64>) -> Result<(), Refusal> {
        let bytes = put.batch.byte_len();
        let capacity = max_bytes.map_or(STEP_BYTES, |limit| STEP_BYTES.min(limit / LIMIT_FRACTION));
        let has_room = |last: &&mut Self| is_plain(&last.put.options) && (last.bytes + bytes) as u64 <= capacity;
        let Some(last) = steps.last_mut().filter(has_room).filter(|_| is_plain(&put.options)) else {
            steps.push(Self { put, rest: Vec::new(), requests: 1, bytes });
            return Ok(());
        };
        if max_bytes.is_some() {
            last.rest.push(put.batch);
        } else {
            // This cannot fail halfway, because the messages are valid and far below the size limits.
            last.put.batch.append(&put.batch, None)?;
        }
        last.requests += 1;
        last.bytes += bytes;
        Ok(())
    }

    /// The step has its place in the connection's order when this returns. Only a chain's first step may start before it is polled.
    pub(super) fn start(
        self,
        placer: &Placer,
        queue: Arc<Queue>,
        is_first: bool,
    ) -> impl Future<Output = Results> + Send + use<> {
        let Self { mut put, rest, requests, .. } = self;
        let whole = move |result| vec![(result, requests)];
        if is_first && rest.is_empty() {
            return placer.start(put.context, queue, put).map(whole).left_future();
        }
        put.join(&placer.order, &queue);
        let placer = placer.clone();
        // The inner futures are created on the first poll, so that waiting steps stay small.
        let deferred = async move {
            if rest.is_empty() {
                whole(placer.deliver(queue, put, None).boxed().await)
            } else {
                store_what_fits(placer, queue, put, rest).boxed().await
            }
        };
        deferred.right_future()
    }
}

/// Halves the put while the queue has no room for it. The ticket is held throughout, so that no later put overtakes a retry.
async fn store_what_fits(placer: Placer, queue: Arc<Queue>, mut put: DeferredPut, mut batches: Vec<PutBatch>) -> Results {
    batches.insert(0, std::mem::take(&mut put.batch));
    put.turn(None).await;
    let mut results = Vec::new();
    let mut left = batches.as_slice();
    let mut size = batches.len();
    while !left.is_empty() {
        let (part, later) = left.split_at(size.min(left.len()));
        let attempt = async { placer.clone().deliver(Arc::clone(&queue), put.with_batch(join(part)?), None).await };
        match attempt.await {
            Err(refusal) if refusal.code == TErrorCode::NO_SPACE && part.len() > 1 => size = part.len() / 2,
            result => {
                left = if result.is_ok() { later } else { &[] };
                results.push((result, part.len()));
            }
        }
    }
    results
}

fn join(batches: &[PutBatch]) -> Result<PutBatch, Refusal> {
    let mut joined = PutBatch::with_capacity(batches.len(), batches.iter().map(PutBatch::byte_len).sum());
    for batch in batches.iter() {
        joined.append(batch, None)?;
    }
    Ok(joined)
}

/// Whether the put is neither deduplicated nor delayed.
const fn is_plain(options: &PublishOptions) -> bool {
    options.idempotency_key.is_none() && options.producer_id.is_none() && !options.is_delayed()
}
