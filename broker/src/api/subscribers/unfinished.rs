//! Reads a partition's unfinished messages, for a command that reports its effect on them.

use std::sync::Arc;

use hqueue_protocol::stored::StoredMessage;
use tokio::time::{Instant, timeout_at};

use crate::catalog::Queue;
use crate::subscription::{SubscriptionWorker, Unfinished};

/// How many partitions a command examines at a time. The snapshot of each can take 4 MiB.
pub const CONCURRENT_SNAPSHOTS: usize = 4;

/// Calls `each` for the unfinished messages, oldest first. Returns false if it may have missed some.
///
/// A store that fails or hangs does not fail the command, which the operator may need in order to recover.
pub async fn visit(
    queue: &Queue,
    worker: &Arc<SubscriptionWorker>,
    deadline: Instant,
    each: impl FnMut(&StoredMessage<'_>) + Send,
) -> bool {
    if has_caught_up(queue, worker) {
        return true;
    }
    let read = async { Unfinished::of(worker).await.visit(u64::MAX, each).await };
    Instant::now() < deadline && matches!(timeout_at(deadline, read).await, Ok(Ok(true)))
}

fn has_caught_up(queue: &Queue, worker: &SubscriptionWorker) -> bool {
    queue.store.committed(worker.partition()).is_ok_and(|committed| committed.last <= Some(worker.checkpoint().id))
}
