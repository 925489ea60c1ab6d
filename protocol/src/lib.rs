//! HQueue's contract on the wire.
//!
//! This crate is internal. Only the items that `hqueue` re-exports are a public API.

mod address;
pub mod backoff;
pub mod client;
mod deadline;
pub mod dial;
pub mod duration;
pub mod endpoint;
pub mod filter;
mod future_set;
pub mod generated;
pub mod id;
mod job_id;
pub mod key;
pub mod limits;
pub mod log_gate;
pub mod names;
mod pieces;
pub mod position;
pub mod rpc;
pub mod serial;
pub mod server;
pub mod size;
pub mod stored;
pub mod text;
pub mod tls;
pub mod unique;
mod untrusted;
pub mod values;
pub mod wire;

pub use job_id::{InvalidJobId, JobId};
