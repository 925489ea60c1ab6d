//! The SDK against in-process brokers and a real ZooKeeper.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic, reason = "tests fail by panicking")]

mod listeners;
mod producer;
mod pull;
mod puts;
mod registered;
mod scans;
mod subscribers;
mod support;
mod zookeeper;
