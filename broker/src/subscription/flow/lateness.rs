//! Decides which calls hang, and how many others may start because of them.
//!
//! A webhook with a fixed number of threads queues the requests that it cannot serve, so a late request may only be waiting there. More
//! requests would make that worse. It is therefore replaced only once a later one has been answered. While nothing is answered, single
//! extra requests find out whether the webhook is slow or only the messages in flight hang.
//!
//! Other consumers refuse a call for which they have no thread, so each of their late calls is replaced.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::tuning::Measured;

/// A call is late after this many times the usual time.
const USUAL_TIMES: u32 = 4;
/// In a silence, the next request follows after this fraction of it. So a webhook that takes 5 s to answer has about 15 by then.
const SILENCE_SHARE: u32 = 4;
/// A new message never waits much longer than this for such a request.
const MAX_PACE: Duration = Duration::from_secs(1);
/// Each request that hangs adds a spare connection, which carries new messages past the ones that are about to hang. There can be
/// this many, or as many as the healthy requests need.
const MIN_SPARE_LIMIT: u32 = 8;
/// Each late request divides the size of JSON batches by this. One straggler leaves them efficient, and with three, even a backlog
/// is sent one key at a time.
const PARTS_PER_LATE: u32 = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consumer {
    /// It may be slow for every call, so none is late until one has succeeded.
    Server,
    Worker,
    Webhook,
}

#[derive(Clone, Copy, Debug)]
struct Late {
    since: Instant,
    is_unproven: bool,
}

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
pub struct Lateness {
    consumer: Consumer,
    /// The time of a successful request. It rises slowly, so that one slow customer does not hide the next one that hangs.
    usual_time: Option<Duration>,
    last_answer: Option<Instant>,
    answered: Answered,
    late: BTreeMap<u64, Late>,
    next_id: u64,
    /// How many of the late calls have been overtaken, and how many others are on a connection that has never been served.
    hanging: u32,
    starved: u32,
}

impl Lateness {
    pub fn new(consumer: Consumer) -> Self {
        Self {
            consumer,
            usual_time: (consumer != Consumer::Server).then_some(Duration::ZERO),
            last_answer: None,
            answered: Answered::default(),
            late: BTreeMap::new(),
            next_id: 0,
            hanging: 0,
            starved: 0,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.late.is_empty()
    }

    /// The webhook requests that are known to hang.
    pub const fn hanging(&self) -> u32 {
        self.hanging
    }

    pub fn is_hanging(&self, call: &Measured) -> bool {
        let late = call.late.and_then(|id| self.late.get(&id));
        self.consumer == Consumer::Webhook && late.is_some_and(|late| self.answered.has_overtaken(*late))
    }

    /// Whether this is a webhook's first answer and is late, so that the extra requests were not beside ones that hang.
    pub fn is_slow_for_all(&self, call: &Measured) -> bool {
        self.consumer == Consumer::Webhook && self.last_answer.is_none() && call.late.is_some()
    }

    /// The server may have no thread for a late call until we close another connection.
    pub const fn is_any_starved(&self) -> bool {
        self.starved > 0
    }

    /// How many calls may be in flight, if `limit` is right while none is late. `min` is the least time after which one is.
    pub fn calls(&self, limit: u32, in_flight: u32, min: Duration) -> u32 {
        let late = self.len();
        if self.consumer != Consumer::Webhook {
            return limit + late;
        }
        let calls = limit + self.hanging + self.hanging.min(limit.max(MIN_SPARE_LIMIT));
        let is_silent = || self.last_answer.is_none_or(|at| Some(at.elapsed()) >= self.patience(min));
        if late > 0 && late >= in_flight && is_silent() { calls.max(late + 1) } else { calls }
    }

    /// Whether the next call goes beyond `limit` only because others are late. The oldest messages may be the ones that hang.
    pub fn is_extra(&self, limit: u32, in_flight: u32) -> bool {
        self.consumer == Consumer::Webhook && !self.is_empty() && in_flight >= limit + self.hanging
    }

    /// Into how many parts a batch is divided, if a request that hangs holds up all of its messages.
    pub fn parts(&self) -> u32 {
        if self.consumer == Consumer::Webhook { PARTS_PER_LATE.saturating_pow(self.len()) } else { 1 }
    }

    /// How many calls have made no progress for this long.
    pub fn older_than(&self, age: Duration) -> usize {
        self.late.values().filter(|late| late.since.elapsed() >= age).count()
    }

    /// Returns true if the call has just become late.
    pub fn check(&mut self, call: &mut Measured, min: Duration) -> bool {
        let Some(patience) = self.patience(min).filter(|_| call.late.is_none()) else { return false };
        if call.progressed.elapsed() < patience.max(self.pace(call)) {
            return false;
        }
        self.next_id += 1;
        call.late = Some(self.next_id);
        self.late.insert(self.next_id, Late { since: call.progressed, is_unproven: call.is_unproven });
        self.count();
        true
    }

    /// Each message of a call that has succeeded took this `time`.
    pub fn on_success(&mut self, time: Duration, min: Duration) {
        let ceiling = self.usual_time.map_or(Duration::MAX, |usual| min.max(usual * 2));
        self.usual_time = Some(ceiling.min(time));
    }

    /// The handler has answered the call's last request, which took this `time`.
    pub fn on_answer(&mut self, call: &Measured, time: Duration, now: Instant) {
        self.last_answer = Some(now);
        self.answered.on_any_connection = self.answered.on_any_connection.max(now.checked_sub(time));
        self.answered.on_new_connection = self.answered.on_new_connection.max(call.is_unproven.then_some(call.started));
    }

    /// A server that refuses a request at once may still have the others in its queue.
    pub const fn on_refusal(&mut self, now: Instant) {
        self.last_answer = Some(now);
    }

    pub fn end(&mut self, call: &Measured) {
        let has_ended = call.late.and_then(|id| self.late.remove(&id)).is_some();
        if has_ended || (self.hanging as usize) < self.late.len() {
            self.count();
        }
    }

    fn len(&self) -> u32 {
        u32::try_from(self.late.len()).unwrap_or(u32::MAX)
    }

    fn patience(&self, min: Duration) -> Option<Duration> {
        Some(min.max(self.usual_time? * USUAL_TIMES))
    }

    /// How long a request that began in a silence holds back the next one.
    fn pace(&self, call: &Measured) -> Duration {
        let waiting =
            self.late.values().filter(|late| self.consumer == Consumer::Webhook && !self.answered.has_overtaken(**late));
        let Some(oldest) = waiting.map(|late| late.since).min() else { return Duration::ZERO };
        let silent_since = self.last_answer.map_or(oldest, |answer| answer.max(oldest));
        MAX_PACE.min(call.progressed.saturating_duration_since(silent_since) / SILENCE_SHARE)
    }

    fn count(&mut self) {
        self.hanging = 0;
        self.starved = 0;
        for late in self.late.values().filter(|_| self.consumer == Consumer::Webhook) {
            if self.answered.has_overtaken(*late) {
                self.hanging += 1;
            } else {
                self.starved += u32::from(late.is_unproven);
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
    async fn fill(lateness: &mut Lateness, calls: &mut Vec<Measured>, steps: u32) -> usize {
        for _ in 0..steps {
            let allowed = lateness.calls(1, calls.len().try_into().unwrap(), STEP);
            calls.resize_with(calls.len().max(allowed as usize), || call(true));
            advance(STEP).await;
            for call in calls.iter_mut() {
                _ = lateness.check(call, STEP);
            }
        }
        calls.len()
    }

    fn answer(lateness: &mut Lateness, call: &Measured) {
        lateness.on_answer(call, call.started.elapsed(), Instant::now());
        lateness.end(call);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_webhook_gets_few_requests_and_one_that_answers_in_order_gets_no_more() {
        let mut lateness = Lateness::new(Consumer::Webhook);
        let mut calls = Vec::new();
        assert_eq!(fill(&mut lateness, &mut calls, 10).await, 8);
        assert_eq!(fill(&mut lateness, &mut calls, 40).await, 15);
        answer(&mut lateness, &calls.remove(0));
        assert_eq!((lateness.calls(1, 14, STEP), lateness.hanging()), (1, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_is_replaced_once_one_on_a_connection_as_new_has_overtaken_it() {
        let mut lateness = Lateness::new(Consumer::Webhook);
        let mut calls = Vec::new();
        assert_eq!(fill(&mut lateness, &mut calls, 3).await, 3);
        assert!(lateness.is_extra(1, 3));
        answer(&mut lateness, &call(false));
        assert_eq!((lateness.calls(1, 3, STEP), lateness.is_any_starved()), (1, true));
        answer(&mut lateness, &call(true));
        assert_eq!((lateness.calls(1, 3, STEP), lateness.is_any_starved()), (1 + 3 + 3, false));
        assert_eq!([3, 4].map(|in_flight| lateness.is_extra(1, in_flight)), [false, true]);
        for call in &calls {
            lateness.end(call);
        }
        assert_eq!(lateness.calls(1, 0, STEP), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn one_slow_success_does_not_hide_a_request_that_hangs() {
        let mut lateness = Lateness::new(Consumer::Webhook);
        lateness.on_success(Duration::from_secs(20), STEP);
        assert_eq!(fill(&mut lateness, &mut Vec::new(), 5).await, 2);
    }
}
