//! Claiming partitions: the owner nodes of our session.

use std::sync::Arc;

use futures_util::stream::{self, StreamExt};
use hqueue_coordination::{Claim, CoordinationError, Node, NodeKind, Purpose, SharedCoordinator, claim};
use hqueue_metadata::{OwnerRecord, Record, paths};

use super::lease::Lease;
use super::members::hex;
use super::ownership::Ownership;
use super::sessions::SessionBook;

/// How many partitions are claimed at a time, unless the coordinator can batch more.
const CONCURRENT_CLAIMS: usize = 24;

/// A partition whose owner node is ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claimed {
    pub partition: i16,
    pub session: i64,
    pub epoch: i32,
}

/// Makes and removes owner nodes.
#[derive(Clone, Debug)]
pub struct Claims {
    pub coordinator: SharedCoordinator,
    pub lease: Lease,
    pub book: Arc<SessionBook>,
    /// Our name.
    pub broker: String,
}

impl Claims {
    /// Claims these partitions, each with the owner node as it was seen. All are tried; the first error is returned.
    /// `prepare` runs for each partition once its owner node is ours, and before we serve it.
    pub async fn claim_all<E, F>(
        &self,
        queue: &str,
        ownership: &Ownership,
        partitions: Vec<(i16, Option<Node>)>,
        prepare: impl Fn(Claimed) -> F,
    ) -> Result<(), E>
    where
        E: From<CoordinationError>,
        F: Future<Output = Result<(), E>>,
    {
        let Some(session) = self.lease.last_session() else { return Ok(()) };
        let prepare = &prepare;
        let tries = stream::iter(partitions).map(|(partition, seen)| async move {
            let Some(claimed) = self.claim_one(queue, ownership, partition, seen, session).await? else { return Ok(()) };
            prepare(claimed).await?;
            ownership.claimed(partition, claimed.session);
            Ok(())
        });
        let results: Vec<_> = tries.buffer_unordered(CONCURRENT_CLAIMS.max(self.coordinator.batch_size())).collect().await;
        results.into_iter().collect()
    }

    /// `None`: it is ours already.
    async fn claim_one(
        &self,
        queue: &str,
        ownership: &Ownership,
        partition: i16,
        seen: Option<Node>,
        session: i64,
    ) -> Result<Option<Claimed>, CoordinationError> {
        let path = paths::owner(queue, partition);
        let epoch_of = |node: Option<Node>| {
            let record = OwnerRecord::from_payload(&node.filter(|node| node.owner_session == Some(session))?.payload).ok()?;
            (record.broker == self.broker).then_some(record.epoch)
        };
        let mut written = epoch_of(seen);
        if ownership.claim_of(partition) == Some(session) {
            // The watch may not show our own recent write yet.
            if written.is_some() || self.coordinator.get(&path).await.is_ok_and(|node| epoch_of(node).is_some()) {
                return Ok(None);
            }
        } else if written.is_some() {
            // Or it may still show a node that we have just released.
            written = epoch_of(self.coordinator.get(&path).await?);
        }
        ownership.gave_up(partition);
        ownership.node_removed(partition);
        let reservation = self.coordinator.ephemeral_quota().reserve([path], Purpose::Ownership);
        ownership.claiming(partition, session, reservation.map_err(|error| CoordinationError::Failed(error.to_string()))?);
        let parent = paths::partition(queue, partition);
        let last_claim = self.coordinator.get(&parent).await?;
        if last_claim.as_ref().is_none_or(|node| node.payload != self.broker.as_bytes()) {
            ownership.note_other_owner(partition);
        }
        let last_epoch = match last_claim {
            // An earlier attempt wrote both nodes and failed after that.
            Some(node) if written == Some(node.version) && node.payload == self.broker.as_bytes() => {
                return Ok(Some(Claimed { partition, session, epoch: node.version }));
            }
            Some(node) => node.version,
            None => self.make_partition(&parent).await.map(|()| 0)?,
        };
        self.take(queue, partition, session, last_epoch.wrapping_add(1)).await.map(Some)
    }

    /// Creates the owner node with the `expected` epoch, which saves a write unless another claim came in between.
    async fn take(&self, queue: &str, partition: i16, session: i64, expected: i32) -> Result<Claimed, CoordinationError> {
        let path = paths::owner(queue, partition);
        let payload = |epoch| OwnerRecord { broker: self.broker.clone(), epoch }.to_payload();
        let is_left = |node: &Node| node.owner_session.is_none_or(|s| s != session && self.book.contains(s));
        let (session, stored) = match claim(&*self.coordinator, &path, &payload(expected), is_left).await? {
            Claim::Held { session } => (session, payload(expected)),
            // Created by an earlier attempt whose reply was lost.
            Claim::Taken(node) if node.owner_session == Some(session) => (session, node.payload),
            Claim::Taken(node) => {
                let by = node.owner_session.unwrap_or_default();
                return Err(CoordinationError::NodeExists(format!("{path}, held by session {}", hex(by))));
            }
        };
        // Only the holder of the owner node writes the partition's node, so the epoch increases from owner to owner.
        let epoch = self.coordinator.set(&paths::partition(queue, partition), self.broker.as_bytes(), None).await?;
        if stored != payload(epoch) {
            self.coordinator.set(&path, &payload(epoch), None).await?;
        }
        Ok(Claimed { partition, session, epoch })
    }

    /// The partition's own node, below which the owner's stands. Not its parents: a queue that is gone does not come back.
    async fn make_partition(&self, path: &str) -> Result<(), CoordinationError> {
        match self.coordinator.create(path, &[], NodeKind::Persistent).await {
            Ok(_) | Err(CoordinationError::NodeExists(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Gives partitions up: first for ourselves, then for everybody.
pub async fn release(claims: &Claims, queue: &str, ownership: &Ownership, partitions: impl IntoIterator<Item = i16>) {
    let owned = |p| ownership.claim_of(p).or_else(|| ownership.node_of(p)).map(|session| (p, session));
    let removals = partitions.into_iter().filter_map(owned).map(|(partition, session)| async move {
        ownership.gave_up(partition);
        let path = paths::owner(queue, partition);
        match claims.coordinator.get(&path).await {
            Ok(Some(node)) if node.owner_session == Some(session) => {
                match claims.coordinator.delete(&path, Some(node.version)).await {
                    Ok(()) | Err(CoordinationError::NoNode(_)) => ownership.node_removed(partition),
                    Err(error) => tracing::debug!(path, "cannot delete the owner znode; it expires with the session: {error}"),
                }
            }
            Ok(_) => ownership.node_removed(partition),
            Err(_) => {}
        }
    });
    stream::iter(removals).buffer_unordered(CONCURRENT_CLAIMS).collect::<()>().await;
}
