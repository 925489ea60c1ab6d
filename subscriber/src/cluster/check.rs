//! Checks that an address from ZooKeeper leads to a broker of that ZooKeeper's cluster.

use futures_util::future::BoxFuture;
use hqueue_protocol::client::{ClientError, ConnectionCheck, Handshake};

use super::Cluster;
use crate::identity::{Identity, OTHER_CLUSTER};

impl ConnectionCheck for Cluster {
    fn check<'a>(&'a self, mut handshake: Handshake<'a>) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let Identity(id) = Identity::of(&mut handshake).await?;
            let is_member = id == *self.id.borrow();
            if !is_member && self.mismatches.pass().is_some() {
                tracing::warn!(broker = handshake.address, reason = OTHER_CLUSTER, "ignoring a broker");
            }
            if is_member { Ok(()) } else { Err(handshake.reject(OTHER_CLUSTER)) }
        })
    }
}
