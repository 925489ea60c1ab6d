//! Decides whether a request that is still being written may keep its memory.
//!
//! Otherwise a few endpoints that do not read their large messages would stop those of other queues until the calls time out
//! (`endpoints_that_do_not_read_give_up_their_memory_to_another_queue` in `tests/e2e`).

use std::time::Duration;

use tokio::time::Instant;

use crate::memory::TransitPermit;

/// Fewer bytes are not progress, so that a trickle cannot hold the memory.
const STEP_BYTES: u64 = 32 << 10;
/// A write that still makes progress after this long is gradual. A receiver that keeps up has read any batch by then.
const GRADUAL_AFTER: Duration = Duration::from_secs(1);

/// Who is waiting for the memory of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    None,
    Any,
    /// A subscription whose own writes do not block.
    Prompt,
}

impl Demand {
    pub fn of(memory: &TransitPermit) -> Self {
        match memory.is_contended() {
            true if memory.allows_slow_write() => Self::Any,
            true => Self::Prompt,
            false => Self::None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Abandon {
    Stalled,
    /// It has to be sent again within the budget for blocked writes.
    TooSlow,
}

#[derive(Debug)]
pub struct BlockedWrite {
    since: Instant,
    /// The time and the connection's written bytes at the last progress.
    step: (Instant, u64),
}

impl BlockedWrite {
    pub const fn new(written: u64, now: Instant) -> Self {
        Self { since: now, step: (now, written) }
    }

    /// `grace` is how long it may make no progress while others wait.
    pub fn check(&mut self, written: u64, demand: Demand, grace: Duration, now: Instant) -> Option<Abandon> {
        if written >= self.step.1 + STEP_BYTES {
            self.step = (now, written);
        }
        match demand {
            Demand::Any | Demand::Prompt if now - self.step.0 >= grace => Some(Abandon::Stalled),
            Demand::Prompt if self.is_gradual() => Some(Abandon::TooSlow),
            _ => None,
        }
    }

    pub fn is_gradual(&self) -> bool {
        self.step.0 - self.since >= GRADUAL_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Why and after how many milliseconds a write of 10 s is abandoned.
    fn abandoned(demand: Demand, written_after: impl Fn(u64) -> u64) -> Option<(Abandon, u64)> {
        let start = Instant::now();
        let grace = Duration::from_millis(500);
        let mut write = BlockedWrite::new(0, start);
        let check = |ms| Some((write.check(written_after(ms), demand, grace, start + Duration::from_millis(ms))?, ms));
        (0..10_000).step_by(100).find_map(check)
    }

    #[test]
    fn a_write_is_abandoned_for_lack_of_progress_and_not_for_its_age() {
        assert_eq!(abandoned(Demand::Any, |ms| 400 * ms), None);
        assert_eq!(abandoned(Demand::Any, |ms| 400 * ms.min(3000)), Some((Abandon::Stalled, 3500)));
        assert_eq!(abandoned(Demand::Any, |ms| ms), Some((Abandon::Stalled, 500)));
        assert_eq!(abandoned(Demand::None, |_| 0), None);
    }

    #[test]
    fn a_slow_write_outside_its_share_gives_way_to_a_prompt_endpoint() {
        assert_eq!(abandoned(Demand::Prompt, |ms| 400 * ms), Some((Abandon::TooSlow, 1000)));
    }
}
