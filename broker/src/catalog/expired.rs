//! Brings a worker's count of expired messages up to date without waiting for it to read. A store error is reported by its next read.

use std::sync::Arc;

use super::queue::Queue;
use crate::subscription::{SubscriptionWorker, expiry};

pub async fn count_unread(queue: &Queue, worker: &Arc<SubscriptionWorker>) {
    let last = queue.store.committed(worker.partition()).ok().and_then(|committed| committed.last);
    if last <= Some(worker.checkpoint().id) || worker.awaits_survey() {
        return;
    }
    let report = worker.report();
    let read = report.read_position;
    if last <= Some(read.id) || !report.phase.reads() {
        return;
    }
    if let Ok(Some(first_stored)) = queue.number_after(worker.partition(), read.id).await {
        expiry::count_unread(worker, read, first_stored).await;
    }
}

/// A seek forgets the old position, and with it what has just expired there.
pub async fn count_before_seek(queue: &Queue, worker: &Arc<SubscriptionWorker>) {
    let report = worker.report();
    if report.oldest.is_some() || report.token.is_some() {
        let first_stored = queue.number_after(worker.partition(), report.checkpoint.id).await.unwrap_or_default();
        expiry::count_before_seek(worker, first_stored.unwrap_or(0)).await;
    }
    count_unread(queue, worker).await;
}
