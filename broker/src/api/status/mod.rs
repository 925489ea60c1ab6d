//! Reports on this broker and its cluster.

pub mod diagnostics;
pub mod figures;
mod full_queue;
pub mod greeter;
pub mod holdups;
mod keys;
pub mod merge;
pub mod report;
pub mod subscription_status;
pub mod summary;
mod tasks;
pub mod warnings;
mod workers;
