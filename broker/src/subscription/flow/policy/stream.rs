//! The policy for an SDK's stream, on which another call costs no connection.
//!
//! A consumer that states its number of calls gets that many, less the slots that a worker needs for other jobs. Under `auto`, a stream
//! starts with several calls, or slow partitions would take turns until the search had measured them
//! (`slow_partitions_of_a_stream_start_together`).

use std::fmt::Debug;
use std::sync::Arc;

use hqueue_delivery::Capacity;
use hqueue_metadata::MAX_CONNECTIONS;
use tokio::time::Instant;

use super::contract::FlowPolicy;
use crate::subscription::flow::burst::Burst;
use crate::subscription::flow::call::{CallEnd, Measured};
use crate::subscription::flow::lateness::Lateness;
use crate::subscription::flow::tuning::{FlowOptions, Load, Tuning};
use crate::subscription::outcome::Outcome;

/// Enough for a few slow partitions, and few enough for a handler with a small pool of its own.
const INITIAL_CALLS: u32 = 8;

/// What a worker says about its threads.
pub trait Slots: Debug + Send + Sync {
    /// Its number of slots, if that replaces its `connections`.
    fn stated(&self) -> Option<u32>;

    /// How many calls it takes at the moment, out of the `limit` that it would take if it had no other jobs.
    fn available(&self, limit: u32) -> u32;

    /// It has missed several heartbeats.
    fn is_silent(&self) -> bool;
}

#[derive(Debug)]
pub struct StreamPolicy {
    tuning: Tuning,
    lateness: Lateness,
    burst: Burst,
    slots: Option<Arc<dyn Slots>>,
    stated_slots: Option<u32>,
}

impl StreamPolicy {
    pub fn new(options: FlowOptions) -> Self {
        Self {
            tuning: tuning(options),
            lateness: Lateness::after_first_success(),
            burst: Burst::default(),
            slots: None,
            stated_slots: None,
        }
    }

    /// A worker's first jobs may run for hours, and it gives back those for which it has no thread. So they can be late too.
    pub fn for_worker(options: FlowOptions, slots: Arc<dyn Slots>) -> Self {
        Self { lateness: Lateness::from_first_call(), stated_slots: slots.stated(), slots: Some(slots), ..Self::new(options) }
    }

    fn calls_with_burst(&self, burst: u32) -> u32 {
        let limit = self.fixed_limit().unwrap_or_else(|| self.tuning.limit().max(burst) + self.lateness.count());
        self.slots.as_ref().map_or(limit, |slots| slots.available(limit))
    }
}

fn tuning(mut options: FlowOptions) -> Tuning {
    if options.is_auto {
        options.calls = options.calls.max(INITIAL_CALLS);
    }
    Tuning::new(options)
}

impl FlowPolicy for StreamPolicy {
    fn reconfigure(&mut self, options: FlowOptions) {
        self.tuning = tuning(options);
        self.burst = Burst::default();
    }

    fn fixed_limit(&self) -> Option<u32> {
        self.stated_slots.or_else(|| self.tuning.fixed_limit())
    }

    fn max_connections(&self, _: Instant) -> u32 {
        self.stated_slots.unwrap_or(MAX_CONNECTIONS.into())
    }

    fn calls(&self, _: u32) -> u32 {
        self.calls_with_burst(self.burst.size())
    }

    /// A burst serves many partitions at once, and is no reason to make one partition's batches smaller.
    fn parallelism(&self, _: u32) -> u32 {
        self.calls_with_burst(0)
    }

    fn capacity(&self, load: Load) -> Capacity {
        self.tuning.capacity(load)
    }

    fn check_late(&mut self, call: &mut Measured) -> bool {
        self.lateness.check(call)
    }

    fn on_split(&mut self, consumed: u32) {
        self.tuning.sizer.on_split(consumed);
    }

    fn end_call(&mut self, end: CallEnd<'_>) {
        self.tuning.end_call(end, |_| true);
        if matches!(end.outcome, Outcome::Consumed(_)) {
            self.burst.record(end.took(), end.in_flight, end.waiting > 0);
            self.lateness.on_success(end.took());
        }
        self.lateness.end(end.call);
    }

    fn is_silent(&self) -> bool {
        self.slots.as_ref().is_some_and(|slots| slots.is_silent())
    }

    fn is_full(&self, busy: u32, allowed: u32) -> bool {
        self.slots.is_some() && busy >= allowed
    }
}
