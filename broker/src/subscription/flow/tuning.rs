//! Learns from an endpoint's calls how large they should be, and how many may be in flight.

use std::time::Duration;

use tokio::time::Instant;

use super::batch_size::BatchSizer;
use super::burst::Burst;
use super::concurrency::{ConcurrencyLimit, Sample};
use super::lateness::{Consumer, Lateness};
use crate::subscription::outcome::Outcome;

/// A call is late after this long without progress at the earliest.
const MIN_PATIENCE: Duration = Duration::from_millis(500);
/// The same for a request with a single message, which has no batch to work through.
const MIN_REQUEST_PATIENCE: Duration = Duration::from_millis(100);

/// How calls map to requests and connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Multiplexing {
    /// A call is one request, on a connection of its own.
    None,
    /// A call is a series of requests, one per message.
    Sequential,
    /// All calls share one connection, so another one in flight costs nothing.
    Stream,
}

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

#[derive(Debug)]
pub struct Tuning {
    pub concurrency: ConcurrencyLimit,
    /// The number of addresses behind the endpoint's host name.
    pub hosts: u32,
    multiplexing: Multiplexing,
    sizer: BatchSizer,
    burst: Burst,
    pub lateness: Lateness,
}

impl Tuning {
    pub fn new(concurrency: ConcurrencyLimit, multiplexing: Multiplexing, call_timeout: Duration, consumer: Consumer) -> Self {
        Self {
            concurrency: match multiplexing {
                Multiplexing::None => concurrency,
                Multiplexing::Sequential => concurrency.for_round_trips(call_timeout),
                Multiplexing::Stream => concurrency.for_stream(),
            },
            hosts: 1,
            multiplexing,
            sizer: BatchSizer::new(call_timeout),
            burst: Burst::default(),
            lateness: Lateness::new(consumer),
        }
    }

    /// Starts learning again with new options. The calls in flight still count.
    pub fn restart(&mut self, fresh: Self) {
        self.lateness = std::mem::replace(self, fresh).lateness;
    }

    pub fn is_stream(&self) -> bool {
        self.multiplexing == Multiplexing::Stream
    }

    /// The most messages and bytes of the next call.
    pub fn batch(&self, keep_short: bool) -> (u32, usize) {
        // A large batch saves a sequential transport nothing.
        let keep_short = keep_short || self.multiplexing == Multiplexing::Sequential || self.concurrency.is_ramping_up();
        (self.sizer.size(keep_short), self.sizer.max_bytes())
    }

    /// The size of the shortest call that is still efficient, while `calls` of the `allowed` ones are in flight.
    pub fn brief_batch(&self, calls: u32, allowed: u32) -> u32 {
        self.sizer.brief_size(calls, 4 * calls > 3 * allowed, self.multiplexing != Multiplexing::Sequential)
    }

    /// Under `auto`, a call that hangs does not count against the limit, so that other partitions and keys continue.
    pub fn calls(&self, may_burst: bool, in_flight: u32) -> u32 {
        if self.concurrency.is_auto() {
            self.lateness.calls(self.limit(may_burst), in_flight, self.min_patience())
        } else {
            self.concurrency.limit()
        }
    }

    /// See [`Lateness::parts`]. A sequential call gives back the messages behind a request that hangs.
    pub fn parts(&self) -> u32 {
        if self.multiplexing == Multiplexing::None { self.lateness.parts() } else { 1 }
    }

    /// See [`Lateness::is_extra`].
    pub fn is_extra(&self, in_flight: u32) -> bool {
        self.lateness.is_extra(self.limit(true), in_flight)
    }

    fn limit(&self, may_burst: bool) -> u32 {
        self.concurrency.limit().max(self.hosts).max(if may_burst { self.burst.size() } else { 0 })
    }

    /// Returns true if the call has just become late.
    pub fn check_late(&mut self, call: &mut Measured) -> bool {
        self.lateness.check(call, self.min_patience())
    }

    fn min_patience(&self) -> Duration {
        if self.multiplexing == Multiplexing::Sequential { MIN_REQUEST_PATIENCE } else { MIN_PATIENCE }
    }

    /// A worker gave back the end of a batch after it had consumed this many messages.
    pub fn on_split(&mut self, consumed: u32) {
        self.sizer.on_split(consumed);
    }

    /// `in_flight` includes this call, and `waiting` counts the sources that have no connection.
    pub fn end_call(&mut self, call: &Measured, outcome: &Outcome, in_flight: u32, waiting: u32) {
        let now = Instant::now();
        let started = call.started;
        let is_hanging = self.lateness.is_hanging(call);
        let working = (in_flight + u32::from(is_hanging)).saturating_sub(self.lateness.hanging()).max(1);
        match *outcome {
            Outcome::Consumed(messages) => {
                if self.lateness.is_slow_for_all(call) {
                    self.concurrency.start_from(working);
                }
                self.concurrency.record(Sample { started, messages, in_flight: working, waiting }, now);
                if self.is_stream() {
                    self.burst.record(now - started, in_flight, waiting > 0);
                }
                // A partial reply does not tell how many messages the handler spent its time on.
                if messages == call.messages || self.multiplexing == Multiplexing::Sequential {
                    self.sizer.on_success(messages, now - started);
                }
                let requests = if self.multiplexing == Multiplexing::Sequential { messages.max(1) } else { 1 };
                let time = (now - started) / requests;
                self.lateness.on_success(time, self.min_patience());
                self.lateness.on_answer(call, time, now);
            }
            Outcome::Failed(_) | Outcome::Rejected(_) | Outcome::Deferred { .. } => {
                self.lateness.on_answer(call, now - call.progressed, now);
            }
            Outcome::Doubtful { doubt, .. } if doubt.may_be_too_large => self.sizer.on_too_large(call.messages),
            Outcome::Doubtful { doubt, .. } if doubt.has_timed_out && !is_hanging => self.concurrency.on_timed_out(started, now),
            Outcome::Overrun(_) => self.sizer.on_too_large(call.messages),
            Outcome::TooLarge(_) => self.sizer.on_size_rejected(call.bytes),
            Outcome::Busy { .. } if !self.is_stream() => {
                self.concurrency.on_refused(started, call.others, now);
                self.lateness.on_refusal(now);
            }
            _ => {}
        }
        self.lateness.end(call);
    }
}
