//! Reports on this broker and its cluster.

pub mod counts;
mod digests;
pub mod figures;
pub mod greeter;
mod keys;
mod members;
pub mod merge;
mod outline;
pub mod probe;
pub mod problems;
pub mod report;
pub mod subscription_status;
pub mod summary;
mod tasks;
mod workers;
mod workload;
