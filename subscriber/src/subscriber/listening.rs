//! The server of a listening subscriber.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::client::RpcClient;
use hqueue_protocol::server::{Plaintext, Server, ServerOptions, ServerSecurity};
use hqueue_protocol::tls::TlsAcceptor;
use tokio::net::TcpListener;

use super::endpoint::Endpoint;
use super::service::SubscriberService;
use crate::error::Error;
use crate::url;

/// How long the calls in flight may take when a subscriber stops.
pub(super) const STOP_GRACE: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct ListenOptions {
    pub(super) address: Option<SocketAddr>,
    pub(super) advertised: Option<String>,
    pub(super) tls: Option<TlsAcceptor>,
}

impl ListenOptions {
    pub(super) const fn is_set(&self) -> bool {
        self.address.is_some() || self.advertised.is_some() || self.tls.is_some()
    }

    /// Binds the port. The returned future serves it until the service is closed or aborted.
    pub(super) async fn open(
        &self,
        client: &RpcClient,
        name: &str,
        connections: Option<u16>,
        service: SubscriberService,
    ) -> Result<(Endpoint, impl Future<Output = ()> + use<>), Error> {
        if let Some(address) = self.advertised.as_ref().filter(|a| !url::is_address(a)) {
            let hint = hqueue_protocol::text::bracket_hint(address);
            return Err(Error::Invalid(format!("invalid endpoint address {address:?}: expected host:port{hint}")));
        }
        let address = match self.address {
            Some(address) => address,
            None => SocketAddr::new(client.local_address().await?.ip(), 0),
        };
        let cannot_listen = |error: std::io::Error| Error::Listen { address: address.to_string(), reason: error.to_string() };
        let listener = TcpListener::bind(address).await.map_err(cannot_listen)?;
        let bound = listener.local_addr().map_err(cannot_listen)?;
        let endpoint = Endpoint { bound, advertised: self.advertised.clone(), connections, is_tls: self.tls.is_some() };
        let (close, abort) = (service.close.clone(), service.abort.clone());
        let options = ServerOptions { stop_grace: STOP_GRACE, ..ServerOptions::default() };
        let mut server = Server::new(options, Arc::new(service)).map_err(|error| Error::Invalid(error.to_string()))?;
        if let Some(acceptor) = &self.tls {
            server = server.secured(security(acceptor, &endpoint.address(client, name).await?)?);
        }
        Ok((endpoint, async move { _ = abort.run_until_cancelled(server.run(listener, close.cancelled())).await }))
    }
}

fn security(acceptor: &TlsAcceptor, address: &str) -> Result<ServerSecurity, Error> {
    if !acceptor.certificate().is_valid_for(address) {
        return Err(Error::Invalid(format!(
            "the subscriber's certificate is not valid for {address}; advertise a host that it lists"
        )));
    }
    let mut security = ServerSecurity::new(acceptor.clone());
    security.plaintext = Plaintext::Close;
    Ok(security)
}
