//! How a client secures and authenticates its connections.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::check::{ConnectionCheck, Handshake};
use super::error::ClientError;
use crate::address::split_tls;
use crate::dial::{DialOptions, Dialer};
use crate::tls::TlsConnector;

/// TLS settings and a token. The default is plaintext without authentication.
#[derive(Clone, Default)]
pub struct Credentials {
    connector: Option<TlsConnector>,
    token: Option<Arc<str>>,
    check: Option<Arc<dyn ConnectionCheck>>,
}

impl Credentials {
    /// Uses TLS for every connection. There is no fallback to plaintext.
    #[must_use]
    pub const fn tls(connector: TlsConnector) -> Self {
        Self { connector: Some(connector), token: None, check: None }
    }

    /// Calls `authenticate` on every new connection. Without TLS, connecting fails and the token is not sent.
    #[must_use]
    pub fn with_token(self, token: impl Into<String>) -> Self {
        Self { token: Some(Arc::from(token.into())), ..self }
    }

    /// Runs `check` on every new connection.
    #[doc(hidden)]
    #[must_use]
    pub fn with_check(self, check: Arc<dyn ConnectionCheck>) -> Self {
        Self { check: Some(check), ..self }
    }

    pub(super) async fn check<'a>(&'a self, handshake: Handshake<'a>, timeout: Duration) -> Result<(), ClientError> {
        let (Some(check), address) = (&self.check, handshake.address) else { return Ok(()) };
        let checked = tokio::time::timeout(timeout, check.check(handshake)).await;
        let checked = checked.unwrap_or_else(|_| Err(format!("it did not identify itself within {timeout:?} (timeout)")));
        checked.map_err(|reason| ClientError::Connect { address: address.to_owned(), reason })
    }

    pub(super) fn token(&self) -> Option<&str> {
        self.token.as_deref()
    }

    pub(super) fn dialer(&self, address: &str, options: &DialOptions) -> Dialer {
        match &self.connector {
            Some(connector) => {
                let options = DialOptions { tls: Some(connector.clone()), ..options.clone() };
                Dialer::new(format!("tls://{}", split_tls(address).1), options)
            }
            None => Dialer::new(address, options.clone()),
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("tls", &self.connector.is_some()).field("token", &self.token.is_some()).finish()
    }
}
