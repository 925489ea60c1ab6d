//! Calls to one other broker.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::client::{ClientError, RpcClient};
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::rpc::{Method, RpcError};
use hqueue_protocol::wire::Protocol;
use uuid::Uuid;

use crate::cluster::{Clients, Peers};
use crate::refusal::Refusal;

/// The same as for a put, and for the calls of a client.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn decode<M: Method>(broker: &str, body: &[u8]) -> Result<M::Success, ClientError> {
    let bad_reply = |error: RpcError| ClientError::BadReply { address: broker.to_owned(), reason: error.to_string() };
    Ok(M::decode_result(Protocol::Binary, body).map_err(bad_reply)??)
}

/// Makes calls to another broker, with the `owner:` method names. By default they have no order, and none waits for another.
#[derive(Clone, Debug)]
pub struct Peer {
    clients: Arc<Clients>,
    address: String,
    /// The uid of the calls' queue. Its storage can hang, which must not delay the calls for other queues.
    queue: Option<Uuid>,
    path: Path,
}

/// The connections that a peer's calls use.
#[derive(Clone, Debug)]
enum Path {
    /// With the timeout of a call.
    Pool(Duration),
    PutLines,
    OrderedLines,
    Single(RpcClient),
}

impl Peer {
    pub(super) fn new(peers: &Peers, address: &str, queue: Option<Uuid>) -> Self {
        Self { clients: peers.clients(address), address: address.to_owned(), queue, path: Path::Pool(CALL_TIMEOUT) }
    }

    /// Puts keep their order. In a shared store they can hang for one queue alone, so each queue then has its own connection.
    pub(super) fn for_puts(self, is_store_shared: bool) -> Self {
        let path = if is_store_shared { Path::PutLines } else { Path::Single(self.clients.common.clone()) };
        Self { path, ..self }
    }

    /// The calls for one queue start in the order in which they are made. A slow one delays those behind it, but no put.
    pub fn in_order(self) -> Self {
        Self { path: Path::OrderedLines, ..self }
    }

    /// Like the default, with another timeout.
    pub fn within(self, call_timeout: Duration) -> Self {
        Self { path: Path::Pool(call_timeout), ..self }
    }

    /// A new connection, for calls that wait for a message or a subscriber. These would fill the pool, so the caller limits their number.
    pub fn dedicated(&self, call_timeout: Duration) -> Self {
        Self { path: Path::Single(self.clients.dedicated().with_call_timeout(call_timeout)), ..self.clone() }
    }

    async fn call_owner<M: Method>(&self, args: &M::Args) -> Result<M::Success, ClientError> {
        decode::<M>(&self.address, &self.send(M::owner_name_for(args), M::encode_args(Protocol::Binary, args).into()).await?)
    }

    async fn send(&self, method: &'static str, args: Bytes) -> Result<Bytes, ClientError> {
        let queue = self.queue.unwrap_or_default();
        match &self.path {
            // Boxed, so that it does not enlarge the future of every put.
            Path::Pool(timeout) => Box::pin(self.clients.pool.call(self.queue, method, args, *timeout)).await,
            Path::PutLines => self.clients.puts.call(queue, method, args).await,
            Path::OrderedLines => self.clients.ordered.call(queue, method, args).await,
            Path::Single(client) => client.call_encoded(method, args).await,
        }
    }

    pub async fn call<M: Method>(&self, args: &M::Args) -> Result<M::Success, PeerError> {
        self.call_owner::<M>(args).await.map_err(|error| PeerError::new(&self.address, error))
    }

    /// Returns the binary-encoded result without decoding it.
    pub async fn relay<M: Method>(&self, args: &M::Args) -> Result<Bytes, PeerError> {
        self.call_encoded(M::owner_name_for(args), M::encode_args(Protocol::Binary, args).into()).await
    }

    /// Forwards a request that makes one change. Unlike [`call`](Self::call), a refusal tells the client if nothing was changed.
    pub async fn forward<M: Method>(&self, args: &M::Args) -> Result<M::Success, Refusal> {
        let reply = self.relay::<M>(args).await.map_err(PeerError::for_client)?;
        Ok(M::decode_result(Protocol::Binary, &reply).map_err(Refusal::failed)??)
    }

    pub async fn call_encoded(&self, method: &'static str, args: Bytes) -> Result<Bytes, PeerError> {
        self.send(method, args).await.map_err(|error| PeerError::new(&self.address, error))
    }

    pub fn address(&self) -> &str {
        &self.address
    }
}

/// A failed call to another broker.
#[derive(Clone, Debug)]
pub struct PeerError {
    pub refusal: Refusal,
    /// The request never left this broker, so it is safe to send it elsewhere.
    pub unsent: bool,
}

impl PeerError {
    pub(super) fn new(broker: &str, error: ClientError) -> Self {
        let unsent = matches!(error, ClientError::Connect { .. } | ClientError::Lost { sent: false, .. });
        let refusal = match error {
            // This broker was rejected, not its client.
            ClientError::Refused { code: TErrorCode::UNAUTHENTICATED, message } => {
                Refusal::offline(format!("broker {broker} does not accept this broker: {message}"))
            }
            ClientError::Refused { code, message } => Refusal::new(code, message),
            other => Refusal::offline(format!("broker {broker}: {other}")),
        };
        Self { refusal, unsent }
    }

    /// The answer to a request that consisted of this call alone.
    pub fn for_client(self) -> Refusal {
        if self.unsent { self.refusal.not_stored() } else { self.refusal }
    }
}

impl From<Refusal> for PeerError {
    fn from(refusal: Refusal) -> Self {
        Self { refusal, unsent: false }
    }
}

impl From<PeerError> for Refusal {
    fn from(error: PeerError) -> Self {
        error.refusal
    }
}
