//! Calls to one other broker.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::client::{ClientError, Credentials, RpcClient};
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::rpc::{Method, RpcError};
use hqueue_protocol::wire::Protocol;
use uuid::Uuid;

use crate::cluster::{Lines, Peers};
use crate::refusal::Refusal;

pub(super) fn decode<M: Method>(broker: &str, body: &[u8]) -> Result<M::Success, ClientError> {
    let bad_reply = |error: RpcError| ClientError::BadReply { address: broker.to_owned(), reason: error.to_string() };
    Ok(M::decode_result(Protocol::Binary, body).map_err(bad_reply)??)
}

/// A connection to another broker. Calls use the `owner:` method names.
#[derive(Clone, Debug)]
pub struct Peer {
    client: RpcClient,
    credentials: Credentials,
    address: String,
    /// Used instead of `client`, with the uid of the calls' queue.
    lines: Option<(Arc<Lines>, Uuid)>,
}

impl Peer {
    pub(super) fn new(peers: &Peers, address: &str) -> Self {
        Self { client: peers.client(address), credentials: peers.credentials(address), address: address.to_owned(), lines: None }
    }

    pub(super) fn for_queue(peers: &Peers, address: &str, queue: Uuid) -> Self {
        Self { lines: Some((peers.lines(address), queue)), ..Self::new(peers, address) }
    }

    async fn call_owner<M: Method>(&self, args: &M::Args) -> Result<M::Success, ClientError> {
        decode::<M>(&self.address, &self.send(M::owner_name_for(args), M::encode_args(Protocol::Binary, args).into()).await?)
    }

    async fn send(&self, method: &'static str, args: Bytes) -> Result<Bytes, ClientError> {
        let (client, seat) = self.lines.as_ref().map(|(lines, queue)| lines.seat(*queue)).unzip();
        let result = client.as_ref().unwrap_or(&self.client).call_encoded(method, args).await;
        if let Some(seat) = seat {
            seat.answered();
        }
        result
    }

    pub async fn call<M: Method>(&self, args: &M::Args) -> Result<M::Success, PeerError> {
        self.call_owner::<M>(args).await.map_err(|error| PeerError::new(&self.address, error))
    }

    /// Like [`call`](Self::call), but returns `None` if the broker runs a release that lacks the method.
    pub async fn call_if_supported<M: Method>(&self, args: &M::Args) -> Result<Option<M::Success>, PeerError> {
        match self.call_owner::<M>(args).await {
            Err(ClientError::Exception { .. }) => Ok(None),
            other => other.map(Some).map_err(|error| PeerError::new(&self.address, error)),
        }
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

    /// Like [`call_encoded`](Self::call_encoded), but returns `None` if the broker runs a release that lacks the method.
    pub async fn call_encoded_if_supported(&self, method: &'static str, args: Bytes) -> Result<Option<Bytes>, PeerError> {
        match self.send(method, args).await {
            Err(error) if error.is_unknown_method() => Ok(None),
            other => other.map(Some).map_err(|error| PeerError::new(&self.address, error)),
        }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// A separate connection for a long poll, which would otherwise delay every reply on the shared one.
    pub fn dedicated(&self, call_timeout: Duration) -> Self {
        let client = self.client.with_credentials(self.credentials.clone()).with_call_timeout(call_timeout);
        Self { client, lines: None, ..self.clone() }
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
