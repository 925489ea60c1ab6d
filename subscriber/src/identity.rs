//! Checks that an address which a broker has named leads to that broker's cluster. Behind NAT or a tunnel, it may not.

use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use hqueue_protocol::client::{ClientError, ConnectionCheck, FrameStream, Handshake, RpcClient};
use hqueue_protocol::dial::split_tls;
use hqueue_protocol::rpc::{Identify, IdentifyArgs, Method};

pub(crate) const OTHER_CLUSTER: &str = "the address leads to another cluster";
pub(crate) const WILDCARD: &str = "a broker advertises this wildcard address; start that broker with --advertise";

/// The id that all brokers of a cluster share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity(pub(crate) String);

impl Identity {
    pub(crate) async fn of(broker: &mut impl Peer) -> Result<Self, ClientError> {
        let identity = broker.ask::<Identify>(&IdentifyArgs { queue_name: Vec::new() }).await?;
        Ok(Self(identity.cluster_i_d.unwrap_or_default()))
    }
}

impl ConnectionCheck for Identity {
    fn check<'a>(&'a self, mut handshake: Handshake<'a>) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(
            async move { if Self::of(&mut handshake).await? == *self { Ok(()) } else { Err(handshake.reject(OTHER_CLUSTER)) } },
        )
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
    fn wildcards_are_recognized() {
        assert!(["0.0.0.0:1", "[::]:1", "tls://[::ffff:0.0.0.0]:1"].into_iter().all(is_wildcard));
        assert!(!["10.0.0.0:1", "[::1]:1", "broker:1"].into_iter().any(is_wildcard));
    }
}
