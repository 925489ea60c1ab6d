//! Moments as people and programs read them, and waits that end together.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Milliseconds since 1970 UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(pub i64);

#[cfg(test)]
thread_local! {
    static SIMULATED_START: std::cell::Cell<Option<tokio::time::Instant>> = const { std::cell::Cell::new(None) };
    static SIMULATED_STEPS: std::cell::Cell<Duration> = const { std::cell::Cell::new(Duration::ZERO) };
}

impl Moment {
    /// Makes this thread's wall clock start at a fixed date and advance with Tokio's.
    #[cfg(test)]
    pub fn follow_paused_clock() {
        SIMULATED_START.set(Some(tokio::time::Instant::now()));
    }

    /// Sets the simulated wall clock forward.
    #[cfg(test)]
    pub fn step_clock(by: Duration) {
        SIMULATED_STEPS.set(SIMULATED_STEPS.get() + by);
    }

    /// The simulated time without its steps.
    #[cfg(test)]
    pub fn steady() -> Self {
        Self(Self::now().0 - i64::try_from(SIMULATED_STEPS.get().as_millis()).unwrap())
    }

    #[must_use]
    pub fn now() -> Self {
        Self(i64::try_from(since_epoch().as_millis()).unwrap_or(i64::MAX))
    }
}

fn since_epoch() -> Duration {
    #[cfg(test)]
    if let Some(start) = SIMULATED_START.get() {
        return Duration::from_secs(1_800_000_000) + start.elapsed() + SIMULATED_STEPS.get();
    }
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Shortens a wait by less than `step`, so that it ends when the clock shows a multiple of that. `step` has to divide a second.
///
/// Waking a thread costs more than most periodic checks do. Timers that are aligned share one wakeup for each step, however many they are.
pub fn aligned(wait: Duration, step: Duration) -> Duration {
    debug_assert!(Duration::from_secs(1).as_nanos().is_multiple_of(step.as_nanos()));
    let end = since_epoch().subsec_nanos() + wait.subsec_nanos();
    wait.saturating_sub(Duration::from_nanos(end.checked_rem(step.subsec_nanos()).unwrap_or(0).into()))
}

impl fmt::Display for Moment {
    /// RFC 3339, in UTC.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match jiff::Timestamp::from_millisecond(self.0) {
            Ok(timestamp) => write!(f, "{timestamp:.3}"),
            Err(_) => write!(f, "{} ms since 1970", self.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waits_that_begin_within_a_step_end_together() {
        Moment::follow_paused_clock();
        let mut waits = Vec::new();
        for _ in 0..5 {
            waits.push(aligned(Duration::from_millis(1500), Duration::from_millis(100)).as_millis());
            tokio::time::advance(Duration::from_millis(30)).await;
        }
        assert_eq!(waits, [1500, 1470, 1440, 1410, 1480]);
    }
}
