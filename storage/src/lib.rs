//! Where HQueue's messages are.
//!
//! [`store`] is the seam: what a broker asks of a store, and what a store promises. [`log`] keeps messages in segment files with
//! a group commit, `memory` in memory for tests. [`disk`] is the file system as the log sees it, [`expiry`] the time by which messages
//! expire, [`journal`] a small synced list of records for metadata, [`marks`] what keeps brokers that share a store from giving an id twice, [`tails`] the bytes that
//! the newest messages take in memory.
//! `conformance` says as tests what every store must do. It, `memory` and `disk::SimulatedDisk` need the default feature `testing`.
//!
//! Only [`file_queue`] is a public API. The other modules are internal to HQueue, and change in any release.

pub mod admin;
pub mod backup;
pub mod budgets;
pub mod clock;
#[cfg(any(test, feature = "testing"))]
pub mod conformance;
pub mod data_format;
pub mod dedup;
pub mod delayed;
pub mod disk;
pub mod engine;
pub mod expiry;
pub mod file_queue;
mod history;
pub mod holds;
pub mod journal;
pub mod live_spec;
pub mod log;
pub mod marks;
#[cfg(any(test, feature = "testing"))]
pub mod memory;
mod model;
pub mod per_partition;
mod round;
pub mod store;
pub mod tails;

pub use history::{HistoryRow, HistoryTable};
