//! What the Thrift compiler makes of `idl/hqueue.thrift`; see `scripts/generate`.

// The other files in this folder are tables, which `rpc` includes.

#[allow(clippy::all, clippy::pedantic, clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, unreachable_pub, missing_debug_implementations, unused_mut, dead_code)]
#[rustfmt::skip]
mod hqueue;

pub use hqueue::*;
