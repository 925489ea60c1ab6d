//! Checks that an address which a broker has named leads to that broker's cluster. Behind NAT or a tunnel, it may not.

use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use hqueue_protocol::client::{ClientError, ConnectionCheck, FrameStream, Handshake, RpcClient};
use hqueue_protocol::dial::split_tls;
use hqueue_protocol::rpc::{DescribeQueue, DescribeQueueArgs, Identify, IdentifyArgs, Method};

pub(crate) const OTHER_CLUSTER: &str = "the address leads to another cluster";
pub(crate) const WILDCARD: &str = "a broker advertises this wildcard address; start that broker with --advertise";

/// A cluster, as seen by the clients of one queue.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    queue: Vec<u8>,
    /// `None` for a broker that is too old for `identify`.
    pub(crate) cluster: Option<String>,
    pub(crate) queue_created_ms: Option<i64>,
}

impl Identity {
    pub(crate) async fn of(broker: &mut impl Peer, queue: &[u8]) -> Result<Self, ClientError> {
        let (cluster, queue_created_ms) = match broker.ask::<Identify>(&IdentifyArgs { queue_name: queue.into() }).await {
            Ok(identity) => (identity.cluster_i_d.filter(|id| !id.is_empty()), identity.queue_created_ms),
            Err(error) if error.is_unknown_method() => {
                (None, broker.ask::<DescribeQueue>(&DescribeQueueArgs { queue_name: queue.into() }).await?.created_ms)
            }
            Err(error) => return Err(error),
        };
        Ok(Self { queue: queue.into(), cluster, queue_created_ms })
    }

    pub(crate) fn matches(&self, other: &Self) -> bool {
        match (&self.cluster, &other.cluster) {
            (Some(ours), Some(theirs)) => ours == theirs,
            _ => self.queue_created_ms.is_some() && self.queue_created_ms == other.queue_created_ms,
        }
    }
}

impl ConnectionCheck for Identity {
    fn check<'a>(&'a self, mut handshake: Handshake<'a>) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let found = Self::of(&mut handshake, &self.queue).await?;
            if self.matches(&found) { Ok(()) } else { Err(handshake.reject(OTHER_CLUSTER)) }
        })
    }
}

/// Whether this is `0.0.0.0` or `[::]`, which would lead to the client's own host.
pub(crate) fn is_wildcard(address: &str) -> bool {
    split_tls(address).1.parse::<SocketAddr>().is_ok_and(|address| address.ip().to_canonical().is_unspecified())
}

/// Turns a refusal into a failure to connect, because an unverified peer does not speak for our cluster.
pub(crate) fn unverified(address: &str, error: ClientError) -> ClientError {
    match error {
        ClientError::Refused { message, .. } => ClientError::Connect { address: address.to_owned(), reason: message },
        other => other,
    }
}

/// Any kind of connection to a broker.
pub(crate) trait Peer: Send {
    fn ask<M: Method<Args: Sync>>(&mut self, args: &M::Args) -> impl Future<Output = Result<M::Success, ClientError>> + Send;
}

impl Peer for &RpcClient {
    async fn ask<M: Method<Args: Sync>>(&mut self, args: &M::Args) -> Result<M::Success, ClientError> {
        self.call::<M>(args).await
    }
}

impl Peer for Handshake<'_> {
    async fn ask<M: Method<Args: Sync>>(&mut self, args: &M::Args) -> Result<M::Success, ClientError> {
        self.call::<M>(args).await
    }
}

impl Peer for FrameStream {
    async fn ask<M: Method<Args: Sync>>(&mut self, args: &M::Args) -> Result<M::Success, ClientError> {
        self.call::<M>(args).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queue_decides_only_if_a_cluster_id_is_missing() {
        let of = |cluster: Option<&str>, queue_created_ms| Identity {
            queue: Vec::new(),
            cluster: cluster.map(str::to_owned),
            queue_created_ms,
        };
        assert!(of(Some("a"), Some(1)).matches(&of(Some("a"), None)));
        assert!(!of(Some("a"), Some(1)).matches(&of(Some("b"), Some(1))));
        assert!(of(Some("a"), Some(1)).matches(&of(None, Some(1))));
        assert!(!of(None, Some(1)).matches(&of(None, Some(2))));
        assert!(!of(Some("a"), None).matches(&of(None, None)));
    }

    #[test]
    fn wildcards_are_recognized() {
        assert!(["0.0.0.0:1", "[::]:1", "tls://[::ffff:0.0.0.0]:1"].into_iter().all(is_wildcard));
        assert!(!["10.0.0.0:1", "[::1]:1", "broker:1"].into_iter().any(is_wildcard));
    }
}
