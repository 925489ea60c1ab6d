//! Learns from an endpoint's calls how large they should be, and how many may be in flight.

use std::time::Duration;

use tokio::time::Instant;

use super::batch_size::BatchSizer;
use super::burst::Burst;
use super::concurrency::{ConcurrencyLimit, Sample};
use crate::subscription::outcome::Outcome;

/// A call is overdue after this long without progress, or after four times the usual time.
const MIN_OVERDUE: Duration = Duration::from_millis(500);
/// The same for a request with a single message, which has no batch to work through.
const MIN_OVERDUE_REQUEST: Duration = Duration::from_millis(100);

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
    /// The time of a successful request. It rises slowly, so that one slow customer does not hide the next one that hangs.
    usual_time: Option<Duration>,
    overdue: u32,
}

impl Tuning {
    /// `is_eager`: a call can be overdue before any has succeeded. A worker gives back what it has no thread for, and a webhook's
    /// oldest messages may be the ones that hang.
    pub fn new(concurrency: ConcurrencyLimit, multiplexing: Multiplexing, call_timeout: Duration, is_eager: bool) -> Self {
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
            usual_time: is_eager.then_some(Duration::ZERO),
            overdue: 0,
        }
    }

    /// Starts learning again with new options. The calls in flight still count.
    pub const fn restart(&mut self, fresh: Self) {
        *self = Self { usual_time: self.usual_time, overdue: self.overdue, ..fresh };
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
        // Two for each request, so that a hundred customers that hang are passed in seven rounds.
        let replaced = self.overdue * if self.multiplexing == Multiplexing::Sequential { 2 } else { 1 };
        limit.max(self.hosts).max(if may_burst { self.burst.size() } else { 0 }) + replaced
    }

    /// Returns true if the call has just become overdue.
    pub fn check_overdue(&mut self, call: &mut Measured) -> bool {
        let is_late = |usual: Duration| call.progressed.elapsed() >= self.min_overdue().max(usual * 4);
        let is_new = !call.is_overdue && self.usual_time.is_some_and(is_late);
        call.is_overdue |= is_new;
        self.overdue += u32::from(is_new);
        is_new
    }

    pub const fn has_overdue(&self) -> bool {
        self.overdue > 0
    }

    fn min_overdue(&self) -> Duration {
        if self.multiplexing == Multiplexing::Sequential { MIN_OVERDUE_REQUEST } else { MIN_OVERDUE }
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
                let requests = if self.multiplexing == Multiplexing::Sequential { messages.max(1) } else { 1 };
                let ceiling = self.usual_time.map_or(Duration::MAX, |usual| self.min_overdue().max(usual * 2));
                self.usual_time = Some(ceiling.min((now - started) / requests));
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
    async fn a_hundred_requests_that_hang_are_passed_quickly_even_after_a_slow_success() {
        for slow_success in [None, Some(Duration::from_secs(20))] {
            let concurrency = ConcurrencyLimit::new(1, true, Instant::now());
            let mut tuning = Tuning::new(concurrency, Multiplexing::Sequential, Duration::from_secs(30), true);
            let call = |now| Measured { started: now, progressed: now, messages: 1, bytes: 1, others: 0, is_overdue: false };
            if let Some(time) = slow_success {
                let slow = call(Instant::now());
                tokio::time::advance(time).await;
                tuning.end_call(&slow, &Outcome::Consumed(1), 1, 0);
            }
            let started = Instant::now();
            let mut hanging = Vec::new();
            while hanging.len() <= 100 {
                tokio::time::advance(Duration::from_millis(100)).await;
                hanging.iter_mut().for_each(|call| _ = tuning.check_overdue(call));
                hanging.resize_with(tuning.calls(true) as usize, || call(Instant::now()));
            }
            let limit = Duration::from_secs(if slow_success.is_some() { 3 } else { 1 });
            assert!(started.elapsed() < limit, "{:?}", started.elapsed());
        }
    }
}
