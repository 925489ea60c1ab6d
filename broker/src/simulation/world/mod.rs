//! What surrounds the brokers.

pub mod coordinator;
pub mod database;
pub mod ensemble;
#[path = "../../../../storage/tests/engine/backend.rs"]
mod fenced;
mod history;
pub mod host;
pub mod network;
pub mod table;
