//! Exponential backoff.

use std::time::Duration;

/// A delay that doubles with each failure, from `min` up to `max`.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub min: Duration,
    pub max: Duration,
}

impl Backoff {
    #[must_use]
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max }
    }

    /// The delay after this many failures in a row: `min` after the first.
    #[must_use]
    pub fn delay(self, failures: u32) -> Duration {
        self.min.saturating_mul(1 << failures.saturating_sub(1).min(31)).min(self.max)
    }

    /// [`delay`](Self::delay) with 20% jitter either way. `dice` is uniform in 0..1.
    #[must_use]
    pub fn jittered(self, failures: u32, dice: f64) -> Duration {
        self.delay(failures).mul_f64(0.8 + 0.4 * dice.clamp(0.0, 1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(60));

    #[test]
    fn it_doubles_from_min_to_max() {
        assert_eq!([0, 1, 2, 4, 5, u32::MAX].map(|failures| BACKOFF.delay(failures).as_secs()), [5, 5, 10, 40, 60, 60]);
    }

    #[test]
    fn jitter_stays_within_a_fifth() {
        assert_eq!([0.0, 0.5, 1.0].map(|dice| BACKOFF.jittered(2, dice)), [8, 10, 12].map(Duration::from_secs));
    }
}
