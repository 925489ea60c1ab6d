//! Limits how often a line is logged.

use std::mem;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Lets one line pass per period. Each method returns `Some` if the line is to be logged, with how many were suppressed before it.
#[derive(Debug)]
pub struct LogGate {
    period: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    period_ends: Option<Instant>,
    /// Lines that passed in this period.
    lines: u32,
    suppressed: u64,
    reason: String,
}

impl LogGate {
    #[must_use]
    pub const fn new(period: Duration) -> Self {
        Self { period, state: Mutex::new(State { period_ends: None, lines: 0, suppressed: 0, reason: String::new() }) }
    }

    pub fn pass(&self) -> Option<u64> {
        self.pass_up_to(1)
    }

    /// Suppresses only repetitions: a different reason starts a new period.
    pub fn pass_reason(&self, reason: &str) -> Option<u64> {
        let mut state = self.state.lock();
        if state.reason != reason {
            (state.reason, state.period_ends) = (reason.to_owned(), None);
        }
        drop(state);
        self.pass()
    }

    /// Passes if fewer than `lines` have passed in this period.
    pub fn pass_up_to(&self, lines: u32) -> Option<u64> {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if state.period_ends.is_none_or(|end| now >= end) {
            (state.period_ends, state.lines) = (Some(now + self.period), 0);
        }
        if state.lines >= lines {
            state.suppressed += 1;
            return None;
        }
        state.lines += 1;
        Some(mem::take(&mut state.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const PERIOD: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn one_line_passes_per_period_with_the_count_of_the_others() {
        let gate = LogGate::new(PERIOD);
        assert_eq!([gate.pass(), gate.pass()], [Some(0), None]);
        advance(PERIOD / 2).await;
        assert_eq!(gate.pass(), None);
        advance(PERIOD / 2).await;
        assert_eq!([gate.pass(), gate.pass()], [Some(2), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_reason_passes_at_once_and_starts_a_period() {
        let gate = LogGate::new(PERIOD);
        assert_eq!(["a", "a"].map(|reason| gate.pass_reason(reason)), [Some(0), None]);
        advance(PERIOD / 2).await;
        assert_eq!(gate.pass_reason("b"), Some(1));
        advance(PERIOD / 2).await;
        assert_eq!(gate.pass_reason("b"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn several_lines_can_share_a_period() {
        let gate = LogGate::new(PERIOD);
        assert_eq!((0..1000).filter_map(|_| gate.pass_up_to(4)).count(), 4);
        advance(PERIOD).await;
        assert_eq!(gate.pass_up_to(4), Some(996));
    }
}
