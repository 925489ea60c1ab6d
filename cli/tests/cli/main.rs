//! The `hqueue` binary, run as a user runs it.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic, reason = "tests fail by panicking")]

mod administration;
mod input;
mod job_commands;
mod long_runs;
mod misreads;
mod puts_and_scans;
mod support;
mod unknown_method;
mod usage;
