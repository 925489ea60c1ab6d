//! Creates a queue by writing its record and waiting for the reconcilers.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::{Observed, Purpose, delete_tree};
use hqueue_metadata::{MetadataError, MetadataStore, QueueRecord, paths};
use hqueue_protocol::generated::TErrorCode;

use super::{Queue, QueueRegistry};
use crate::cluster::Cluster;
use crate::placement::Placement;
use crate::refusal::Refusal;

const TIMEOUT: Duration = Duration::from_secs(15);
const TIMEOUT_PER_PARTITION: Duration = Duration::from_millis(2);

/// Returns once every partition has an owner. If the queue cannot be opened, its record is removed again.
pub async fn create_queue(
    registry: &QueueRegistry,
    metadata: &MetadataStore,
    placement: &Placement,
    name: &str,
    record: QueueRecord,
) -> Result<Arc<Queue>, Refusal> {
    if !metadata.create_queue(name, &record).await? {
        return Err(queue_exists(name));
    }
    let served = wait_until_served(registry, metadata, placement, name, &record).await;
    if served.is_err() && registry.get_opening(name.as_bytes()).is_none() && registry.error(name).is_some() {
        // Only the metadata: the queue may have taken over an existing HBase table.
        delete_tree(&**metadata.coordinator(), &paths::queue(name)).await?;
    }
    served
}

/// Checks that the brokers' sessions have room for the owner nodes of new partitions.
pub fn check_ownership_quota(
    metadata: &MetadataStore,
    placement: &Placement,
    name: &str,
    partitions: Range<i16>,
) -> Result<(), MetadataError> {
    // The balancer keeps the brokers even, so our share stands for theirs.
    let brokers = placement.cluster().map_or(1, |cluster| cluster.members.brokers().len().max(1));
    let share = partitions.step_by(brokers).map(|p| paths::owner(name, p));
    Ok(metadata.coordinator().ephemeral_quota().reserve(share, Purpose::Ownership).map(drop)?)
}

pub fn queue_exists(name: &str) -> Refusal {
    Refusal::new(TErrorCode::EXISTS, format!("queue {name} exists already"))
}

/// Waits until the queue of a newly written record is open and every partition has an owner.
pub async fn wait_until_served(
    registry: &QueueRegistry,
    metadata: &MetadataStore,
    placement: &Placement,
    name: &str,
    record: &QueueRecord,
) -> Result<Arc<Queue>, Refusal> {
    let timeout = TIMEOUT + TIMEOUT_PER_PARTITION * u32::from(record.partitions.unsigned_abs());
    let opened = || registry.get_opening(name.as_bytes()).filter(|queue| queue.uid == record.uid);
    let queue = match registry.wait_for(timeout, || opened().map(Ok).or_else(|| registry.error(name).map(Err))).await {
        Some(opened) => opened?,
        None => {
            let why = match placement.cluster() {
                Some(cluster) if cluster.claims.lease.session().is_none() => cluster.claims.lease.cut_off(),
                _ => "this broker is opening other queues, is still removing a dropped queue of this name, or has a slow disk"
                    .to_owned(),
            };
            return Err(Refusal::in_progress(format!("queue {name} is created, but not open yet: {why}")));
        }
    };
    if let Some(cluster) = placement.cluster() {
        wait_for_owners(metadata, cluster, &queue, 0..queue.partitions())
            .await
            .map_err(|why| Refusal::in_progress(format!("queue {name} is created, but not open yet: {why}")))?;
        // The caller's next request must find a route.
        let is_routable = |p| queue.assigned_broker(p).is_some_and(|b| *b != *cluster.members.name() || queue.owns(p));
        registry.wait_until(TIMEOUT, || (0..queue.partitions()).all(is_routable)).await;
    }
    registry.wait_until(timeout, || registry.get(name.as_bytes()).is_some()).await;
    tracing::info!(queue = %queue.name, partitions = queue.partitions(), "created");
    Ok(queue)
}

/// Waits for as long as the claims make progress.
pub async fn wait_for_owners(
    metadata: &MetadataStore,
    cluster: &Cluster,
    queue: &Queue,
    partitions: Range<i16>,
) -> Result<(), String> {
    let name = queue.name.as_str();
    let mut owners: Vec<_> = partitions.clone().map(|p| metadata.coordinator().watch_node(&paths::owner(name, p))).collect();
    let exists = |seen: &Observed<_>| matches!(seen, Observed::Seen(Some(_)));
    for owner in &mut owners {
        if tokio::time::timeout(TIMEOUT, owner.wait_for(exists)).await.is_err() {
            break;
        }
    }
    let missing: Vec<i16> = partitions.zip(&owners).filter(|(_, seen)| !exists(&seen.borrow())).map(|(p, _)| p).collect();
    let Some(first) = missing.first() else { return Ok(()) };
    let live = cluster.members.brokers();
    let brokers: BTreeSet<_> = missing.iter().map(|p| queue.assigned_broker(*p)).collect();
    let describe = |broker: Option<Arc<str>>| match broker {
        None => "the balancer to assign them".to_owned(),
        Some(broker) if live.contains_key(&*broker) => format!("broker {broker}, which has not claimed them"),
        Some(broker) => format!("broker {broker}, which is down"),
    };
    let (count, blockers) = (missing.len(), brokers.into_iter().map(describe).collect::<Vec<_>>().join("; for "));
    Err(format!("{count} of its partitions (first: {first}) have no owner yet: it waits for {blockers}"))
}
