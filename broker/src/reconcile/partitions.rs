//! Claims the partitions assigned to this broker, and hands over those that have moved.

use hqueue_coordination::{Node, Watched};
use hqueue_metadata::{Assignment, Checkpoint, MetadataStore, paths};
use hqueue_protocol::id::MessageId;
use hqueue_storage::admin::StoreAdmin;
use std::sync::Arc;

use super::checkpoint::id_floor;
use super::checkpoint::{check_plausible, resolve_new};
use super::former_owners;
use super::handover::{Handover, Reason};
use super::store_health::unless_cut_off;
use super::suspension::{self, LogBounds};
use crate::catalog::{Change, Queue, store_spec};
use crate::cluster::{Claimed, Claims, Cluster, Lease, release};
use crate::placement::Placement;
use crate::refusal::Refusal;
use crate::subscription::CheckpointUpdater;

/// Partitions, each with its owner node.
type Owners = Vec<(i16, Option<Node>)>;

pub(super) struct Partitions<'a> {
    queue: &'a Queue,
    placement: &'a Placement,
    lease: &'a Lease,
    store: &'a dyn StoreAdmin,
    checkpoints: &'a Arc<CheckpointUpdater>,
}

impl<'a> Partitions<'a> {
    pub(super) const fn new(
        queue: &'a Queue,
        placement: &'a Placement,
        lease: &'a Lease,
        store: &'a dyn StoreAdmin,
        checkpoints: &'a Arc<CheckpointUpdater>,
    ) -> Self {
        Self { queue, placement, lease, store, checkpoints }
    }

    /// Returns the partitions whose subscriptions run or are suspended here, in ascending order, and the first error of the claims.
    pub(super) async fn reconcile(&self, watched: &mut Watched) -> Result<(Vec<i16>, Result<(), Refusal>), Refusal> {
        let queue = self.queue;
        let session = self.lease.last_session();
        let name = queue.name.as_str();
        let all = 0..queue.partitions();
        let before: Vec<_> = all.clone().map(|p| queue.ownership.claim_of(p)).collect();
        let outcome: (Vec<i16>, _) = match self.placement {
            Placement::Standalone => {
                if let Some(session) = session {
                    for p in all.clone() {
                        queue.ownership.claimed(p, session);
                    }
                }
                (all.collect(), Ok(()))
            }
            Placement::Pinned(cluster) => {
                let was_serving = queue.assignment().is_some();
                let assigned = self.assigned(&cluster.claims, watched).await?;
                let claimed = self.claim_pinned(&cluster.claims, &assigned, was_serving, watched).await;
                (assigned, claimed)
            }
            Placement::Shared(cluster) => {
                let is_locked = watched.node(&paths::emptying(name)).await?.is_some();
                let previous = queue.assignment().unwrap_or_default();
                let assigned = self.assigned(&cluster.claims, watched).await?;
                self.set_share(&assigned);
                let mut owners = self.watch_owners(assigned.clone(), watched).await?;
                former_owners::track(queue, &cluster.members, &previous, watched).await?;
                // A partition that its previous owner is still draining is claimed when that owner node disappears.
                let is_ours = |owner: i64| Some(owner) == session || cluster.claims.book.contains(owner);
                owners.retain(|(_, node)| !is_locked && node.as_ref().and_then(|node| node.owner_session).is_none_or(is_ours));
                let (staying, leaving): (Vec<i16>, Vec<i16>) =
                    all.clone().partition(|p| owners.binary_search_by_key(p, |(p, _)| *p).is_ok());
                suspension::mark(&queue.ownership, &staying, session);
                for partition in staying.iter().copied().filter(|p| queue.ownership.resume(*p)) {
                    for subscription in queue.subscriptions().iter() {
                        subscription.wake(partition);
                    }
                }
                let handover = self.handover(cluster);
                let reason = if is_locked { Reason::Close } else { Reason::Move };
                let ((), claimed) = tokio::join!(handover.run(leaving, reason), self.take_over(&cluster.claims, owners));
                self.set_share(&assigned);
                // The session may have changed during the claims, in which case another pass follows.
                suspension::mark(&queue.ownership, &staying, self.lease.last_session());
                let is_served = |p: &i16| queue.ownership.claim_of(*p).is_some() || queue.ownership.is_suspended(*p);
                (all.filter(is_served).collect(), claimed)
            }
        };
        let record = queue.record().0;
        let former_cutoff_ms = record.former_ttl.map(|former| former.cutoff());
        queue.delayed.configure(&store_spec(name, &record), former_cutoff_ms, record.dedup_window_ms(), outcome.0.len());
        if (0..queue.partitions()).zip(&before).any(|(p, before)| queue.ownership.claim_of(p) != *before) {
            queue.delayed.discover();
        }
        let subscriptions = queue.subscriptions();
        for (p, _) in (0..queue.partitions()).zip(before).filter(|(p, before)| queue.ownership.claim_of(*p) != *before) {
            for subscription in subscriptions.iter() {
                subscription.wake(p);
            }
        }
        Ok(outcome)
    }

    /// In a shared store, a partition counts towards this broker's share of the size limit until it is handed over.
    fn set_share(&self, assigned: &[i16]) {
        let queue = self.queue;
        if queue.assignment().is_some_and(|assignment| assignment.is_complete(queue.partitions())) {
            let is_here = |p: &i16| assigned.binary_search(p).is_ok() || queue.ownership.claim_of(*p).is_some();
            queue.store.set_share(i16::try_from((0..queue.partitions()).filter(is_here).count()).unwrap_or(i16::MAX));
        }
    }

    const fn handover(&self, cluster: &'a Cluster) -> Handover<'a> {
        Handover { queue: self.queue, cluster, store: self.store, checkpoints: self.checkpoints }
    }

    pub(super) async fn prepare_stop(&self) {
        if let Placement::Shared(cluster) = self.placement {
            self.handover(cluster).prepare_stop().await;
        }
    }

    /// Hands over every partition, if partitions can move.
    pub(super) async fn hand_over_all(&self, reason: Reason) {
        if let Placement::Shared(cluster) = self.placement {
            self.handover(cluster).run(self.queue.partitions_or_all(&[]), reason).await;
        }
    }

    /// Deletes this broker's owner nodes.
    pub(super) async fn release_all(&self) {
        if let Some(cluster) = self.placement.cluster() {
            release(&cluster.claims, self.queue.name.as_str(), &self.queue.ownership, 0..self.queue.partitions()).await;
        }
    }

    /// Returns the partitions assigned to this broker. If the assignment is lost or unreadable, the last one applies.
    async fn assigned(&self, claims: &Claims, watched: &mut Watched) -> Result<Vec<i16>, Refusal> {
        let name = self.queue.name.as_str();
        let path = paths::assignment(name);
        match watched.node(&path).await?.map(|node| Assignment::from_payload(&node.payload, self.queue.partitions())) {
            Some(Ok(assignment)) => self.queue.set_assignment(assignment),
            Some(Err(reason)) => {
                // The assignment of added partitions can arrive first. The new record then causes another pass.
                let stored = MetadataStore::new(Arc::clone(&claims.coordinator)).queue(name).await?;
                if stored.is_none_or(|stored| stored.record.partitions <= self.queue.partitions()) {
                    tracing::error!(queue = name, event = "metadata_unreadable", "its node {path} cannot be read: {reason}");
                }
            }
            None => {}
        }
        Ok(self.queue.assignment().unwrap_or_default().partitions_of(&claims.broker).collect())
    }

    async fn claim_pinned(
        &self,
        claims: &Claims,
        assigned: &[i16],
        was_serving: bool,
        watched: &mut Watched,
    ) -> Result<(), Refusal> {
        let queue = self.queue;
        let name = self.queue.name.as_str();
        let ownership = &self.queue.ownership;
        // Partitions are taken away only if this broker was decommissioned just as it came back.
        let unassigned: Vec<i16> = (0..queue.partitions()).filter(|p| assigned.binary_search(p).is_err()).collect();
        release(claims, name, ownership, unassigned).await;
        // Counting partitions that are not assigned yet would shrink every broker's share for a moment, and drop messages.
        if queue.assignment().is_some_and(|assignment| assignment.is_complete(queue.partitions())) {
            queue.store.set_share(i16::try_from(assigned.len()).unwrap_or(i16::MAX));
        }
        let (new, known): (Vec<i16>, Vec<i16>) = assigned.iter().partition(|p| ownership.claim_of(**p).is_none());
        for p in new.iter() {
            queue.unread.unknown(*p);
        }
        let mut owners = self.watch_owners(known, watched).await?;
        owners.extend(new.iter().map(|p| (*p, None)));
        let prepare = |Claimed { partition, .. }| {
            let is_inherited = was_serving && new.binary_search(&partition).is_ok();
            async move {
                if is_inherited {
                    self.raise_ids(claims, partition).await?;
                }
                resolve_new(&MetadataStore::new(Arc::clone(&claims.coordinator)), queue, partition).await
            }
        };
        let claimed = claims.claim_all(name, ownership, owners, prepare).await;
        // Watching a new owner node only after the claim saves two requests per partition.
        if self.watch_owners(new, watched).await?.iter().any(|(p, node)| node.is_none() && queue.owns(*p)) {
            queue.inbox.push(Change::Queue);
        }
        claimed
    }

    /// The first put to a decommissioned broker's partition must get an id above its checkpoints, whatever that broker's clock was.
    async fn raise_ids(&self, claims: &Claims, partition: i16) -> Result<(), Refusal> {
        let metadata = MetadataStore::new(Arc::clone(&claims.coordinator));
        for (_, node) in metadata.checkpoint_nodes(self.queue.name.as_str(), partition).await? {
            if let Ok(checkpoint) = Checkpoint::from_payload(&node.payload, node.version).and_then(|c| check_plausible(c, None)) {
                self.queue.store.raise_ids(partition, id_floor(checkpoint, &node.payload, None))?;
            }
        }
        Ok(())
    }

    async fn watch_owners(&self, partitions: Vec<i16>, watched: &mut Watched) -> Result<Owners, Refusal> {
        let name = self.queue.name.as_str();
        let mut owners: Owners = partitions.into_iter().map(|p| (p, None)).collect();
        for (p, _) in owners.iter() {
            watched.expect_node(&paths::owner(name, *p));
        }
        for (p, owner) in &mut owners {
            *owner = watched.node(&paths::owner(name, *p)).await?;
        }
        Ok(owners)
    }

    async fn take_over(&self, claims: &Claims, owners: Owners) -> Result<(), Refusal> {
        let name = self.queue.name.as_str();
        let ownership = &self.queue.ownership;
        if owners.iter().any(|(p, _)| ownership.claim_of(*p) != self.lease.last_session()) {
            unless_cut_off(self.store, self.store.ensure_writable(name)).await?;
        }
        claims.claim_all(name, ownership, owners, |claimed| unless_cut_off(self.store, self.acquire(claims, claimed))).await
    }

    /// Loads a partition from the shared store once its owner node is ours.
    async fn acquire(&self, claims: &Claims, Claimed { partition, epoch, .. }: Claimed) -> Result<(), Refusal> {
        let queue = self.queue;
        // Read after the claim: either we see the lock, or its holder sees our owner node.
        if claims.coordinator.get(&paths::emptying(queue.name.as_str())).await?.is_some() {
            release(claims, queue.name.as_str(), &queue.ownership, [partition]).await;
            return Err(Refusal::offline(format!("queue {} is being truncated or dropped", queue.name)));
        }
        if !queue.ownership.note_epoch(partition, epoch) {
            suspension::end_all(queue, partition, "another broker may have owned the partition");
        }
        queue.unread.unknown(partition);
        if queue.letters.is_some() {
            // Until the index shows which letters are being retried.
            queue.store.holds().set(partition, MessageId::MIN);
        }
        let known = LogBounds::of(queue, partition);
        queue.store.acquire(partition).await?;
        // No await may come in between, because a retry would no longer know the earlier bounds.
        suspension::compare_log(queue, partition, &known);
        queue.delayed.invalidate(partition);
        queue.records.on_partition_gained(partition);
        if let Some(letters) = &queue.letters {
            letters.reload(&queue.store).await?;
        }
        let metadata = MetadataStore::new(Arc::clone(&claims.coordinator));
        suspension::end_outdated(&metadata, queue, partition).await?;
        resolve_new(&metadata, queue, partition).await
    }
}
