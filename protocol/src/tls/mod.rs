//! TLS for servers and clients, on rustls.
//!
//! [`Roots`] and an [`Identity`] are read from PEM and combined into a [`TlsAcceptor`] or a [`TlsConnector`]. Both can be reloaded
//! while in use, and both produce a [`Stream`]. Sessions are never resumed, so every connection verifies the current certificates.

mod acceptor;
mod certificate;
mod connector;
mod error;
mod offer;
mod pem;
mod provider;
mod read_ahead;
mod stream;
mod verify;
mod write_progress;

pub(crate) use acceptor::reject_plaintext;
pub use acceptor::{ClientAuth, TlsAcceptor, starts_with_handshake};
pub use certificate::{BROKER_UNIT, Certificate, Chain};
pub use connector::TlsConnector;
pub use error::TlsError;
pub(crate) use error::{is_alert, is_rejection};
pub(crate) use offer::OfferHistory;
pub use pem::{Identity, Roots};
pub use stream::Stream;
pub use write_progress::WriteProgress;
