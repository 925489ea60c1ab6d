//! Keeps the search from raising a webhook's limit so far that requests time out in the receiver's queue.
//!
//! The receiver still handles a request that has timed out, so a small pool would do much of its work twice
//! (`a_small_pool_is_not_flooded`).

use std::time::Duration;

use super::search::Raise;

/// The times of requests with one message each.
#[derive(Clone, Copy, Debug)]
pub struct QueueTime {
    timeout: Duration,
    fastest: Duration,
    latest: Duration,
}

impl QueueTime {
    pub const fn new(timeout: Duration) -> Self {
        Self { timeout, fastest: Duration::MAX, latest: Duration::ZERO }
    }

    pub fn record(&mut self, time: Duration) {
        self.latest = time;
        self.fastest = self.fastest.min(time);
    }

    pub fn allows(&self, raise: Raise) -> bool {
        let time = self.latest.max(raise.message_time);
        // Up to a quarter more than the fastest time is taken for noise.
        let is_queueing = time > self.fastest.saturating_add(self.fastest / 4);
        // Half of the timeout stays in reserve, because the queue may still be growing.
        !is_queueing || time * 2 * raise.factor <= self.timeout
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use tokio::time::Instant;

    use super::*;
    use crate::subscription::flow::search::{LimitSearch, Sample};

    /// The longest request to a server with this many threads, which serves a backlog in the order of arrival.
    fn longest_request(threads: usize, time: Duration, timeout: Duration) -> Duration {
        let mut now = Instant::now();
        let mut limit = LimitSearch::new(1, now);
        let mut queue = QueueTime::new(timeout);
        let mut free_at = VecDeque::from(vec![now; threads]);
        let mut requests = VecDeque::new();
        let mut longest = Duration::ZERO;
        for _ in 0..5000 {
            while requests.len() < limit.limit() as usize {
                let end = free_at.pop_front().unwrap().max(now) + time;
                free_at.push_back(end);
                requests.push_back((now, end));
            }
            let in_flight = requests.len().try_into().unwrap();
            let (started, end) = requests.pop_front().unwrap();
            now = end;
            longest = longest.max(end - started);
            queue.record(end - started);
            limit.record(Sample { started, messages: 1, in_flight, waiting: 1 }, now, |raise| queue.allows(raise));
        }
        longest
    }

    #[test]
    fn requests_do_not_time_out_in_the_queue_of_a_thread_pool() {
        for (threads, millis, timeout) in [(8, 500, 5), (4, 1000, 5), (4, 1000, 30), (1, 2000, 30), (32, 3000, 30)] {
            let timeout = Duration::from_secs(timeout);
            let longest = longest_request(threads, Duration::from_millis(millis), timeout);
            assert!(longest < timeout, "{threads} threads of {millis} ms: {longest:?}");
        }
    }
}
