//! A Thrift server on tokio: it tells each connection's dialect from the first bytes and answers in kind.
//!
//! ```text
//! Server::run ── accepts, sweeps deadlines, owns and joins ──> handshake ──> Connection, a task each
//!
//! socket ──> Input ──cut──> Request ──> Service::call ──> Pipeline ──in order──> reply::encode ──> Pieces ──> socket
//! ```
//!
//! Memory follows what has arrived, never what was announced. A connection that waits has neither a buffer nor a timer.

mod budget;
mod bypass;
mod channels;
mod connection;
mod connections;
mod contention;
mod counters;
mod handshake;
mod level;
mod listen;
mod options;
mod pace;
mod pipeline;
mod reply;
mod request;
mod security;
mod service;
mod session;
mod shared;
mod throttle;
mod unordered;
mod upgrade;
mod watch;

pub use budget::FREE_BYTES;
pub use channels::serve_channels;
pub use contention::Contention;
pub use counters::ServerCounters;
pub use listen::{Server, Stopped};
pub use options::{BadServerOption, ServerOptions};
pub use security::{Plaintext, ServerSecurity};
pub use service::{Call, Hurry, Reply, ReplyFuture, Service};
pub use session::Session;
pub use throttle::RequestThrottle;
