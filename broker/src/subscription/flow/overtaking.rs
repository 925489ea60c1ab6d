//! Decides which of a webhook's late requests hang, and how many others may start because of them.
//!
//! A webhook with a fixed number of threads queues the requests that it cannot serve, so a late request may only be waiting there. It
//! *hangs* once a later one has been answered. A *silence* is a time in which every request is late and none is answered.
//!
//! | Rule | Without it |
//! |---|---|
//! | Only a request that hangs is replaced | Requests time out in the queue (`a_small_pool_is_not_flooded`) |
//! | In a silence, single extra requests take the newest message | Old messages that hang stop all others (`new_messages_pass_a_backlog_that_hangs`) |
//! | Those requests get rarer as the silence lasts | They time out in the queue (`a_small_pool_is_not_flooded`) |
//! | After a timeout in a silence, they are rarer than the webhook's answers | Its queue never shrinks (`a_flooded_webhook_that_has_never_answered_recovers`) |
//! | Each request that hangs adds a spare connection | Slow customers delay the others (`slow_customers_do_not_delay_the_others`) |
//! | Spare connections are limited, and a refusal ends a silence | A receiver keeps answering 429 (`a_receiver_that_refuses_gets_few_requests_too_many`) |
//! | Used connections are closed for a new one that waits | It waits until its timeout (`a_webhook_with_a_thread_per_connection_serves_every_request`) |
//! | A request is late soon after the usual time | Each such wait raises the usual time, and the next wait is longer (the same test) |

use std::time::Duration;

use tokio::time::Instant;

use super::call::Measured;
use super::lateness::{Late, Lateness};

/// A request is replaced only once it has been overtaken, so it can safely be late this soon after the usual time.
const MARGIN: Duration = Duration::from_millis(300);
/// In a silence, the next request follows after this fraction of it. So a webhook that takes 5 s to answer has about 15 by then.
const SILENCE_SHARE: u32 = 4;
/// A new message waits little longer than this for such a request, unless requests have timed out at a webhook that may be slow.
const MAX_PACE: Duration = Duration::from_secs(1);
/// Each request that hangs adds a spare connection, which carries new messages past the ones that are about to hang. There can be
/// this many, or as many as the healthy requests need.
const MIN_SPARE_LIMIT: u32 = 8;

/// When the latest requests began that have been answered.
#[derive(Clone, Copy, Debug, Default)]
struct Answered {
    on_any_connection: Option<Instant>,
    on_new_connection: Option<Instant>,
}

impl Answered {
    /// A server with a thread per connection can serve its old connections for ever while a new one waits.
    fn has_overtaken(self, late: Late) -> bool {
        Some(late.since) < if late.is_unproven { self.on_new_connection } else { self.on_any_connection }
    }
}

#[derive(Debug)]
pub struct Overtaking {
    lateness: Lateness,
    last_answer: Option<Instant>,
    answered: Answered,
    /// How many of the late calls have been overtaken.
    hanging: u32,
    /// One of the others is on a connection that has never been served.
    is_any_starved: bool,
    /// Replaces `MAX_PACE` from a timeout until the next answer.
    draining_pace: Option<Duration>,
}

impl Overtaking {
    pub fn new(min_patience: Duration) -> Self {
        let mut lateness = Lateness::from_first_call();
        lateness.set_min_patience(min_patience);
        Self {
            lateness,
            last_answer: None,
            answered: Answered::default(),
            hanging: 0,
            is_any_starved: false,
            draining_pace: None,
        }
    }

    pub const fn set_min_patience(&mut self, min_patience: Duration) {
        self.lateness.set_min_patience(min_patience);
    }

    pub const fn lateness(&self) -> &Lateness {
        &self.lateness
    }

    pub const fn hanging(&self) -> u32 {
        self.hanging
    }

    pub fn is_hanging(&self, call: &Measured) -> bool {
        self.lateness.get(call).is_some_and(|late| self.answered.has_overtaken(late))
    }

    /// Whether this is the first answer and is late, so that the extra requests were not beside ones that hang.
    pub const fn is_slow_for_all(&self, call: &Measured) -> bool {
        self.last_answer.is_none() && call.late.is_some()
    }

    /// The server may have no thread for a late call until we close another connection.
    pub const fn is_any_starved(&self) -> bool {
        self.is_any_starved
    }

    /// How many calls may be in flight, if `limit` is right while none is late.
    pub fn calls(&self, limit: u32, in_flight: u32) -> u32 {
        let spare = self.hanging.min(limit.max(MIN_SPARE_LIMIT));
        let calls = limit + self.hanging + spare;
        let late = self.lateness.count();
        let is_silent = late > 0
            && late >= in_flight
            && self.last_answer.is_none_or(|at| at.elapsed() >= self.lateness.short_patience(MARGIN));
        if is_silent { calls.max(late + 1) } else { calls }
    }

    /// Whether the next call goes beyond `limit` only because others are late. The oldest messages may be the ones that hang.
    pub fn is_extra(&self, limit: u32, in_flight: u32) -> bool {
        self.lateness.count() > 0 && in_flight >= limit + self.hanging
    }

    /// Returns true if the call has just become late.
    pub fn check(&mut self, call: &mut Measured) -> bool {
        if call.late.is_some() {
            return false;
        }
        let patience = self.lateness.short_patience(MARGIN).max(self.pace(call));
        let is_late = self.lateness.check_with(call, patience);
        if is_late {
            self.recount();
        }
        is_late
    }

    /// Each request of a call that has succeeded took this `time`.
    pub fn on_success(&mut self, call: &Measured, time: Duration, now: Instant) {
        self.lateness.on_success(time);
        self.on_answer(call, time, now);
    }

    /// The handler has answered the call's last request, which took this `time`.
    pub fn on_answer(&mut self, call: &Measured, time: Duration, now: Instant) {
        self.last_answer = Some(now);
        self.draining_pace = None;
        self.answered.on_any_connection = self.answered.on_any_connection.max(now.checked_sub(time));
        if call.is_unproven {
            self.answered.on_new_connection = self.answered.on_new_connection.max(Some(call.started));
        }
    }

    /// A server that refuses a request at once may still have the others in its queue.
    pub const fn on_refusal(&mut self, now: Instant) {
        self.last_answer = Some(now);
    }

    /// A request has timed out that nothing has overtaken. The webhook may still run it, and needs this `pace` to catch up.
    pub fn on_timeout(&mut self, pace: Duration) {
        self.draining_pace = (pace > MAX_PACE).then_some(pace);
    }

    /// Since when a late request that may be in the webhook's queue has waited without any answer.
    pub fn silent_since(&self) -> Option<Instant> {
        let waiting = self.lateness.iter().filter(|late| !self.answered.has_overtaken(*late));
        let oldest = waiting.map(|late| late.since).min()?;
        Some(self.last_answer.map_or(oldest, |answer| answer.max(oldest)))
    }

    pub fn end(&mut self, call: &Measured) {
        self.lateness.end(call);
        if call.late.is_some() || self.hanging < self.lateness.count() {
            self.recount();
        }
    }

    /// How long a request that began in a silence holds back the next one.
    fn pace(&self, call: &Measured) -> Duration {
        let Some(silent_since) = self.silent_since() else { return Duration::ZERO };
        let silence = call.progressed.saturating_duration_since(silent_since);
        match self.draining_pace {
            // The silence counts only the requests in flight, so a smaller factor would stop short of the pace.
            Some(pace) => pace.min(silence * 2),
            None => MAX_PACE.min(silence / SILENCE_SHARE),
        }
    }

    fn recount(&mut self) {
        self.hanging = 0;
        self.is_any_starved = false;
        for late in self.lateness.iter() {
            if self.answered.has_overtaken(late) {
                self.hanging += 1;
            } else if late.is_unproven {
                self.is_any_starved = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const STEP: Duration = Duration::from_millis(100);

    fn call(is_unproven: bool) -> Measured {
        Measured { is_unproven, ..Measured::new(1, 1, 0, Instant::now()) }
    }

    /// Starts every call that is allowed, for `steps` steps, and returns how many are then in flight.
    async fn fill(overtaking: &mut Overtaking, calls: &mut Vec<Measured>, steps: u32) -> usize {
        for _ in 0..steps {
            let allowed = overtaking.calls(1, calls.len().try_into().unwrap());
            calls.resize_with(calls.len().max(allowed as usize), || call(true));
            advance(STEP).await;
            for call in calls.iter_mut() {
                _ = overtaking.check(call);
            }
        }
        calls.len()
    }

    fn answer(overtaking: &mut Overtaking, call: &Measured) {
        overtaking.on_answer(call, call.started.elapsed(), Instant::now());
        overtaking.end(call);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_webhook_gets_few_requests_and_one_that_answers_in_order_gets_no_more() {
        let mut overtaking = Overtaking::new(STEP);
        let mut calls = Vec::new();
        assert_eq!(fill(&mut overtaking, &mut calls, 10).await, 8);
        assert_eq!(fill(&mut overtaking, &mut calls, 40).await, 15);
        answer(&mut overtaking, &calls.remove(0));
        assert_eq!((overtaking.calls(1, 14), overtaking.hanging()), (1, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_is_replaced_once_one_on_a_connection_as_new_has_overtaken_it() {
        let mut overtaking = Overtaking::new(STEP);
        let mut calls = Vec::new();
        assert_eq!(fill(&mut overtaking, &mut calls, 3).await, 3);
        assert!(overtaking.is_extra(1, 3));
        answer(&mut overtaking, &call(false));
        assert_eq!((overtaking.calls(1, 3), overtaking.is_any_starved()), (1, true));
        answer(&mut overtaking, &call(true));
        assert_eq!((overtaking.calls(1, 3), overtaking.is_any_starved()), (1 + 3 + 3, false));
        assert_eq!([3, 4].map(|in_flight| overtaking.is_extra(1, in_flight)), [false, true]);
        for call in &calls {
            overtaking.end(call);
        }
        assert_eq!(overtaking.calls(1, 0), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn one_slow_success_does_not_hide_a_request_that_hangs() {
        let mut overtaking = Overtaking::new(STEP);
        overtaking.lateness.on_success(Duration::from_secs(20));
        assert_eq!(fill(&mut overtaking, &mut Vec::new(), 5).await, 2);
    }
}
