//! Calling a broker: an async client for framed binary Thrift over TCP or TLS.
//!
//! One connection carries many calls. They are written in the order in which they were made and answered in that order unless the
//! client allows reordering. A connection is made by the first call that needs one, and again after it broke.
//!
//! A connection is one task that owns the socket:
//!
//! ```text
//! call ── permit (64) ──> queue ──> writes, notes the call ──> broker
//!   <── oneshot ───────────────── reads, finds the call   <──
//! ```

mod addresses;
pub(crate) mod channels;
mod check;
mod connection;
mod credentials;
mod error;
mod frame;
mod frame_io;
mod frame_stream;
mod health;
mod reload;
mod rpc_client;
mod silence;
#[cfg(test)]
mod tests;
mod window;

pub use addresses::ChangingAddresses;
pub use channels::{Channel, Channels};
pub use check::{ConnectionCheck, Handshake};
pub use credentials::Credentials;
pub use error::ClientError;
pub use frame_stream::{FrameReader, FrameStream, FrameWriter};
pub use rpc_client::{ClientOptions, PendingCall, Pipeline, RpcClient};
pub use silence::FIRST_PATIENCE;

pub use crate::deadline::Deadline;
pub use crate::future_set::FutureSet;

/// Calls of one connection that wait for their replies. A further one waits until another is answered.
pub const MAX_OUTSTANDING: usize = 64;
