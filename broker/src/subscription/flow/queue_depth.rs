//! Limits the requests that wait at a webhook to those that it can answer in time.
//!
//! A webhook with a few workers queues the other requests, and still runs one that has timed out there. Its retry then joins the same
//! queue. This module estimates how quickly the queue moves, and counts the requests in it. Requests that hang look much like a queue, so
//! a webhook has to show one first: a request that nothing overtook took clearly longer than those ahead of it.
//!
//! | Rule | Without it |
//! |---|---|
//! | Only as many requests wait as are answered in half of the timeout | They time out in the queue (`healthy_receivers_get_no_repeats_after_a_first_wave`) |
//! | Requests that have timed out in a queue count until they have probably run | Their retries time out behind them (the same test) |
//! | Without a queue, only the search is limited, and less strictly | Large servers are slow (`a_large_slow_webhook_soon_uses_its_workers`), and keys that hang delay others (`many_customers_that_hang_barely_delay_a_slow_webhook`) |
//! | Timeouts count only if the queue moved until they began | Keys that hang cause a pause (`slow_events_before_customers_hang_cause_no_pause`) |
//! | The queue is assumed to move during a silence | A few requests that hang stop a slow webhook (`customers_that_hang_do_not_stop_a_slow_webhook`) |

use std::time::Duration;

use tokio::time::Instant;

/// Without answers, the queue is assumed to move at this fraction of its rate. The rate may come from only two answers, and an error
/// adds up over a long queue.
const UNSEEN_RATE_SHARE: f64 = 0.6;
/// A higher limit on calls may meet a queue that has not been seen yet. Its requests may then take this share of the timeout.
/// With more, a few requests time out (`many_more_receivers`), and with less, a large server needs longer to get its calls.
const TRIAL_TIMEOUT_SHARE: f64 = 0.74;
/// A queue that moves gives an answer within this share of the timeout: a third for the handler, and some variation.
const ANSWER_GAP_SHARE: f64 = 0.4;
/// An answer can suggest twice the real rate if the requests ahead were about to end. One that suggests this much disproves the queue.
const DISPROVING_FACTOR: f64 = 3.0;
/// With fewer requests, a slow webhook could never show that it has a second worker.
const MIN_DEPTH: u32 = 2;
/// A pause lasts at most this many timeouts, since a webhook that is restarted loses its queue.
const MAX_PAUSE_TIMEOUTS: u32 = 10;

/// What the answers say about a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Queue {
    Unseen,
    /// Only the first of several requests has been answered. The next answer or timeout decides.
    Possible,
    Shown,
}

#[derive(Clone, Copy, Debug)]
pub struct QueueDepth {
    timeout: Duration,
    /// The requests per second that the webhook is known to answer. `None` until its first answer.
    rate: Option<f64>,
    /// The shortest time since the latest request that cannot have waited.
    fastest: Duration,
    last_answer: Instant,
    /// When the newest of the answered requests began.
    newest_began: Option<Instant>,
    queue: Queue,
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
            newest_began: None,
            queue: Queue::Unseen,
            is_congested: false,
            abandoned: 0,
            paused_until: None,
        }
    }

    /// How many requests may be unanswered, apart from those that hang. `silence` is how long they have waited for any answer.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast rounds down and saturates")]
    pub fn limit(&self, silence: Duration) -> u32 {
        let Some(rate) = self.rate.filter(|_| self.queue != Queue::Unseen) else { return u32::MAX };
        let unseen = if self.abandoned > 0 { self.last_answer.elapsed() } else { silence };
        let served = rate * (self.target().as_secs_f64() + unseen.as_secs_f64() * UNSEEN_RATE_SHARE);
        (served as u32).max(MIN_DEPTH).saturating_sub(self.abandoned).max(1)
    }

    /// How many calls the search may try, even if the webhook has shown no queue.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast rounds down and saturates")]
    pub fn trial_limit(&self) -> u32 {
        let time = self.timeout.mul_f64(TRIAL_TIMEOUT_SHARE).max(self.target());
        self.rate.map_or(u32::MAX, |rate| ((rate * time.as_secs_f64()) as u32).max(MIN_DEPTH))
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
        match self.rate {
            None => longest,
            Some(rate) if self.queue == Queue::Shown => Duration::from_secs_f64(longest.as_secs_f64().min(2.0 / rate)),
            Some(_) => Duration::ZERO,
        }
    }

    /// A request that began behind `ahead` others, and was not overtaken, has been answered after this `time`. `is_last` is true if
    /// no other can be in the queue.
    pub fn on_answer(&mut self, ahead: u32, is_last: bool, time: Duration, now: Instant) {
        // The clock may be too coarse for a quick answer.
        let time = time.max(Duration::from_micros(1));
        // A request leaves a queue when another one ends. If none has, this is the handler's own time.
        let is_unqueued = self.abandoned == 0 && now - self.last_answer >= time;
        self.fastest = if is_unqueued { time } else { self.fastest.min(time) };
        let requests = f64::from(ahead + 1);
        let measured = requests / time.as_secs_f64();
        // A request that has not waited shows only that the rate is at least this high. A short wait may be noise, and does no harm.
        let is_slow = ahead > 0 && time > self.longest_unqueued().max(self.timeout / 4);
        // A handler whose time varies answers its slow requests out of order.
        let began = now.checked_sub(time);
        let has_waited = is_slow && (self.queue == Queue::Shown || began >= self.newest_began);
        self.newest_began = self.newest_began.max(began);
        let is_disproved = self.rate.is_some_and(|rate| measured > rate * DISPROVING_FACTOR);
        self.queue = if has_waited || (self.queue == Queue::Shown && !is_disproved) {
            Queue::Shown
        } else if ahead == 0 && !is_last {
            Queue::Possible
        } else {
            Queue::Unseen
        };
        self.rate = Some(match self.rate {
            // The requests ahead may all have been about to end, so it takes a queue's worth of answers to raise the rate fully.
            Some(rate) if measured > rate && self.queue == Queue::Shown => rate + (measured - rate) / requests,
            Some(rate) if !has_waited => rate.max(measured),
            _ => measured,
        });
        self.last_answer = now;
        self.is_congested = has_waited && time > self.timeout / 2;
        self.abandoned = 0;
    }

    /// A request that was not overtaken has timed out. `is_last` is true if no other is in flight.
    pub fn on_timeout(&mut self, is_last: bool, now: Instant) {
        if self.queue == Queue::Possible {
            self.queue = Queue::Unseen;
        }
        if self.abandoned == 0 && now - self.last_answer > self.timeout.mul_f64(ANSWER_GAP_SHARE) {
            self.is_congested = false;
        }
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
        let mut depth = QueueDepth::new(TIMEOUT);
        let mut now = Instant::now();
        for ahead in 0..answers {
            now += Duration::from_secs(8);
            depth.on_answer(ahead, false, Duration::from_secs(8) * (ahead + 1), now);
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

    #[test]
    fn a_queue_limits_requests_until_one_is_answered_quickly_behind_many() {
        let mut depth = QueueDepth::new(TIMEOUT);
        let began = Instant::now();
        let limits = [(0, 4, 4), (1, 8, 8), (0, 4, 20), (9, 4, 30)].map(|(ahead, time, at)| {
            depth.on_answer(ahead, true, Duration::from_secs(time), began + Duration::from_secs(at));
            depth.limit(Duration::ZERO)
        });
        assert_eq!(limits, [u32::MAX, 3, 3, u32::MAX]);
    }
}
