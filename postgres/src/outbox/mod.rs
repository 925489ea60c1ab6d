//! The outbox in an application's database. **Unstable**: it is public only for HQueue's own crates.
//!
//! The active relay holds an advisory lock, and makes all its changes on the connection that holds it. A relay that has lost the
//! lock therefore cannot change the outbox.

mod census;
mod rows;
mod session;
mod source;
mod watcher;

pub use census::{Backlog, Census};
pub use rows::{Batch, Claim, Row};
pub use session::Session;
pub use source::Source;
pub use watcher::Watcher;

/// The script that creates the outbox.
pub const SCHEMA: &str = include_str!("schema.sql");
