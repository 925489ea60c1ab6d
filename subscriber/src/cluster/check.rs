//! Checks that an address from ZooKeeper leads to a broker of that ZooKeeper's cluster.

use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_protocol::client::{ClientError, ConnectionCheck, Handshake};
use hqueue_protocol::generated::TQueueDescription;
use hqueue_protocol::rpc::{Identify, IdentifyArgs, ListQueues, ListQueuesArgs};
use tokio::time::timeout;

use super::Cluster;
use crate::identity::OTHER_CLUSTER;

/// More than one queue is compared, because one may just have been dropped.
const COMPARED_QUEUES: usize = 3;
const COMPARE_TIMEOUT: Duration = Duration::from_millis(500);

impl ConnectionCheck for Cluster {
    fn check<'a>(&'a self, mut handshake: Handshake<'a>) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let is_member = match handshake.call::<Identify>(&IdentifyArgs { queue_name: Vec::new() }).await {
                Ok(identity) => identity.cluster_i_d.as_ref() == Some(&self.id.borrow()),
                Err(error) if error.is_unknown_method() => {
                    let queues = handshake.call::<ListQueues>(&ListQueuesArgs {}).await?;
                    // Clients keep working while ZooKeeper is down.
                    timeout(COMPARE_TIMEOUT, self.may_have(&queues)).await.unwrap_or(true)
                }
                Err(error) => return Err(error),
            };
            if !is_member && self.mismatches.pass().is_some() {
                tracing::warn!(broker = handshake.address, reason = OTHER_CLUSTER, "ignoring a broker");
            }
            if is_member { Ok(()) } else { Err(handshake.reject(OTHER_CLUSTER)) }
        })
    }
}

impl Cluster {
    /// Recognizes a broker that is too old for `identify` by the creation times of its queues.
    async fn may_have(&self, queues: &[TQueueDescription]) -> bool {
        for queue in queues.iter().take(COMPARED_QUEUES) {
            let stored = self.store.queue(&String::from_utf8_lossy(queue.name.as_deref().unwrap_or_default())).await;
            if stored.ok().is_none_or(|stored| stored.map(|stored| stored.record.created) == queue.created_ms) {
                return true;
            }
        }
        queues.is_empty()
    }
}
