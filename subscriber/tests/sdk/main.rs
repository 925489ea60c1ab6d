//! The SDK against in-process brokers and a real ZooKeeper.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic, reason = "tests fail by panicking")]

mod admin;
mod explain;
mod filters;
mod flushes;
mod lifecycle;
mod listeners;
mod manual;
mod options;
mod producer;
mod pull;
mod puts;
mod registered;
mod scans;
mod slow_listeners;
mod streams;
mod subscribers;
mod support;
mod tasks;
mod traces;
mod unsupported;
mod zookeeper;
