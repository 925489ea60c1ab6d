//! The client side of the handshake.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use parking_lot::RwLock;
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::net::TcpStream;

use super::error::{Rejection, TlsError, explain, incompatibility};
use super::offer::{Offer, OfferHistory};
use super::pem::{Identity, Roots};
use super::provider::provider;
use super::read_ahead::ReadAhead;
use super::stream::Stream;
use super::verify::ServerVerifier;
use crate::address::host_of;

/// In TLS 1.3 a server rejects a certificate after the handshake, and accepts it silently.
const ALERT_TIMEOUT: Duration = Duration::from_millis(500);

/// Opens TLS connections and verifies the server. Clones share one reloadable configuration.
#[derive(Clone)]
pub struct TlsConnector(Arc<RwLock<Settings>>);

#[derive(Clone)]
struct Settings {
    config: Arc<ClientConfig>,
    certificates: Arc<[CertificateDer<'static>]>,
    /// Set if the certificate may be withheld.
    optional: Option<Identity>,
}

impl TlsConnector {
    /// Presents `identity` to servers that ask for a client certificate.
    pub fn new(roots: Roots, identity: Option<&Identity>) -> Result<Self, TlsError> {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(TlsError::new)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ServerVerifier::new(roots)));
        let mut config = match identity {
            Some(identity) => builder.with_client_cert_resolver(identity.resolver()),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        let certificates = identity.iter().flat_map(|identity| &identity.chain().0).cloned().collect();
        Ok(Self(Arc::new(RwLock::new(Settings { config: Arc::new(config), certificates, optional: None }))))
    }

    /// Like [`new`](Self::new), but a [`Dialer`](crate::dial::Dialer) connects without `identity` to a server that does not accept it.
    pub fn with_optional_identity(roots: Roots, identity: &Identity) -> Result<Self, TlsError> {
        let connector = Self::new(roots, Some(identity))?;
        connector.0.write().optional = Some(identity.clone());
        Ok(connector)
    }

    /// Trusts the system's CAs and presents no certificate.
    pub fn system() -> Result<Self, TlsError> {
        Self::new(Roots::system(), None)
    }

    /// The current configuration, for protocols that negotiate TLS themselves. Not part of the stable API.
    #[doc(hidden)]
    #[must_use]
    pub fn rustls_config(&self) -> ClientConfig {
        ClientConfig::clone(&self.0.read().config)
    }

    /// The client certificate and its intermediates.
    pub(crate) fn certificates(&self) -> Arc<[CertificateDer<'static>]> {
        Arc::clone(&self.0.read().certificates)
    }

    /// Uses the configuration of `new` for all later handshakes. Open connections are not affected.
    pub fn reload(&self, new: &Self) {
        let settings = new.0.read().clone();
        *self.0.write() = settings;
    }

    /// Performs the handshake and verifies the certificate against the host of `address` (`host:port`). The caller sets the timeout.
    pub async fn connect(&self, address: &str, socket: TcpStream) -> io::Result<Stream> {
        let config = Arc::clone(&self.0.read().config);
        handshake(config, server_name(address)?, socket).await.map_err(handshake_failed)
    }

    /// Like [`connect`](Self::connect), with the server's `history` deciding whether to present an optional identity. If the server
    /// rejects that choice, the other one is tried on a socket from `reopen`.
    pub(crate) async fn connect_adaptive(
        &self,
        address: &str,
        socket: TcpStream,
        history: &OfferHistory,
        reopen: impl Future<Output = io::Result<TcpStream>>,
    ) -> io::Result<Stream> {
        let Settings { config, optional, .. } = self.0.read().clone();
        let Some(identity) = optional else { return self.connect(address, socket).await };
        let (name, offer) = (server_name(address)?, || Arc::new(Offer::new(identity.clone(), history)));
        match handshake_with(offer(), &config, name.clone(), socket).await {
            Err(error) if Rejection::of(&error).is_some() => handshake_with(offer(), &config, name, reopen.await?).await,
            result => result,
        }
        .map_err(handshake_failed)
    }
}

fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = host_of(address);
    ServerName::try_from(host.to_owned())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("{host:?} is not a valid TLS host name")))
}

async fn handshake(config: Arc<ClientConfig>, name: ServerName<'static>, socket: TcpStream) -> io::Result<Stream> {
    let stream = Box::pin(tokio_rustls::TlsConnector::from(config).connect(name, ReadAhead::new(socket))).await;
    Ok(Stream::tls(stream.map_err(explain)?.into()))
}

async fn handshake_with(
    offer: Arc<Offer>,
    config: &ClientConfig,
    name: ServerName<'static>,
    socket: TcpStream,
) -> io::Result<Stream> {
    let mut config = config.clone();
    config.client_auth_cert_resolver = Arc::clone(&offer) as _;
    let stream = handshake(Arc::new(config), name, socket).await;
    let rejected =
        |error| Rejection::of_handshake(&error).and_then(|rejection| offer.rejected(rejection)).map_or(error, Into::into);
    let mut stream = stream.map_err(rejected)?.reporting_to(Arc::clone(&offer));
    if offer.is_doubtful() {
        if let Ok(read) = tokio::time::timeout(ALERT_TIMEOUT, poll_fn(|cx| stream.poll_peek(cx))).await {
            read?;
        }
        offer.accepted();
    }
    Ok(stream)
}

fn handshake_failed(error: io::Error) -> io::Error {
    let kind = error.kind();
    let reason = match kind {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
            "the peer closed the connection; it may expect plaintext, or support only old TLS versions or ciphers".to_owned()
        }
        _ => incompatibility(&error).map_or_else(|| error.to_string(), |advice| format!("{error}; {advice}")),
    };
    io::Error::new(kind, format!("TLS handshake failed: {reason}"))
}

impl fmt::Debug for TlsConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsConnector").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_server_with_only_old_versions_or_ciphers_gets_advice() {
        let alert = |description| vec![21, 3, 1, 0, 2, 2, description];
        // A `ServerHello` for TLS 1.0 with RSA and AES-CBC.
        let old_hello = [&[22, 3, 1, 0, 42, 2, 0, 0, 38, 3, 1][..], &[7; 32], &[0, 0, 0x2f, 0]].concat();
        for reply in [alert(40), alert(70), alert(71), old_hello] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let (mut server, _) = listener.accept().await.unwrap();
            server.write_all(&reply).await.unwrap();
            let error = TlsConnector::system().unwrap().connect("a.test:443", socket).await.unwrap_err().to_string();
            assert!(error.contains("it must enable TLS 1.3, or TLS 1.2 with ECDHE"), "{error}");
        }
    }
}
