//! What flow control knows of a call.

use std::time::Duration;

use tokio::time::Instant;

use crate::subscription::outcome::Outcome;

/// A call in flight.
#[derive(Debug)]
pub struct Measured {
    pub started: Instant,
    /// When a sequential call was last seen to have moved on to another request.
    pub progressed: Instant,
    pub messages: u32,
    pub bytes: usize,
    /// The other calls that were in flight when it started.
    pub others: u32,
    /// It is on a new connection that was not probed.
    pub is_unproven: bool,
    /// Its place among the late calls.
    pub(super) late: Option<u64>,
}

impl Measured {
    pub const fn new(messages: u32, bytes: usize, others: u32, now: Instant) -> Self {
        Self { started: now, progressed: now, messages, bytes, others, is_unproven: false, late: None }
    }
}

/// A call that has just ended.
#[derive(Clone, Copy, Debug)]
pub struct CallEnd<'a> {
    pub call: &'a Measured,
    pub outcome: &'a Outcome,
    pub now: Instant,
    /// The calls in flight, including this one.
    pub in_flight: u32,
    /// The partitions that wait for a connection.
    pub waiting: u32,
    /// The number of addresses behind the endpoint's host name.
    pub hosts: u32,
}

impl CallEnd<'_> {
    pub fn took(&self) -> Duration {
        self.now - self.call.started
    }
}
