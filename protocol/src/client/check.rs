//! Checks where a new connection leads before it carries any other call.

use std::fmt;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::error::ClientError;
use crate::rpc::Method;
use crate::wire::Protocol;

/// Runs on every new connection, after authentication.
pub trait ConnectionCheck: Send + Sync {
    /// Fails if the connection must not be used. The caller gets a refusal as it is, and any other error as [`ClientError::Connect`].
    fn check<'a>(&'a self, handshake: Handshake<'a>) -> BoxFuture<'a, Result<(), ClientError>>;
}

/// Sends the encoded arguments of a method, and returns its encoded result.
pub(super) trait Exchange: Send + fmt::Debug {
    fn exchange(&mut self, method: &'static str, args: Bytes) -> BoxFuture<'_, Result<Bytes, ClientError>>;
}

/// A connection that is being set up.
#[derive(Debug)]
pub struct Handshake<'a> {
    /// The address that was dialed.
    pub address: &'a str,
    pub(super) connection: &'a mut dyn Exchange,
}

impl Handshake<'_> {
    /// The error for a peer that is not the expected one.
    pub fn reject(&self, reason: impl fmt::Display) -> ClientError {
        ClientError::Connect { address: self.address.to_owned(), reason: reason.to_string() }
    }

    /// Makes a call on this connection. The timeout for connecting applies to the whole check.
    pub async fn call<M: Method>(&mut self, args: &M::Args) -> Result<M::Success, ClientError> {
        let body = self.connection.exchange(M::name_for(args), M::encode_args(Protocol::Binary, args).into()).await?;
        let result = M::decode_result(Protocol::Binary, &body)
            .map_err(|error| ClientError::BadReply { address: self.address.to_owned(), reason: error.to_string() })?;
        Ok(result?)
    }
}
