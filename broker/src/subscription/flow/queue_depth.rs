//! Limits the requests that wait at a webhook to those that it can answer in time, whatever the other rules would allow.
//!
//! A webhook with a few workers queues the other requests, and still runs one that has timed out there. Its retry then joins the same
//! queue. This module estimates how quickly the queue moves, and counts the requests in it.
//!
//! | Rule | Without it |
//! |---|---|
//! | Only as many requests wait as are answered in half of the timeout | They time out in the queue (`healthy_receivers_get_no_repeats_after_a_first_wave`) |
//! | Requests that have timed out in a queue count until they have probably run | Their retries time out behind them (the same test) |
//! | The queue is assumed to move during a silence | A few requests that hang stop a slow webhook (`customers_that_hang_do_not_stop_a_slow_webhook`) |

use std::time::Duration;

use tokio::time::Instant;

/// Without answers, the queue is assumed to move at this fraction of its rate. The rate may come from only two answers, and an error
/// adds up over a long queue.
const UNSEEN_RATE_SHARE: f64 = 0.6;
/// With fewer requests, a slow webhook could never show that it has a second worker.
const MIN_DEPTH: u32 = 2;
/// A pause lasts at most this many timeouts, since a webhook that is restarted loses its queue.
const MAX_PAUSE_TIMEOUTS: u32 = 10;

#[derive(Clone, Copy, Debug)]
pub struct QueueDepth {
    timeout: Duration,
    /// The requests per second that the webhook is known to answer. `None` until its first answer.
    rate: Option<f64>,
    fastest: Duration,
    last_answer: Instant,
    /// The latest answer came after a long wait behind other requests, so those that time out next are probably in the same queue.
    is_congested: bool,
    /// How many have timed out in that queue.
    abandoned: u32,
    paused_until: Option<Instant>,
}

impl QueueDepth {
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            rate: None,
            fastest: Duration::MAX,
            last_answer: Instant::now(),
            is_congested: false,
            abandoned: 0,
            paused_until: None,
        }
    }

    /// How many requests may be unanswered, apart from those that hang. `silence` is how long they have waited for any answer.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast rounds down and saturates")]
    pub fn limit(&self, silence: Duration) -> u32 {
        let Some(rate) = self.rate else { return u32::MAX };
        let unseen = if self.abandoned > 0 { self.last_answer.elapsed() } else { silence };
        let served = rate * (self.target().as_secs_f64() + unseen.as_secs_f64() * UNSEEN_RATE_SHARE);
        (served as u32).max(MIN_DEPTH).saturating_sub(self.abandoned).max(1)
    }

    /// Until when even a single request would wait too long behind those that have timed out.
    pub fn paused_until(&self, now: Instant) -> Option<Instant> {
        self.paused_until.filter(|until| *until > now)
    }

    pub const fn resume(&mut self) {
        self.paused_until = None;
    }

    /// A time between requests that lets the queue shrink. Until the first answer, the handler may need a third of the timeout.
    pub fn draining_pace(&self) -> Duration {
        let longest = self.timeout / 2;
        self.rate.map_or(longest, |rate| Duration::from_secs_f64(longest.as_secs_f64().min(2.0 / rate)))
    }

    /// A request that began behind `ahead` others, and was not overtaken, has been answered after this `time`.
    pub fn on_answer(&mut self, ahead: u32, time: Duration, now: Instant) {
        // The clock may be too coarse for a quick answer.
        let time = time.max(Duration::from_micros(1));
        self.fastest = self.fastest.min(time);
        let requests = f64::from(ahead + 1);
        let measured = requests / time.as_secs_f64();
        // A request that has not waited shows only that the rate is at least this high. A short wait may be noise, and does no harm.
        let has_waited = ahead > 0 && time > self.longest_unqueued().max(self.timeout / 4);
        self.rate = Some(match self.rate {
            // The requests ahead may all have been about to end, so it takes a queue's worth of answers to raise the rate fully.
            Some(rate) if measured > rate => rate + (measured - rate) / requests,
            Some(rate) if !has_waited => rate,
            _ => measured,
        });
        self.last_answer = now;
        self.is_congested = ahead > 0 && time > self.timeout / 2;
        self.abandoned = 0;
    }

    /// A request that was not overtaken has timed out. `is_last` is true if no other is in flight.
    pub fn on_timeout(&mut self, is_last: bool, now: Instant) {
        let Some(rate) = self.rate.filter(|_| self.is_congested) else { return };
        self.abandoned += 1;
        if is_last {
            let excess = f64::from(self.abandoned + 1) / rate - self.target().as_secs_f64();
            let until = self.last_answer + Duration::from_secs_f64(excess.max(0.0) / UNSEEN_RATE_SHARE);
            self.paused_until = Some(until.min(now + self.timeout * MAX_PAUSE_TIMEOUTS));
        }
    }

    /// How long a request may take. Half of the timeout is a reserve for errors in the rate. A handler that needs more than a third
    /// gets longer, or it would be left with few requests however many workers it has.
    fn target(&self) -> Duration {
        self.longest_unqueued().max(self.timeout / 2)
    }

    /// A request that takes longer has probably waited for a worker.
    fn longest_unqueued(&self) -> Duration {
        self.fastest.saturating_add(self.fastest / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// The pause after these answers, 8 s apart, and then these timeouts.
    fn pause(answers: u32, timeouts: u32) -> Option<u64> {
        let now = Instant::now();
        let mut depth = QueueDepth::new(TIMEOUT);
        for ahead in 0..answers {
            depth.on_answer(ahead, Duration::from_secs(8) * (ahead + 1), now);
        }
        for number in 1..=timeouts {
            depth.on_timeout(number == timeouts, now);
        }
        let pause = depth.paused_until(now).map(|until| (until - now).as_secs());
        depth.resume();
        assert_eq!(depth.paused_until(now), None);
        pause
    }

    #[test]
    fn only_timeouts_in_a_queue_that_was_seen_to_move_cause_a_pause() {
        assert_eq!([pause(0, 9), pause(1, 9), pause(3, 9), pause(3, 99)], [None, None, Some(108), Some(300)]);
    }
}
