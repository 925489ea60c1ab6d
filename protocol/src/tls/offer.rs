//! Decides whether to present an optional client certificate to one server.
//!
//! A server that merely asks for a certificate still rejects one from a CA that it does not know, and a client cannot tell whether the
//! server would accept none. So the certificate is presented unless the server lists only other CAs, and each rejection makes the next
//! handshake try the opposite.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::sign::CertifiedKey;
use tokio::time::Instant;

use super::error::Rejection;
use super::pem::Identity;

/// How long a rejected certificate is withheld. The server may start to trust it, and to check for it after the handshake.
const WITHHOLD_FOR: Duration = Duration::from_secs(60);

/// What one server has made of our certificate. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct OfferHistory(Arc<Mutex<History>>);

#[derive(Clone, Copy, Debug, Default)]
struct History {
    /// Why the certificate was rejected, until it is accepted.
    rejection: Option<Rejection>,
    withhold_until: Option<Instant>,
    /// The server has rejected a connection without a certificate.
    is_required: bool,
}

/// The certificate of one handshake.
#[derive(Debug)]
pub(super) struct Offer {
    identity: Identity,
    history: OfferHistory,
    before: History,
    requested: AtomicBool,
    presented: AtomicBool,
}

impl Offer {
    pub(super) fn new(identity: Identity, history: &OfferHistory) -> Self {
        let before = *history.0.lock();
        Self { identity, history: history.clone(), before, requested: false.into(), presented: false.into() }
    }

    /// Whether the server has been shown a certificate that it rejected last time.
    pub(super) fn is_doubtful(&self) -> bool {
        self.presented.load(Relaxed) && self.before.rejection.is_some()
    }

    pub(super) fn accepted(&self) {
        self.history.0.lock().rejection = None;
    }

    /// Records an alert, if the server has asked for a certificate. Returns the rejection to report: a server that requires a
    /// certificate and rejects ours is best described by the latter.
    pub(super) fn rejected(&self, rejection: Rejection) -> Option<Rejection> {
        if !self.requested.load(Relaxed) {
            return None;
        }
        let mut history = self.history.0.lock();
        if self.presented.load(Relaxed) {
            *history =
                History { rejection: Some(rejection), withhold_until: Some(Instant::now() + WITHHOLD_FOR), is_required: false };
        } else {
            (history.withhold_until, history.is_required) = (None, true);
        }
        history.rejection.or(Some(rejection))
    }
}

impl ResolvesClientCert for Offer {
    fn resolve(&self, authorities: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_withheld = self.before.withhold_until.is_some_and(|until| Instant::now() < until);
        let is_wanted = self.before.is_required || authorities.is_empty() || self.identity.is_issued_by_any(authorities);
        self.requested.store(true, Relaxed);
        self.presented.store(is_wanted && !is_withheld, Relaxed);
        (is_wanted && !is_withheld).then(|| self.identity.key())
    }

    fn has_certs(&self) -> bool {
        true
    }
}
