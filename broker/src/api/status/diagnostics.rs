//! The problems that `status` reports as warnings.

use std::sync::OnceLock;
use std::time::Duration;

use futures_util::stream::{FuturesOrdered, StreamExt};
use hqueue_storage::admin::{Capabilities, StoreAdmin};

use super::{full_queue, holdups};
use crate::api::context::Context;
use crate::catalog::{Loss, Queue, QueueRegistry};
use crate::placement::Placement;
use crate::refusal::Refusal;

const REMOTE_TIMEOUT: Duration = Duration::from_secs(5);
/// The reads of a remote store overlap, so that a report does not take a round trip for each partition.
const CONCURRENT_READS: usize = 64;

/// Reads figures for one report. A failure leaves them out, and after one a remote store is not asked again.
pub struct StoreProbe {
    store: Capabilities,
    failure: OnceLock<String>,
}

impl StoreProbe {
    pub fn new(store: &dyn StoreAdmin) -> Self {
        Self { store: store.capabilities(), failure: OnceLock::new() }
    }

    pub async fn read<T>(&self, read: impl Future<Output = Result<T, Refusal>>) -> Option<T> {
        let name = self.store.name;
        let timed_out = |_| Err(Refusal::offline(format!("{name} did not answer within {REMOTE_TIMEOUT:?}")));
        let result = match (self.store.may_hang, self.failure.get()) {
            (false, _) => read.await,
            (true, None) => tokio::time::timeout(REMOTE_TIMEOUT, read).await.unwrap_or_else(timed_out),
            (true, Some(_)) => return None,
        };
        result.map_err(|refusal| self.failure.set(refusal.message)).ok()
    }

    /// Runs `read` for each item, and returns the results in order.
    pub async fn each<I, F: Future>(&self, items: Vec<I>, read: impl Fn(I) -> F) -> Vec<F::Output> {
        let limit = if self.store.may_hang { CONCURRENT_READS } else { 1 };
        let (mut items, mut running, mut results) = (items.into_iter(), FuturesOrdered::new(), Vec::new());
        loop {
            running.extend(items.by_ref().take(limit - running.len()).map(&read));
            let Some(result) = running.next().await else { return results };
            results.push(result);
        }
    }

    pub fn warning(self, broker: &str) -> Option<String> {
        self.failure.get().map(|failure| format!("message counts and lag from {broker} are incomplete: {failure}"))
    }
}

/// What is wrong with an open queue on this broker.
pub async fn queue_warnings(context: &Context, queue: &Queue) -> Vec<String> {
    let name = queue.name.as_str();
    let broker = context.identity.name.as_str();
    let mut warnings = Vec::new();
    warnings.extend(context.registry.error(name).map(|error| format!("queue {name} on {broker}: {error}")));
    warnings.extend(holdups::warnings(holdups::of_queue(context, queue)));
    warnings.extend(full_queue::warning(queue, broker).await);
    warnings.extend(queue.store.damage().map(|place| {
        format!("queue {name} on {broker} is damaged {place}, and the messages there are skipped: see docs/storage.md")
    }));
    if let Placement::Pinned(_) = context.router.placement() {
        let mut stranded = 0;
        for p in (0..queue.partitions()).filter(|p| queue.assigned_broker(*p).is_some_and(|assigned| *assigned != *broker)) {
            if queue.store.committed(p).is_ok_and(|committed| committed.last.is_some()) {
                stranded += queue.store.statistics(p).await.map_or(0, |statistics| statistics.messages);
            }
        }
        if stranded > 0 {
            warnings.push(format!(
                "{broker} has {stranded} messages of queue {name} that are not delivered, because their partitions are assigned to \
                 other brokers: see docs/recovery.md"
            ));
        }
    }
    warnings.extend(context.store.warnings(name));
    warnings
}

/// The name of each queue that has vanished, and its warning.
pub fn vanished_queues(registry: &QueueRegistry) -> impl Iterator<Item = (String, String)> {
    registry.losses.recent().into_iter().filter(|(_, loss)| *loss == Loss::Vanished).map(|(name, _)| {
        let warning = format!(
            "queue {name} has vanished without a drop: a restore has lost acknowledged messages, or its metadata was deleted \
             (docs/recovery.md)"
        );
        (name, warning)
    })
}

/// Lists data on this broker's disk that no queue serves, optionally for one queue name.
pub async fn unserved_data(store: &dyn StoreAdmin, registry: &QueueRegistry, broker: &str, only: Option<&[u8]>) -> Vec<String> {
    let stored = match only {
        Some(name) => store.stored_queues_named(&String::from_utf8_lossy(name)).await,
        None => store.stored_queues().await,
    };
    let stored = match stored {
        Ok(stored) => stored,
        Err(error) => return vec![format!("the data directory of {broker} cannot be listed: {error}")],
    };
    let is_known =
        |name: &str| registry.get_opening(name.as_bytes()).is_some() || registry.unavailable().iter().any(|q| q.name == name);
    let describe = |data: hqueue_storage::store::StoredQueue| {
        let (name, path, bytes) = (&data.name, data.path.display(), data.bytes);
        let what = if data.quarantined { "quarantined data of an earlier queue" } else { "data of an unknown queue" };
        format!(
            "{path} on {broker} is {what} {name} ({bytes} bytes): restore it with create --adopt (docs/recovery.md), or delete it"
        )
    };
    stored.into_iter().filter(|data| data.quarantined || !is_known(&data.name)).map(describe).collect()
}
