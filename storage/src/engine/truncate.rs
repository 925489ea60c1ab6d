//! Removes all messages of a queue.
//!
//! Each partition's truncation point is saved first. From then on no reader sees the messages, even if the purge fails or a write
//! arrives late.

use std::sync::Arc;

use super::queue::Queue;
use super::{Backend, ownership, writer};
use crate::store::StoreError;

/// Truncates the owned partitions. Appends in flight are truncated too, and new ones wait.
pub(super) async fn owned<B: Backend>(queue: &Arc<Queue<B>>) -> Result<(), StoreError> {
    queue.lanes.pause();
    queue.lanes.idle().await;
    let result = truncate_sent(queue).await;
    let mut resumed = Vec::new();
    let lanes = queue.lanes.resume(|chunk| resumed.push((chunk.of.partition, chunk.slice.last)));
    for (partition, last) in resumed {
        let _ = queue.partitions.with(partition, |held| held.sent_to = held.sent_to.max(Some(last)));
    }
    lanes.into_iter().for_each(|lane| writer::start(queue, lane));
    result
}

async fn truncate_sent<B: Backend>(queue: &Queue<B>) -> Result<(), StoreError> {
    let partitions = &queue.partitions;
    let truncate = |partition: &i16| {
        let truncated = partitions.with(*partition, |held| {
            partitions.receipts.lock().reset(*partition, held.pending_receipts());
            held.sent_to.inspect(|to| held.truncate(*to))
        });
        truncated.is_ok_and(|to| to.is_some())
    };
    let truncated: Vec<i16> = (0..partitions.spec.partitions()).filter(truncate).collect();
    queue.backend.save(partitions, &truncated, false).await?;
    if partitions.context.options.owns_everything { queue.backend.purge(&|| true).await } else { Ok(()) }
}

/// Truncates a queue whose partitions have no owner, including what former owners may still write.
pub(super) async fn unowned<B: Backend>(queue: &Queue<B>, has_lock: &(dyn Fn() -> bool + Send + Sync)) -> Result<(), StoreError> {
    let (partitions, all) = (&queue.partitions, 0..queue.spec().partitions());
    let truncate = async {
        ownership::acquire(queue, all.clone()).await?;
        for partition in all.clone() {
            partitions.with(partition, |held| held.floor().inspect(|to| held.truncate(*to)))?;
        }
        queue.backend.save(partitions, &all.clone().collect::<Vec<_>>(), true).await?;
        queue.backend.purge(has_lock).await
    };
    let result = truncate.await;
    all.for_each(|partition| partitions.remove(partition));
    result
}
