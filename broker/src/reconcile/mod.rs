//! Makes this broker match the metadata. Nothing else opens or closes queues, claims partitions, or starts and stops subscriptions.
//!
//! Each level watches its own znodes, and a change repeats only the level that read them:
//!
//! ```text
//! Reconciler               the list of queues
//!   QueueReconciler        a queue's record, assignment and owners
//!     Subscribers          which subscribers exist
//!       Subscriber         one subscriber's record and registrations
//!         CheckpointSlot   its checkpoint in one partition
//! ```
//!
//! Reconciliation is incremental. Each watch puts a `Change` in the queue's `Inbox`, and a pass rereads only what that change
//! names. A pass reads the current state, not events, so it is safe to repeat. A failed pass is retried with backoff. A pass over
//! many subscribers makes way when a partition may have to be claimed, and then continues. If only the owners have changed, a
//! subscriber with fixed endpoints is not read again: its workers are ended or started, and those whose key belongs to the
//! partition start first. Queues are independent: each is served as soon as it is open, and one that cannot be opened is offline,
//! with the reason in `status`.
//!
//! `alter` changes an open queue in place. Per-partition state lives in `PerPartition`, which grows without moving, and the stores
//! read their settings from `LiveSpec`. The partition count is published last, so a request never sees a partition that is not
//! ready.

mod checkpoint;
mod exclusive;
mod former_failures;
mod former_owners;
mod handover;
mod holders;
mod letter_expiry;
mod members;
mod partitions;
mod passed;
mod queue;
mod session;
mod store_health;
mod subscriber;
mod subscribers;
mod suspension;
mod unapplied;
mod watchdog;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

pub use exclusive::truncate_shared;
pub use former_failures::FAILURES_FILE;
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use handover::Reason;
use hqueue_coordination::Watched;
use hqueue_metadata::{MetadataStore, paths};
use hqueue_storage::admin::StoreAdmin;
use partitions::Partitions;
pub use passed::{FilterChange, passed_warning, shown_until};
use queue::QueueReconciler;
pub use subscriber::drain;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
pub use unapplied::unapplied_options;

use crate::catalog::QueueRegistry;
use crate::cluster::{Lease, Traffic, report_load};
use crate::memory::ReleaseBudget;
use crate::placement::Placement;
use crate::subscription::BrokerParts;
use crate::tasks::TaskScope;

const CONCURRENT_OPENS: usize = 8;

/// Runs one [`QueueReconciler`] per queue.
#[derive(Debug)]
pub struct Reconciler {
    metadata: MetadataStore,
    registry: Arc<QueueRegistry>,
    store: Arc<dyn StoreAdmin>,
    placement: Placement,
    lease: Lease,
    subscriptions: BrokerParts,
    releases: Arc<ReleaseBudget>,
    scope: TaskScope,
    opens: Semaphore,
    /// Set once the list of queues has been read.
    listed: watch::Sender<bool>,
}

impl Reconciler {
    /// Starts reconciling. A queue that cannot be opened is reported and retried, and does not hold up the others.
    pub fn start(
        metadata: MetadataStore,
        registry: Arc<QueueRegistry>,
        store: Arc<dyn StoreAdmin>,
        placement: Placement,
        subscriptions: BrokerParts,
        releases: Arc<ReleaseBudget>,
        scope: TaskScope,
    ) -> Arc<Self> {
        let lease = Lease::new(&**metadata.coordinator());
        scope.spawn_until_stop(watchdog::run(Arc::clone(&registry)));
        scope.spawn_until_stop(watchdog::sweep_records(Arc::clone(&registry), metadata.clone()));
        if let Placement::Pinned(cluster) | Placement::Shared(cluster) = &placement {
            scope.spawn_until_stop(session::report_outages(lease.clone(), Arc::clone(&registry)));
            scope.spawn_until_stop(session::track_members(Arc::clone(cluster), Arc::clone(&registry)));
        }
        if store.capabilities().is_shared {
            scope.spawn_until_stop(store_health::announce(Arc::clone(&store), placement.clone()));
        }
        if let Placement::Shared(cluster) = &placement {
            let registry = Arc::clone(&registry);
            scope.spawn_until_stop(report_load(cluster.claims.clone(), move || take_traffic(&registry)));
        }
        let opens = Semaphore::new(CONCURRENT_OPENS.max(metadata.coordinator().batch_size()));
        let listed = watch::Sender::new(false);
        let reconciler =
            Arc::new(Self { metadata, registry, store, placement, lease, subscriptions, releases, scope, opens, listed });
        reconciler.scope.spawn(Arc::clone(&reconciler).run());
        reconciler
    }

    /// Waits for the list of queues, and then up to `timeout` until each queue is open or has failed to open.
    pub async fn loaded(&self, timeout: Duration) {
        // Cannot fail: `self` holds the sender.
        let _ = self.listed.subscribe().wait_for(|listed| *listed).await;
        self.registry.wait_until(timeout, || !self.registry.is_opening()).await;
    }

    /// Ends delivery in the partitions that another broker can take, while they still accept puts.
    pub async fn prepare_stop(&self) {
        let queues = self.registry.queues();
        join_all(queues.iter().map(|queue| async { self.partitions(queue).prepare_stop().await })).await;
    }

    /// Hands over the partitions that can move and drains all subscriptions. Call it after the scope's stop signal.
    pub async fn shut_down(&self, timeout: Duration) {
        let queues = self.registry.queues();
        let handovers = queues.iter().map(|queue| async { self.partitions(queue).hand_over_all(Reason::Stop).await });
        // Whatever is left is released when the session closes.
        let _ = tokio::time::timeout(timeout, join_all(handovers)).await;
        let subscriptions: Vec<_> = queues.iter().flat_map(|queue| queue.subscriptions()).collect();
        join_all(subscriptions.iter().map(|subscription| subscription.stop(timeout))).await;
    }

    fn partitions<'a>(&'a self, queue: &'a crate::catalog::Queue) -> Partitions<'a> {
        Partitions::new(queue, &self.placement, &self.lease, &*self.store, &self.subscriptions.checkpoints)
    }

    fn watched(&self) -> Watched {
        Watched::until(Arc::clone(self.metadata.coordinator()), self.scope.stop.clone())
    }

    async fn run(self: Arc<Self>) {
        let mut watched = self.watched();
        let mut running = FuturesUnordered::new();
        // One reconciler per name, so a recreated queue is opened only after its predecessor has been cleaned up.
        let mut unlisted: HashMap<String, CancellationToken> = HashMap::new();
        // A reconciler that ends on shutdown is not replaced: its queue has to stay in the registry to be drained.
        while !self.scope.stop.is_cancelled()
            && let Ok(names) = watched.children(paths::QUEUES).await
        {
            let names = names.unwrap_or_default();
            for (_, token) in unlisted.iter().filter(|(name, _)| names.binary_search(name).is_err()) {
                token.cancel();
            }
            for name in names {
                unlisted.entry(name).or_insert_with_key(|name| {
                    let token = CancellationToken::new();
                    running.push(QueueReconciler::new(&self, name.clone()).run(token.clone()));
                    token
                });
            }
            self.listed.send_replace(true);
            tokio::select! {
                changed = watched.changed() => if changed.is_err() { break },
                Some(name) = running.next() => drop(unlisted.remove(&name)),
                () = self.scope.stop.cancelled() => break,
            }
        }
        while running.next().await.is_some() {}
    }
}

fn take_traffic(registry: &QueueRegistry) -> Vec<Traffic> {
    let mut all = Vec::new();
    for queue in registry.queues() {
        let traffic = |(partition, weight)| Traffic { queue: queue.name.to_string(), partition, weight };
        all.extend(queue.ownership.take_traffic().map(traffic));
    }
    all
}
