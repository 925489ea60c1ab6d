//! The client side of the handshake.

use std::sync::Arc;
use std::{fmt, io};

use parking_lot::RwLock;
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;

use super::error::{TlsError, explain};
use super::pem::{Identity, Roots};
use super::provider::provider;
use super::read_ahead::ReadAhead;
use super::stream::Stream;
use crate::address::host_of;

/// Opens TLS connections and verifies the server. Clones share one reloadable configuration.
#[derive(Clone)]
pub struct TlsConnector(Arc<RwLock<Arc<ClientConfig>>>);

impl TlsConnector {
    /// Presents `identity` to servers that ask for a client certificate.
    pub fn new(roots: Roots, identity: Option<&Identity>) -> Result<Self, TlsError> {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(TlsError::new)?
            .with_root_certificates(roots.into_store());
        let mut config = match identity {
            Some(identity) => builder.with_client_cert_resolver(identity.resolver()),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(Self(Arc::new(RwLock::new(Arc::new(config)))))
    }

    /// Trusts the system's CAs and presents no certificate.
    pub fn system() -> Result<Self, TlsError> {
        Self::new(Roots::system(), None)
    }

    /// Uses the configuration of `new` for all later handshakes. Open connections are not affected.
    pub fn reload(&self, new: &Self) {
        let config = Arc::clone(&new.0.read());
        *self.0.write() = config;
    }

    /// Performs the handshake and verifies the certificate against the host of `address` (`host:port`). The caller sets the timeout.
    pub async fn connect(&self, address: &str, socket: TcpStream) -> io::Result<Stream> {
        let host = host_of(address);
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("{host:?} is not a valid TLS host name")))?;
        let connector = tokio_rustls::TlsConnector::from(Arc::clone(&self.0.read()));
        let stream = Box::pin(connector.connect(name, ReadAhead::new(socket))).await.map_err(handshake_failed)?;
        Ok(Stream::tls(stream.into()))
    }
}

fn handshake_failed(error: io::Error) -> io::Error {
    let kind = error.kind();
    let reason = match kind {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
            "the peer closed the connection; it may expect plaintext".to_owned()
        }
        _ => explain(error).to_string(),
    };
    io::Error::new(kind, format!("TLS handshake failed: {reason}"))
}

impl fmt::Debug for TlsConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsConnector").finish_non_exhaustive()
    }
}
