//! How quickly a worker gets more pushes after it has raised its slots.
//!
//! A worker lifts its limit as soon as one slot is free. If the jobs of other brokers fill the rest, it gives back nearly all that
//! follows, and lowers the limit again. Without a ramp, each job that ends could cost thousands of pushes.

use std::time::Duration;

use hqueue_metadata::MAX_CONNECTIONS;
use tokio::time::Instant;

/// A worker declines a push after 200 to 250 ms. The rest is for the network.
const STEP_TIME: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, Debug)]
pub struct Ramp {
    from: u32,
    began: Instant,
}

impl Ramp {
    /// A worker with no more slots than this gets all of them at once.
    pub const FIRST_STEP: u32 = MAX_CONNECTIONS as u32;

    pub const fn new(from: u32, began: Instant) -> Self {
        Self { from, began }
    }

    /// The most pushes in flight. The number of additional ones doubles with each step.
    pub fn limit(self, now: Instant) -> u32 {
        self.from.saturating_add(Self::FIRST_STEP.saturating_mul(2_u32.saturating_pow(self.steps(now))))
    }

    /// When the limit rises next, unless it allows all of these `slots`.
    pub fn next_step(self, slots: u32, now: Instant) -> Option<Instant> {
        (self.limit(now) < slots).then(|| self.began + STEP_TIME * (self.steps(now) + 1))
    }

    fn steps(self, now: Instant) -> u32 {
        u32::try_from((now - self.began).as_millis() / STEP_TIME.as_millis()).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_additional_pushes_double_until_there_is_no_limit() {
        let began = Instant::now();
        let limit = |millis| Ramp::new(1000, began).limit(began + Duration::from_millis(millis));
        assert_eq!([0, 299, 300, 900, 86_400_000].map(limit), [1256, 1256, 1512, 3048, u32::MAX]);
        let step = |millis| Ramp::new(1000, began).next_step(2000, began + Duration::from_millis(millis));
        assert_eq!([0, 300, 600].map(step), [Some(began + STEP_TIME), Some(began + 2 * STEP_TIME), None]);
    }
}
