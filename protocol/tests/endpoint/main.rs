//! Calls to subscriber endpoints, against stock and scripted servers.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic, reason = "tests fail by panicking")]

mod closes;
mod deadlines;
mod dialects;
mod dialing;
mod habits;
mod replies;
mod support;
