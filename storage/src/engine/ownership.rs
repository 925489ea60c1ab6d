//! Acquires and releases partitions.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::queue::Queue;
use super::{Backend, Partition, timed_out};
use crate::store::StoreError;

/// How long a release waits for the backend. The broker has already waited for its puts.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// How often appends retry the takeover of a read-only partition.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Acquires partitions that the broker has claimed in its current session.
pub(super) async fn acquire<B: Backend>(queue: &Queue<B>, range: Range<i16>) -> Result<(), StoreError> {
    let claim = queue.partitions.context.reservations.claim(range.start).await?;
    let acquired = queue.backend.acquire(&queue.partitions, range.clone(), claim).await?;
    for (partition, acquired) in range.zip(acquired) {
        queue.partitions.insert(partition, claim.session, acquired);
    }
    Ok(())
}

/// Acquires a read-only partition again. Succeeds once it takes appends.
pub(super) async fn retry<B: Backend>(queue: &Queue<B>, partition: i16) -> Result<(), StoreError> {
    let (partitions, _one_at_a_time) = (&queue.partitions, queue.retrying.lock().await);
    let (read_only, session, known) =
        partitions.with(partition, |held| (held.read_only.clone(), held.session, Arc::clone(&held.known)))?;
    let Some((error, since)) = read_only else { return Ok(()) };
    if since.elapsed() < RETRY_INTERVAL {
        return Err(error);
    }
    let lost = StoreError::NotHeld { partition, reason: "it was released during recovery" };
    let is_same = |held: &Partition<B::State>| Arc::ptr_eq(&held.known, &known) && !held.is_leaving;
    let acquire = async {
        let claim = partitions.context.reservations.claim(partition).await?;
        if claim.session == session {
            queue.backend.acquire(partitions, partition..partition + 1, claim).await
        } else {
            Ok(Vec::new())
        }
    };
    // Recovery must stop with the release, or it could roll back the next owner's appends.
    let acquired = tokio::select! {
        biased;
        () = queue.lanes.wait_until(|| !partitions.with(partition, |held| is_same(held)).unwrap_or(false)) => None,
        acquired = acquire => acquired?.pop(),
    };
    let result = partitions.with(partition, |held| {
        let (acquired, floor) = (acquired.filter(|_| is_same(held)).ok_or(lost)?, held.floor());
        *held = partitions.start(partition, session, acquired);
        floor.into_iter().for_each(|floor| held.raise_ids(floor));
        held.read_only.clone().map_or(Ok(()), |(error, _)| Err(error))
    })?;
    let listener = Arc::clone(&queue.listener.read());
    listener.committed(partition);
    result
}

/// Waits for pending appends and saves the partition's state. After a timeout, the next owner recovers as from a crash.
pub(super) async fn release<B: Backend>(queue: &Queue<B>, partition: i16) -> Result<(), StoreError> {
    let partitions = &queue.partitions;
    let save = async {
        queue.lanes.wait_until(|| !partitions.with(partition, |held| held.has_pending()).unwrap_or(false)).await;
        queue.backend.save(partitions, &[partition], true).await
    };
    // After the end of its session, the partition may already have another owner, whose state counts.
    let saved = if partitions.stop_appends(partition) { timeout(RELEASE_TIMEOUT, save).await } else { Ok(Ok(())) };
    partitions.remove(partition);
    queue.lanes.notify();
    saved.unwrap_or_else(|_| Err(timed_out("waiting for the store to answer all puts", RELEASE_TIMEOUT)))
}
