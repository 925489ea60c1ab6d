//! The server side of the handshake.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use parking_lot::RwLock;
use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::certificate::{Certificate, Chain};
use super::error::{TlsError, explain};
use super::pem::{Identity, Roots};
use super::provider::provider;
use super::read_ahead::ReadAhead;
use super::stream::Stream;
use super::verify::ClientVerifier;

/// The first byte of a TLS connection.
const HANDSHAKE_RECORD: u8 = 0x16;
/// A record with the fatal alert `unexpected_message`.
const UNEXPECTED_MESSAGE: [u8; 7] = [0x15, 0x03, 0x03, 0, 2, 2, 10];
/// How long a rejected peer has to read the alert.
const LINGER: Duration = Duration::from_secs(1);

/// Which client certificates a server asks for.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ClientAuth {
    None,
    /// A client may present a certificate, which must then be signed by one of these CAs.
    Optional(Roots),
    /// A client must present a certificate that is signed by one of `roots` and [has](Certificate::has_name) one of `names`.
    /// Without names, it must be [marked](Certificate::is_broker) as a broker's.
    Brokers {
        roots: Roots,
        names: Vec<String>,
    },
}

impl ClientAuth {
    fn into_verifier(self) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        let (roots, brokers) = match self {
            Self::None => return Ok(WebPkiClientVerifier::no_client_auth()),
            Self::Optional(roots) => (roots, None),
            Self::Brokers { roots, names } => (roots, Some(names)),
        };
        let standard = WebPkiClientVerifier::builder_with_provider(roots.store(), provider()).build().map_err(TlsError::new)?;
        Ok(Arc::new(ClientVerifier { standard, roots, brokers }))
    }
}

/// Accepts TLS connections. Clones share one reloadable configuration.
#[derive(Clone)]
pub struct TlsAcceptor(Arc<RwLock<Settings>>);

#[derive(Clone)]
struct Settings {
    certificate: Certificate,
    config: Arc<ServerConfig>,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl TlsAcceptor {
    pub fn new(identity: &Identity, clients: ClientAuth) -> Result<Self, TlsError> {
        let verifier = clients.into_verifier()?;
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(TlsError::new)?
            .with_client_cert_verifier(Arc::clone(&verifier))
            .with_cert_resolver(identity.resolver());
        config.ignore_client_order = true;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Self(Arc::new(RwLock::new(Settings {
            certificate: identity.certificate().clone(),
            config: Arc::new(config),
            verifier,
        }))))
    }

    /// Uses the configuration of `new` for all later handshakes. Open connections are not affected.
    pub fn reload(&self, new: &Self) {
        let settings = new.0.read().clone();
        *self.0.write() = settings;
    }

    /// The certificate that this server presents.
    #[must_use]
    pub fn certificate(&self) -> Certificate {
        self.0.read().certificate.clone()
    }

    /// Whether a client that presented `chain` would be accepted now.
    #[must_use]
    pub fn trusts(&self, chain: &Chain) -> bool {
        let verifier = Arc::clone(&self.0.read().verifier);
        match chain.0.split_first() {
            Some((own, rest)) => verifier.offer_client_auth() && verifier.verify_client_cert(own, rest, UnixTime::now()).is_ok(),
            None => !verifier.client_auth_mandatory(),
        }
    }

    /// Performs the handshake. The caller sets the timeout.
    pub async fn accept(&self, socket: TcpStream) -> io::Result<Stream> {
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::clone(&self.0.read().config));
        match Box::pin(acceptor.accept(ReadAhead::new(socket)).into_fallible()).await {
            Ok(stream) => Ok(Stream::tls(stream.into())),
            Err((error, socket)) => {
                linger(socket.into_inner()).await;
                Err(explain(error))
            }
        }
    }
}

impl fmt::Debug for TlsAcceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsAcceptor").finish_non_exhaustive()
    }
}

/// Waits for the peer's first byte, without consuming it, and returns whether it starts a TLS handshake.
pub async fn starts_with_handshake(socket: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    match socket.peek(&mut first).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(first == [HANDSHAKE_RECORD]),
    }
}

/// Closes a plaintext connection with a TLS alert, from which the peer can tell what this port expects.
pub(crate) async fn reject_plaintext(mut socket: TcpStream) {
    if socket.write_all(&UNEXPECTED_MESSAGE).await.is_ok() {
        linger(socket).await;
    }
}

/// Closing a socket with unread data resets it, and the peer could lose the alert.
async fn linger(mut socket: TcpStream) {
    if socket.shutdown().await.is_ok() {
        let _ = tokio::time::timeout(LINGER, tokio::io::copy(&mut socket, &mut tokio::io::sink())).await;
    }
}
