//! The Thrift server. Tests that measure the whole process have their own binaries, `server_limits` and `server_foreign`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic, reason = "tests fail by panicking")]

mod deadlines;
mod dialects;
mod hostile;
mod patience;
mod pipeline;
mod reordering;
mod stop;
mod support;
mod throttle;
mod tls;
