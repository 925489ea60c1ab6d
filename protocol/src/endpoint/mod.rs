//! Calling `consumeMessages` of a subscriber's Thrift server.
//!
//! ```text
//! EndpointCaller::consume ── idle connection, else connect ── dialect: given, remembered, or found by empty calls
//!        │                                                        EndpointMemory, shared by the callers of an endpoint
//!        └─ stored::consume_call ──> Connection::exchange ──> reply::read ──> the returned number, or a CallError
//! ```

mod caller;
mod error;
mod memory;
mod options;
mod payload;
mod reply;

pub use caller::EndpointCaller;
pub use error::{CallError, Mismatch};
pub use memory::EndpointMemory;
pub use options::EndpointOptions;

pub use crate::serial::IdleEnd;
