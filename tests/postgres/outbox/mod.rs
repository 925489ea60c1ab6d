//! The outbox in an application's database.

mod blocked;
mod guide;
mod history;
mod memory;
mod recovery;
mod rig;
mod schema;
mod snapshots;
