//! The outbox in an application's database.

mod alerts;
mod blocked;
mod commits;
mod delayed;
mod edits;
mod forgotten;
mod guide;
mod history;
mod memory;
mod migration;
mod owner;
mod policies;
mod recovery;
mod rig;
mod rust_tasks;
mod schema;
mod snapshots;
