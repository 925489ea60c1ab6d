//! Measures elapsed time, including the time for which the machine was asleep.
//!
//! The monotonic clock stops during a sleep, so on its own it makes every wake look like a jump of the wall clock.

use crate::clock::Clock;

/// Asking for the time asleep is slow, so it waits until the wall clock has moved by this much against the monotonic one. That is far
/// above the jitter between two readings, and far below a jump.
const MIN_STEP_MS: i64 = 1000;

#[derive(Debug)]
pub(super) struct Elapsed {
    /// The wall clock minus the monotonic clock, when the time asleep was last read.
    offset_ms: i64,
    /// The last result of [`Clock::suspended_ms`].
    reported_ms: i64,
    /// The total of the sleeps that have been found.
    slept_ms: i64,
}

impl Elapsed {
    pub(super) fn starting(wall_ms: i64, monotonic_ms: i64, clock: &dyn Clock) -> Self {
        Self { offset_ms: wall_ms.saturating_sub(monotonic_ms), reported_ms: clock.suspended_ms(), slept_ms: 0 }
    }

    /// Takes a reading of both clocks, and returns the length of the sleep that it finds, or 0.
    #[inline]
    pub(super) fn observe(&mut self, wall_ms: i64, monotonic_ms: i64, clock: &dyn Clock) -> i64 {
        let offset_ms = wall_ms.saturating_sub(monotonic_ms);
        let step_ms = offset_ms.saturating_sub(self.offset_ms);
        if step_ms.saturating_abs() <= MIN_STEP_MS {
            return 0;
        }
        let reported_ms = clock.suspended_ms().max(self.reported_ms);
        // Only what the wall clock confirms is counted, so that a sleep that is reported late does not look like a jump back.
        let slept_ms = reported_ms.saturating_sub(self.reported_ms).min(step_ms).max(0);
        self.offset_ms = offset_ms;
        self.reported_ms = reported_ms;
        self.slept_ms = self.slept_ms.saturating_add(slept_ms);
        slept_ms
    }

    /// Converts a reading of the monotonic clock to elapsed time.
    pub(super) const fn at(&self, monotonic_ms: i64) -> i64 {
        monotonic_ms.saturating_add(self.slept_ms)
    }
}
