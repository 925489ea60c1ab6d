//! Truncating and dropping a queue in a shared store, which requires that no broker owns any of its partitions.
//!
//! The caller takes an ephemeral lock node. While it exists, brokers hand over the queue's partitions and claim none. If the caller
//! dies, the lock disappears and the brokers resume with whatever is left.

use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_coordination::{Claim, Node, Observed, Watched, claim};
use hqueue_metadata::{MetadataStore, QueueRecord, paths};
use hqueue_storage::admin::StoreAdmin;
use tokio::time::{Instant, timeout_at};

use crate::catalog::Queue;
use crate::cluster::Cluster;
use crate::refusal::Refusal;

const RELEASE_TIMEOUT: Duration = Duration::from_secs(20);
const TIMEOUT_PER_PARTITION: Duration = Duration::from_millis(5);
const CONCURRENT_READS: usize = 32;

/// Deletes all messages of a queue. Its partitions are offline in the meantime.
pub async fn truncate_shared(
    metadata: &MetadataStore,
    cluster: &Cluster,
    store: &dyn StoreAdmin,
    queue: &Queue,
) -> Result<(), Refusal> {
    let _serialized = queue.commands.lock().await;
    let name = queue.name.as_str();
    let path = paths::emptying(queue.name.as_str());
    let Some(session) = try_lock(metadata, cluster, &path).await? else {
        return Err(Refusal::busy(format!("queue {name} is being truncated or dropped by another command")));
    };
    let truncate = async {
        wait_until_unowned(metadata, queue).await?;
        queue.delayed.clear().await?;
        let has_lock = || cluster.claims.lease.session() == Some(session);
        let truncated = store.truncate_unowned(name, queue.uid, &has_lock).await.map_err(Refusal::from);
        truncated.map_err(|refusal| Refusal::new(refusal.code, format!("some or all messages may have been deleted: {refusal}")))
    };
    let result = truncate.await;
    if let Err(error) = metadata.delete(&path).await {
        tracing::debug!(path, "the lock stays until the session ends: {error}");
    }
    result.inspect(|()| tracing::info!(queue = name, "truncated"))
}

/// Deletes a dropped queue's table and znodes, if no owner is left and this broker gets the lock. Otherwise `watched` signals when
/// to try again.
pub(super) async fn drop_shared(
    metadata: &MetadataStore,
    cluster: &Cluster,
    store: &dyn StoreAdmin,
    name: &str,
    record: &QueueRecord,
    node: &Node,
    watched: &mut Watched,
) -> Result<(), Refusal> {
    for p in 0..record.partitions {
        watched.expect_node(&paths::owner(name, p));
    }
    for p in 0..record.partitions {
        if watched.node(&paths::owner(name, p)).await?.is_some() {
            return Ok(());
        }
    }
    let path = paths::emptying(name);
    watched.node(&path).await?;
    if try_lock(metadata, cluster, &path).await?.is_none() {
        return Ok(());
    }
    // Another broker may have finished the drop already, and the name may belong to a new queue.
    if metadata.coordinator().get(&paths::queue(name)).await?.as_ref() == Some(node) {
        store.destroy(name, record.uid, record.partitions).await?;
        if metadata.delete_queue(name, node).await? {
            tracing::info!(queue = name, "removed");
        }
    }
    Ok(metadata.delete(&path).await.map(drop)?)
}

/// Returns the session that holds the lock, or `None` if another broker has it.
async fn try_lock(metadata: &MetadataStore, Cluster { claims, .. }: &Cluster, path: &str) -> Result<Option<i64>, Refusal> {
    let is_current = |session: &i64| Some(*session) == claims.lease.last_session();
    let is_stale = |node: &Node| node.owner_session.is_none_or(|s| !is_current(&s) && claims.book.contains(s));
    metadata.create_node(paths::EMPTYING, &[]).await?;
    Ok(match claim(&**metadata.coordinator(), path, claims.broker.as_bytes(), is_stale).await? {
        Claim::Held { session } => Some(session),
        // It is ours if an earlier attempt lost its reply or failed to unlock.
        Claim::Taken(node) => node.owner_session.filter(is_current),
    })
}

async fn wait_until_unowned(metadata: &MetadataStore, queue: &Queue) -> Result<(), Refusal> {
    let name = queue.name.as_str();
    let coordinator = metadata.coordinator();
    let deadline = Instant::now() + RELEASE_TIMEOUT + TIMEOUT_PER_PARTITION * u32::from(queue.partitions().unsigned_abs());
    for p in 0..queue.partitions() {
        let mut owner = coordinator.watch_node(&paths::owner(name, p));
        if timeout_at(deadline, owner.wait_for(|seen| matches!(seen, Observed::Seen(None)))).await.is_err() {
            let broker = queue.assigned_broker(p).unwrap_or_else(|| "its broker".into());
            let why = "a call to a subscriber is slow, or the broker is cut off";
            return Err(Refusal::busy(format!(
                "nothing is truncated: {broker} has not released partition {p} of queue {name}: {why}"
            )));
        }
    }
    // Watches can lag, whereas these reads are ordered after the lock.
    let reads = stream::iter(0..queue.partitions()).map(|p| async move { coordinator.get(&paths::owner(name, p)).await });
    if reads.buffer_unordered(CONCURRENT_READS).try_any(|owner| async move { owner.is_some() }).await? {
        return Err(Refusal::busy(format!("nothing is truncated: partitions of queue {name} have just been claimed")));
    }
    Ok(())
}
