//! What the scheduler asks of a policy.

use std::fmt::Debug;
use std::time::Duration;

use hqueue_delivery::Capacity;
use hqueue_metadata::MAX_CONNECTIONS;
use tokio::time::Instant;

use crate::subscription::flow::call::{CallEnd, Measured};
use crate::subscription::flow::tuning::{FlowOptions, Load};

/// Decides how many calls an endpoint gets at a time, and how large they are.
pub trait FlowPolicy: Debug + Send {
    /// Starts learning again with new options. The calls in flight still count.
    fn reconfigure(&mut self, options: FlowOptions);

    /// The number of calls that the consumer or the operator has stated. `None` under `auto`.
    fn fixed_limit(&self) -> Option<u32>;

    /// How many calls may be in flight, given that `in_flight` are.
    fn calls(&self, in_flight: u32) -> u32;

    /// Over how many of those calls a partition should spread its keys.
    fn parallelism(&self, in_flight: u32) -> u32 {
        self.calls(in_flight)
    }

    /// The most connections that the consumer serves.
    fn max_connections(&self, _now: Instant) -> u32 {
        MAX_CONNECTIONS.into()
    }

    /// What the next call can carry.
    fn capacity(&self, load: Load) -> Capacity;

    /// Has to be called regularly during a slow call. Returns true if it has just become late.
    fn check_late(&mut self, call: &mut Measured) -> bool;

    /// The end of a batch was given back after this many messages were consumed.
    fn on_split(&mut self, _consumed: u32) {}

    fn end_call(&mut self, end: CallEnd<'_>);

    /// The consumer did not serve another connection beside `open` others.
    fn on_probe_failed(&mut self, _open: u32, _now: Instant) {}

    /// The consumer has answered a ping after an outage.
    fn on_recovered(&mut self) {}

    /// Until when the consumer gets no calls, because it is still running those that have timed out.
    fn paused_until(&self, _now: Instant) -> Option<Instant> {
        None
    }

    /// The operator has ended that pause.
    fn resume(&mut self) {}

    /// The consumer keeps its calls, but cannot be given more.
    fn is_silent(&self) -> bool {
        false
    }

    /// Whether a further partition could wait for a long job, if `busy` of the `allowed` calls are taken.
    fn is_full(&self, _busy: u32, _allowed: u32) -> bool {
        false
    }

    /// Whether a consumer that has never answered may get another connection.
    fn may_connect_unanswered(&self) -> bool {
        self.fixed_limit().is_some()
    }

    /// The consumer may have no thread for a call until another connection is closed.
    fn is_starved(&self) -> bool {
        false
    }

    /// Whether the call is known to hang, so that it may be abandoned once its messages are no longer wanted.
    fn is_hanging(&self, _call: &Measured) -> bool {
        false
    }

    /// How many calls operators should be warned of, because they have been unanswered for this long.
    fn unanswered_for(&self, _age: Duration) -> usize {
        0
    }
}
