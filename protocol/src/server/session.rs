//! A service's handle to one connection.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::options::MAX_UNORDERED_CALLS;
use super::watch::Watch;
use crate::client::FrameStream;
use crate::tls::{Certificate, Chain, Stream};

/// Describes and controls one connection. Cheap to clone; does not keep the connection open.
#[derive(Clone, Debug)]
pub struct Session {
    peer: Arc<Peer>,
    watch: Arc<Watch>,
}

#[derive(Debug)]
struct Peer {
    address: SocketAddr,
    is_tls: bool,
    certificate: Option<Certificate>,
    chain: Chain,
}

impl Session {
    pub(super) fn new(stream: &Stream, address: SocketAddr, watch: Arc<Watch>) -> Self {
        let peer = Peer { address, is_tls: stream.is_tls(), certificate: stream.peer_certificate(), chain: stream.peer_chain() };
        Self { peer: Arc::new(peer), watch }
    }

    pub(super) fn for_channel(&self) -> Self {
        Self { peer: Arc::clone(&self.peer), watch: Arc::new(Watch::new(true)) }
    }

    pub(super) fn take_upgrade(&self) -> Option<oneshot::Sender<FrameStream>> {
        self.watch.take_upgrade()
    }

    /// From the next call on, methods that overlap and do not wait run apart from all others, and are answered as soon as they finish.
    /// Returns how many of them may be in flight.
    pub fn reorder_replies(&self) -> u16 {
        self.watch.set_reorders();
        MAX_UNORDERED_CALLS
    }

    #[must_use]
    pub fn peer(&self) -> SocketAddr {
        self.peer.address
    }

    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.peer.is_tls
    }

    /// The client certificate that the handshake verified.
    #[must_use]
    pub fn certificate(&self) -> Option<&Certificate> {
        self.peer.certificate.as_ref()
    }

    /// For verifying the client again with [`TlsAcceptor::trusts`](crate::tls::TlsAcceptor::trusts).
    #[must_use]
    pub fn peer_chain(&self) -> &Chain {
        &self.peer.chain
    }

    /// Lifts the limits of [`ServerSecurity`](super::ServerSecurity). Checking each call's permissions is up to the service.
    pub fn set_authenticated(&self) {
        self.watch.set_authenticated();
    }

    /// Names the client that this connection belongs to. All connections of one client together get half of the
    /// [`RequestThrottle`](super::RequestThrottle)'s limit.
    pub fn set_client(&self, client: NonZeroU32) {
        self.watch.set_client(client);
    }

    /// Starts no further call, interrupts long polls, and closes the connection after the replies in flight.
    pub fn close(&self) {
        self.watch.close();
    }

    /// Turns the connection into a stream, and sends it to `to` once the current call is answered. Call this just before returning the
    /// reply of a method that does not overlap. The stream counts as one of the server's connections, but outlives the server.
    pub fn upgrade(&self, to: oneshot::Sender<FrameStream>) {
        self.watch.set_upgrade(to);
    }

    /// Whether the connection has ended or [`close`](Self::close) was called.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.watch.is_closed()
    }
}
