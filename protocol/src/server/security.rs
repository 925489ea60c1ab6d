//! Settings of a server that uses TLS.

use std::time::Duration;

use crate::tls::TlsAcceptor;

/// TLS, and the limits that apply to a connection until its service calls [`set_authenticated`](super::Session::set_authenticated).
#[derive(Clone, Debug)]
pub struct ServerSecurity {
    pub acceptor: TlsAcceptor,
    /// Default: [`Plaintext::Explain`].
    pub plaintext: Plaintext,
    /// From accepting a connection until it is authenticated, including the handshake. Default 10 s.
    pub authentication_timeout: Duration,
    /// The largest request before authentication. Default 8 KiB, which is too little to count against the server's shared limits.
    pub max_unauthenticated_bytes: usize,
}

impl ServerSecurity {
    #[must_use]
    pub const fn new(acceptor: TlsAcceptor) -> Self {
        Self {
            acceptor,
            plaintext: Plaintext::Explain,
            authentication_timeout: Duration::from_secs(10),
            max_unauthenticated_bytes: 8 << 10,
        }
    }
}

/// What a TLS server does with a plaintext connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plaintext {
    /// Answers every call with an `HQueueError` that asks for TLS. The service never sees the connection.
    Explain,
    /// Sends a TLS alert and closes it. For subscribers, where any Thrift reply would count as a delivery attempt.
    Close,
    /// Passes it to the service, as during a rolling upgrade.
    Accept,
}
