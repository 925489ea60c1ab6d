//! How a client secures and authenticates its connections.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::check::{ConnectionCheck, Handshake};
use super::error::ClientError;
use super::reload::{Loaded, Login, Reloader};
use crate::address::split_tls;
use crate::dial::{DialOptions, Dialer};
use crate::tls::TlsConnector;

/// TLS settings and a token. The default is plaintext without authentication.
#[derive(Clone, Default)]
pub struct Credentials {
    pub(super) connector: Option<TlsConnector>,
    pub(super) token: Option<Arc<str>>,
    reloader: Option<Arc<Reloader>>,
    check: Option<Arc<dyn ConnectionCheck>>,
}

impl Credentials {
    #[must_use]
    pub const fn uses_tls(&self) -> bool {
        self.connector.is_some()
    }

    /// Uses TLS for every connection. There is no fallback to plaintext.
    #[must_use]
    pub const fn tls(connector: TlsConnector) -> Self {
        Self { connector: Some(connector), token: None, reloader: None, check: None }
    }

    /// Calls `load` now, and again on a blocking thread for every new connection, so that tokens and certificates can be rotated while
    /// the client runs. If a later call fails or returns an empty token, the previous credentials are used.
    ///
    /// ```no_run
    /// # use hqueue_protocol::{client::Credentials, tls::{Roots, TlsConnector}};
    /// let credentials = Credentials::reloading(|| {
    ///     let connector = TlsConnector::new(Roots::from_file("ca.pem")?, None)?;
    ///     let token = std::fs::read_to_string("shop.token")?;
    ///     Ok::<_, Box<dyn std::error::Error>>(Credentials::tls(connector).with_token(token.trim()))
    /// });
    /// ```
    pub fn reloading<E: fmt::Display>(mut load: impl FnMut() -> Result<Self, E> + Send + 'static) -> Result<Self, E> {
        let first = load()?;
        let parts = |Self { connector, token, .. }| Loaded { connector, token };
        let reloader =
            Reloader::new(parts(first.clone()), Box::new(move || load().map(parts).map_err(|error| error.to_string())));
        Ok(Self { token: None, reloader: Some(Arc::new(reloader)), ..first })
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
        let reason = match tokio::time::timeout(timeout, check.check(handshake)).await {
            Ok(checked @ (Ok(()) | Err(ClientError::Refused { .. }))) => return checked,
            Ok(Err(ClientError::Connect { reason, .. } | ClientError::Lost { reason, .. })) => reason,
            Ok(Err(other)) => other.to_string(),
            Err(_) => format!("it did not identify itself within {timeout:?} (timeout)"),
        };
        Err(ClientError::Connect { address: address.to_owned(), reason })
    }

    /// Brings the credentials up to date. Call it before dialing.
    pub(super) async fn login(&self) -> Login {
        let login = if let Some(reloader) = &self.reloader { reloader.reload().await } else { Login::default() };
        Login { token: self.token.clone().or(login.token), ..login }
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
        f.debug_struct("Credentials")
            .field("tls", &self.connector.is_some())
            .field("token", &self.token.is_some())
            .field("reloading", &self.reloader.is_some())
            .finish()
    }
}
