//! Learns from an endpoint's calls how large they should be, and how many may be in flight.

use std::time::Duration;

use tokio::time::Instant;

use super::batch_size::BatchSizer;
use super::burst::Burst;
use super::concurrency::{ConcurrencyLimit, Sample};
use crate::subscription::outcome::Outcome;

/// A call is overdue after this long, or after four times as long as the last successful one.
const MIN_OVERDUE: Duration = Duration::from_millis(500);
/// Between two successes, at least this many overdue calls are replaced. An endpoint that hangs entirely gets no more.
const MIN_REPLACED: u32 = 8;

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
    pub messages: u32,
    pub bytes: usize,
    /// The other calls that were in flight when it started.
    pub others: u32,
    pub is_overdue: bool,
}

#[derive(Debug)]
pub struct Tuning {
    pub concurrency: ConcurrencyLimit,
    /// The number of addresses behind the endpoint's host name.
    pub hosts: u32,
    multiplexing: Multiplexing,
    sizer: BatchSizer,
    burst: Burst,
    last_call_time: Option<Duration>,
    overdue: u32,
    overdue_at_success: u32,
}

impl Tuning {
    pub fn new(concurrency: ConcurrencyLimit, multiplexing: Multiplexing, call_timeout: Duration, is_worker: bool) -> Self {
        Self {
            concurrency: match multiplexing {
                Multiplexing::None => concurrency,
                Multiplexing::Sequential => concurrency.for_round_trips(),
                Multiplexing::Stream => concurrency.for_stream(),
            },
            hosts: 1,
            multiplexing,
            sizer: BatchSizer::new(call_timeout),
            burst: Burst::default(),
            // A worker gives back what it has no thread for, so it can be offered more before its first job ends.
            last_call_time: is_worker.then_some(Duration::ZERO),
            overdue: 0,
            overdue_at_success: 0,
        }
    }

    /// Starts learning again with new options. The calls in flight still count.
    pub const fn restart(&mut self, fresh: Self) {
        let Self { last_call_time, overdue, overdue_at_success, .. } = *self;
        *self = Self { last_call_time, overdue, overdue_at_success, ..fresh };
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
    pub fn calls(&self, may_burst: bool) -> u32 {
        let limit = self.concurrency.limit();
        if !self.concurrency.is_auto() {
            return limit;
        }
        let replaced = self.overdue.min(self.overdue_at_success + limit.max(MIN_REPLACED));
        limit.max(self.hosts).max(if may_burst { self.burst.size() } else { 0 }) + replaced
    }

    /// Returns true if the call has just become overdue.
    pub fn check_overdue(&mut self, call: &mut Measured) -> bool {
        let is_new =
            !call.is_overdue && self.last_call_time.is_some_and(|usual| call.started.elapsed() > MIN_OVERDUE.max(usual * 4));
        call.is_overdue |= is_new;
        self.overdue += u32::from(is_new);
        is_new
    }

    /// A worker gave back the end of a batch after it had consumed this many messages.
    pub fn on_split(&mut self, consumed: u32) {
        self.sizer.on_split(consumed);
    }

    /// `in_flight` includes this call, and `waiting` counts the sources that have no connection.
    pub fn end_call(&mut self, call: &Measured, outcome: &Outcome, in_flight: u32, waiting: u32) {
        let (now, started) = (Instant::now(), call.started);
        self.overdue -= u32::from(call.is_overdue);
        match *outcome {
            Outcome::Consumed(messages) => {
                self.concurrency.record(Sample { started, messages, in_flight, waiting }, now);
                if self.is_stream() {
                    self.burst.record(now - started, in_flight, waiting > 0);
                }
                // A partial reply does not tell how many messages the handler spent its time on.
                if messages == call.messages || self.multiplexing == Multiplexing::Sequential {
                    self.sizer.on_success(messages, now - started);
                }
                (self.last_call_time, self.overdue_at_success) = (Some(now - started), self.overdue);
            }
            Outcome::Doubtful { doubt, .. } if doubt.may_be_too_large => self.sizer.on_too_large(call.messages),
            Outcome::Overrun(_) => self.sizer.on_too_large(call.messages),
            Outcome::TooLarge(_) => self.sizer.on_size_rejected(call.bytes),
            Outcome::Busy { .. } if !self.is_stream() => self.concurrency.on_refused(started, call.others, now),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_that_hang_are_replaced_while_others_succeed() {
        let concurrency = ConcurrencyLimit::new(1, true, Instant::now());
        let mut tuning = Tuning::new(concurrency, Multiplexing::Sequential, Duration::from_secs(30), false);
        let call = || Measured { started: Instant::now(), messages: 1, bytes: 1, others: 0, is_overdue: false };
        for expected in [9, 18] {
            tuning.end_call(&call(), &Outcome::Consumed(1), 1, 0);
            while tuning.overdue < tuning.calls(true) {
                let mut hanging = call();
                tokio::time::advance(Duration::from_secs(1)).await;
                assert!(tuning.check_overdue(&mut hanging));
            }
            assert_eq!(tuning.overdue, expected);
        }
    }
}
