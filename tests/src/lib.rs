//! What the end-to-end tests share: real broker processes, the command line, consumers and clients on the stock Thrift library, and
//! waiting for things to happen.
//!
//! A test begins with [`Broker::start`], adds [`Consumer`]s, puts through [`Broker::gateway`] or [`Broker::run`] and waits for what
//! has to come with [`wait`]. Everything that was started ends with its value, also when the test fails; then the end of the
//! broker's log is shown.
//!
//! Functions of this crate panic when something is not as the test wants it.

pub mod acknowledged;
pub mod alerts;
pub mod alter;
pub mod attempts;
mod binary;
mod broker;
pub mod clock;
pub mod cluster;
mod command;
pub mod consumer;
pub mod deferred;
pub mod delayed;
pub mod delayed_bulk;
pub mod explained;
pub mod figures;
pub mod finished_job;
pub mod gateway;
pub mod generated;
pub mod hand;
pub mod hbase;
mod healthy;
pub mod holds;
pub mod holdups;
pub mod http;
pub mod job_changes;
pub mod letters;
pub mod load;
pub mod marks;
pub mod matrix;
pub mod message;
mod metrics;
pub mod openmetrics;
pub mod order;
pub mod parallel_key;
mod port;
pub mod postgres;
pub mod problems;
pub mod raw;
pub mod rising;
pub mod schedules;
pub mod security;
mod seed;
pub mod selection;
pub mod silent;
pub mod size_limit;
pub mod small_disk;
pub mod stream;
pub mod streaming;
mod subscription;
pub mod task_figures;
pub mod text;
mod threads;
mod wait;
pub mod waiting;
pub mod webhook;
pub mod zookeeper;

pub use binary::hqueue;
pub use broker::{Broker, Meeting, Setup};
pub use cluster::Cluster;
pub use command::{Done, Follower, run};
pub use consumer::{Answer, Consumer};
pub use gateway::{Admin, Dialect, Gateway, queue_spec, refusal};
pub use hand::{Hand, Registered};
pub use healthy::Healthy;
pub use message::{Id, Message};
pub use metrics::{Family, Metrics, get as http_get};
pub use port::free_port;
pub use seed::seed;
pub use subscription::Subscription;
pub use wait::{PATIENCE, wait, wait_for};

/// `HQUEUE_TEST_SCALE`, or 1. Above 1, tests take their long form.
///
/// # Panics
/// If the value is not a positive integer.
#[must_use]
pub fn scale() -> usize {
    let Ok(value) = std::env::var("HQUEUE_TEST_SCALE") else { return 1 };
    value.parse().ok().filter(|scale| *scale > 0).expect("HQUEUE_TEST_SCALE is a positive integer")
}

/// Multiplies a number of rounds, faults or items by [`scale`].
#[must_use]
pub fn scaled(count: usize) -> usize {
    count * scale()
}
