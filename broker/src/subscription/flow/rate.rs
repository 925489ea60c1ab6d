//! A token bucket.

use std::time::Duration;

use tokio::time::Instant;

/// Holds one second's worth of tokens, and at least one. Taking more than it holds results in a wait.
#[derive(Debug)]
pub struct Bucket {
    per_second: f64,
    tokens: f64,
    at: Instant,
}

impl Bucket {
    /// Starts full. A rate of 0 means no limit.
    #[must_use]
    pub fn new(per_second: f64, now: Instant) -> Self {
        Self { per_second, tokens: per_second.max(1.0), at: now }
    }

    /// Takes `amount`, and says how long to wait before it may be used.
    pub fn take(&mut self, amount: u64, now: Instant) -> Duration {
        if self.per_second <= 0.0 {
            return Duration::ZERO;
        }
        let passed = now.saturating_duration_since(self.at).as_secs_f64();
        self.at = now;
        #[expect(clippy::cast_precision_loss, reason = "a rate need not be exact to the last bit")]
        let amount = amount as f64;
        self.tokens = (self.tokens + passed * self.per_second).min(self.per_second.max(1.0)) - amount;
        if self.tokens >= 0.0 { Duration::ZERO } else { Duration::from_secs_f64(-self.tokens / self.per_second) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_gives_what_it_may_and_no_more() {
        let begin = Instant::now();
        let mut bucket = Bucket::new(100.0, begin);
        let mut now = begin;
        let mut taken = 0;
        while now < begin + Duration::from_secs(10) {
            now += bucket.take(7, now);
            taken += 7;
        }
        assert!((1_090..=1_110).contains(&taken), "{taken} in ten seconds and one second's stock");
    }

    #[test]
    fn a_rate_below_one_per_second_spaces_single_messages() {
        let now = Instant::now();
        let mut bucket = Bucket::new(0.5, now);
        assert_eq!([0, 0, 60, 61].map(|second| bucket.take(1, now + Duration::from_secs(second)).as_secs()), [0, 2, 0, 1]);
    }

    #[test]
    fn without_a_limit_nothing_waits() {
        let now = Instant::now();
        assert_eq!(Bucket::new(0.0, now).take(u64::MAX, now), Duration::ZERO);
    }
}
