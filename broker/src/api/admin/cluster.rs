//! Cluster commands: moving partitions, switching the balancer, decommissioning brokers and forgetting outboxes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_coordination::Observed;
use hqueue_metadata::{Assignment, OwnerRecord, Record, paths};
use hqueue_protocol::generated::{TErrorCode, TLostPartitions};
use hqueue_protocol::rpc;

use crate::api::context::Context;
use crate::api::{CONCURRENT_REQUESTS, RequestContext, known_outboxes};
use crate::cluster::Cluster;
use crate::placement::Placement;
use crate::refusal::Refusal;

/// Includes the time that the previous owner needs to drain its calls.
const MOVE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub struct ClusterAdmin {
    broker: Arc<Context>,
}

impl ClusterAdmin {
    pub const fn new(broker: Arc<Context>) -> Self {
        Self { broker }
    }

    /// Assigns a partition to a broker, given by name or address. Returns once that broker owns it.
    pub async fn move_partition(&self, _: RequestContext, args: rpc::MovePartitionArgs) -> Result<(), Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let (name, partition) = (queue.name.as_str(), args.partition);
        let live = self.shared_cluster("partitions of this cluster do not move")?.members.brokers();
        queue.check_partition(partition)?;
        let Some((broker, info)) = live.iter().find(|(name, info)| **name == args.broker || info.address == args.broker) else {
            let known = live.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            return Err(Refusal::not_found(format!("there is no broker {:?}; the live brokers are {known}", args.broker)));
        };
        if info.reaches_store == Some(false) {
            return Err(Refusal::new(TErrorCode::WRONG_STATE, format!("broker {broker} cannot reach the message store")));
        }
        let reassign = |assignment: &mut Assignment| {
            *assignment = assignment.moved(partition, broker, queue.partitions());
            assignment.set_manual(partition);
            Ok::<_, Refusal>(())
        };
        if self.broker.metadata.update(&paths::assignment(name), reassign).await?.is_none() {
            return Err(Refusal::in_progress(format!("queue {name} is not assigned to brokers yet")));
        }
        self.wait_for_owner(name, partition, broker).await?;
        tracing::info!(queue = %name, partition, broker, "partition moved on request");
        Ok(())
    }

    async fn wait_for_owner(&self, name: &str, partition: i16, broker: &str) -> Result<(), Refusal> {
        let mut owner = self.broker.metadata.coordinator().watch_node(&paths::owner(name, partition));
        let is_target = |payload: &[u8]| OwnerRecord::from_payload(payload).is_ok_and(|o| o.broker == *broker && o.epoch > 0);
        let claimed = owner.wait_for(|seen| matches!(seen, Observed::Seen(Some(node)) if is_target(&node.payload)));
        if tokio::time::timeout(MOVE_TIMEOUT, claimed).await.is_err() {
            return Err(Refusal::in_progress(format!(
                "broker {broker} has not claimed partition {partition} of queue {name} yet; a slow call to a subscriber can delay that"
            )));
        }
        Ok(())
    }

    /// Gives up a broker that is down, and returns its partitions. The one decisive write is its tombstone, after which the balancer
    /// reassigns them even if this command is interrupted.
    pub async fn decommission(
        &self,
        _: RequestContext,
        args: rpc::DecommissionBrokerArgs,
    ) -> Result<Vec<TLostPartitions>, Refusal> {
        let broker = args.broker.trim();
        let lost = self.partitions_of_down_broker(broker).await?;
        if !args.dry_run {
            for (queue, partitions) in &lost {
                let reset = |p| self.broker.metadata.reset_checkpoint_counts(queue, p);
                stream::iter(partitions.clone()).map(Ok).try_for_each_concurrent(CONCURRENT_REQUESTS, reset).await?;
            }
            // It may have come back in the meantime.
            self.check_down(broker).await?;
            self.broker.metadata.create_node(&paths::decommissioned(broker), &[]).await?;
            tracing::warn!(broker, queues = lost.len(), "broker decommissioned: its partitions restart empty");
            for (name, partitions) in &lost {
                let Some(queue) = self.broker.registry.get(name.as_bytes()) else { continue };
                let is_reassigned = || partitions.iter().all(|p| queue.assigned_broker(*p).is_some_and(|now| *now != *broker));
                if !self.broker.registry.wait_until(MOVE_TIMEOUT, is_reassigned).await {
                    return Err(Refusal::in_progress(format!(
                        "{broker} is decommissioned, but queue {name} is not reassigned yet"
                    )));
                }
                for partition in partitions {
                    self.wait_for_owner(name, *partition, &queue.assigned_broker(*partition).unwrap_or_default()).await?;
                }
            }
        }
        let describe =
            |(queue, partitions): (String, _)| TLostPartitions { queue_name: Some(queue.into()), partitions: Some(partitions) };
        Ok(lost.into_iter().map(describe).collect())
    }

    async fn partitions_of_down_broker(&self, broker: &str) -> Result<Vec<(String, Vec<i16>)>, Refusal> {
        self.check_down(broker).await?;
        let (mut lost, mut known) = (Vec::new(), BTreeSet::new());
        for queue in self.broker.metadata.queue_names().await? {
            let assignment = self.broker.metadata.assignment(&queue).await?;
            known.extend(assignment.counts().into_keys());
            lost.push((queue, assignment.partitions_of(broker).collect::<Vec<_>>()));
        }
        lost.retain(|(_, partitions)| !partitions.is_empty());
        if lost.is_empty() && !self.broker.metadata.exists(&paths::decommissioned(broker)).await? {
            return Err(Refusal::not_found(format!(
                "no broker {broker:?} has partitions; those that do are {:?}",
                Vec::from_iter(known)
            )));
        }
        Ok(lost)
    }

    async fn check_down(&self, broker: &str) -> Result<(), Refusal> {
        let why = match self.broker.router.placement() {
            Placement::Standalone => "this broker is the only one",
            Placement::Shared(_) => "with a shared store, the partitions of a broker that is down move automatically",
            _ if self.broker.metadata.exists(&paths::broker(broker)).await? => {
                "it is running, or its session has not expired yet"
            }
            _ => return Ok(()),
        };
        Err(Refusal::new(TErrorCode::WRONG_STATE, format!("cannot decommission {broker:?}: {why}")))
    }

    /// When off, the balancer assigns only new queues and the partitions of brokers that left.
    pub async fn switch_balancer(&self, _: RequestContext, args: rpc::SwitchBalancerArgs) -> Result<(), Refusal> {
        self.shared_cluster("the balancer of this cluster cannot be switched")?;
        self.broker.metadata.switch_balancer(args.on).await?;
        tracing::info!(on = args.on, "balancer switched on request");
        Ok(())
    }

    pub async fn is_balancer_on(&self, _: RequestContext, _: rpc::IsBalancerOnArgs) -> Result<bool, Refusal> {
        self.shared_cluster("the balancer of this cluster cannot be switched")?;
        Ok(self.broker.metadata.is_balancer_on().await?)
    }

    pub async fn forget_outboxes(&self, _: RequestContext, _: rpc::ForgetOutboxesArgs) -> Result<Vec<String>, Refusal> {
        known_outboxes::forget(&self.broker).await
    }

    fn shared_cluster(&self, consequence: &str) -> Result<&Cluster, Refusal> {
        let why = match self.broker.router.placement() {
            Placement::Shared(cluster) => return Ok(cluster),
            Placement::Pinned(_) => "messages are in the log of the broker that owns the partition, and cannot be moved",
            Placement::Standalone => "this broker is the only one",
        };
        Err(Refusal::new(TErrorCode::WRONG_STATE, format!("{consequence}: {why}")))
    }
}
