//! Cluster commands: moving partitions and switching the balancer.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::Observed;
use hqueue_metadata::{Assignment, MetadataStore, OwnerRecord, Record, paths};
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::rpc;

use super::RequestContext;
use crate::catalog::QueueRegistry;
use crate::cluster::Cluster;
use crate::placement::Placement;
use crate::refusal::Refusal;

/// Includes the time that the previous owner needs to drain its calls.
const MOVE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub struct ClusterAdmin {
    metadata: MetadataStore,
    registry: Arc<QueueRegistry>,
    placement: Placement,
}

impl ClusterAdmin {
    pub(super) const fn new(metadata: MetadataStore, registry: Arc<QueueRegistry>, placement: Placement) -> Self {
        Self { metadata, registry, placement }
    }

    /// Assigns a partition to a broker, given by name or address. Returns once that broker owns it.
    pub async fn move_partition(&self, _: RequestContext, args: rpc::MovePartitionArgs) -> Result<(), Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        let (name, partition) = (queue.name.as_str(), args.partition);
        let live = self.shared_cluster("partitions of this cluster do not move")?.members.brokers();
        queue.check_partition(partition)?;
        let Some((broker, _)) = live.iter().find(|(name, info)| **name == args.broker || info.address == args.broker) else {
            let known = live.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            return Err(Refusal::not_found(format!("there is no broker {:?}; the live brokers are {known}", args.broker)));
        };
        let reassign = |assignment: &mut Assignment| {
            *assignment = assignment.moved(partition, broker, queue.partitions());
            Ok::<_, Refusal>(())
        };
        if self.metadata.update(&paths::assignment(name), reassign).await?.is_none() {
            return Err(Refusal::in_progress(format!("queue {name} is not assigned to brokers yet")));
        }
        let mut owner = self.metadata.coordinator().watch_node(&paths::owner(name, partition));
        let is_target = |payload: &[u8]| OwnerRecord::from_payload(payload).is_ok_and(|o| o.broker == *broker && o.epoch > 0);
        let claimed = owner.wait_for(|seen| matches!(seen, Observed::Seen(Some(node)) if is_target(&node.payload)));
        if tokio::time::timeout(MOVE_TIMEOUT, claimed).await.is_err() {
            return Err(Refusal::in_progress(format!(
                "broker {broker} has not claimed partition {partition} of queue {name} yet"
            )));
        }
        tracing::info!(queue = %name, partition, broker, "moved by command");
        Ok(())
    }

    /// When off, the balancer assigns only new queues and the partitions of brokers that left.
    pub async fn switch_balancer(&self, _: RequestContext, args: rpc::SwitchBalancerArgs) -> Result<(), Refusal> {
        self.shared_cluster("the balancer of this cluster cannot be switched")?;
        self.metadata.switch_balancer(args.on).await?;
        tracing::info!(on = args.on, "the balancer was switched by command");
        Ok(())
    }

    pub async fn is_balancer_on(&self, _: RequestContext, _: rpc::IsBalancerOnArgs) -> Result<bool, Refusal> {
        self.shared_cluster("the balancer of this cluster cannot be switched")?;
        Ok(self.metadata.is_balancer_on().await?)
    }

    fn shared_cluster(&self, consequence: &str) -> Result<&Cluster, Refusal> {
        let why = match &self.placement {
            Placement::Shared(cluster) => return Ok(cluster),
            Placement::Pinned(_) => "messages are in the log of the broker that has the partition, and cannot leave it",
            Placement::Standalone => "this broker is the only one",
        };
        Err(Refusal::new(TErrorCode::WRONG_STATE, format!("{consequence}: {why}")))
    }
}
