//! Adapts the batch size to the measured handler time, and to the largest request that the endpoint takes.
//!
//! | Rule | Without it |
//! |---|---|
//! | Calls take a fraction of the timeout, and grow in steps | A handler that slows down times out (`a_handler_that_slows_down_rarely_times_out`) |
//! | That time stays above a call's fixed cost | A bulk loader gets single messages (`a_high_cost_per_call_still_gets_large_batches`) |
//! | A key's backlog goes in *brief* calls | Quiet keys wait for a connection (`quiet_keys_pass_a_flood`) |
//! | Brief calls last longer with a fixed cost, or with many or free connections | A flood takes several times the calls (`a_flood_is_sent_in_few_calls`) |
//! | A batch that was partly given back makes the next ones smaller | Workers with jobs of 30 ms are less busy, and cost the broker more CPU |
//! | A status of 413 halves the bytes | A proxy's body limit stops delivery (`the_body_limit_is_learned_at_no_attempt` in `tests/e2e`) |

use std::time::Duration;

/// The first batch fits into the default timeout unless a message takes 3 s.
const INITIAL: u32 = 10;
/// One quick call says little about a much larger one. This still reaches the default of 1,000 messages on the fourth call.
const MAX_GROWTH: u32 = 8;
/// Calls aim to take the call timeout divided by this, so that a handler can get several times slower without a timeout.
const TIMEOUT_DIVISOR: u32 = 10;
/// The target while quick feedback matters more than efficiency.
const SHORT_CALL: Duration = Duration::from_millis(100);
/// A brief call takes at least this long, and at least the second time per call in flight, which bounds the calls per second.
const BRIEF_CALL: Duration = Duration::from_millis(5);
const BRIEF_CALL_SPACING: Duration = Duration::from_micros(500);
/// While connections are free, other keys do not wait for a brief call, and longer ones cost less.
const UNCONTENDED_CALL: Duration = Duration::from_millis(25);
/// A brief call also takes this many times the fixed cost of a call, which limits the overhead to 5%.
const BRIEF_CALL_EFFICIENCY: u32 = 20;
/// A learned byte limit rises by an eighth after this many successful calls, in case it was too low or the server has changed.
const CALLS_PER_RAISE: u32 = 256;
/// A worker's slow calls get one more message this often, in case the network is slow and not the handler.
const CALLS_PER_SPLIT_RAISE: u32 = 16;

#[derive(Clone, Copy, Debug)]
pub struct BatchSizer {
    timeout: Duration,
    size: u32,
    short_size: u32,
    /// The duration of the last call with a single message, which no smaller batch can improve on.
    floor: Duration,
    /// The duration of the shortest call. Unlike `floor`, it rises only slowly.
    fastest: Duration,
    /// The same per message, among the calls with several.
    fastest_per_message: Duration,
    /// The most messages that a worker is expected to start before it gives back the rest.
    unsplit: u32,
    max_bytes: usize,
    calls_since_raise: u32,
}

impl BatchSizer {
    pub const fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            size: INITIAL,
            short_size: INITIAL,
            floor: Duration::ZERO,
            fastest: Duration::MAX,
            fastest_per_message: Duration::MAX,
            unsplit: u32::MAX,
            max_bytes: usize::MAX,
            calls_since_raise: 0,
        }
    }

    pub const fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    pub fn size(&self, keep_short: bool) -> u32 {
        self.unsplit.min(if keep_short { self.size.min(self.short_size) } else { self.size })
    }

    /// The size of the shortest call that is still efficient, while `calls` of the `allowed` ones are in flight.
    /// `has_fixed_cost` is false if batching saves the consumer nothing.
    pub fn brief_size(&self, calls: u32, allowed: u32, has_fixed_cost: bool) -> u32 {
        // The first two calls measure a single message and a batch.
        let per_message = match (self.fastest, self.fastest_per_message) {
            (Duration::MAX, _) => return 1,
            (_, Duration::MAX) => return INITIAL,
            (_, time) => time,
        };
        let fixed_cost = if has_fixed_cost { self.fastest.saturating_sub(per_message) } else { Duration::ZERO };
        let is_contended = 4 * calls > 3 * allowed;
        let shortest = if is_contended { BRIEF_CALL } else { UNCONTENDED_CALL };
        let target = shortest.max(BRIEF_CALL_SPACING * calls).max(fixed_cost * BRIEF_CALL_EFFICIENCY);
        // Single messages would not show how much of the time is the fixed cost.
        let size = u32::try_from(target.as_nanos() / per_message.as_nanos().max(1)).unwrap_or(u32::MAX).max(2);
        // A rare call is much larger. Otherwise a flood takes up to three times as long if its first call was unusually quick.
        if has_fixed_cost && self.calls_since_raise == INITIAL { size.saturating_mul(MAX_GROWTH) } else { size }
    }

    pub fn on_success(&mut self, messages: u32, took: Duration) {
        self.calls_since_raise = (self.calls_since_raise + 1) % CALLS_PER_RAISE;
        if self.calls_since_raise == 0 {
            self.max_bytes = self.max_bytes.saturating_add(self.max_bytes / 8 + 1);
        }
        self.floor = if messages == 1 { took } else { self.floor.min(took) };
        let estimate = if messages > 1 { &mut self.fastest_per_message } else { &mut self.fastest };
        *estimate = estimate.saturating_add(*estimate / 8 + Duration::from_nanos(1)).min(took / messages.max(1));
        self.fastest = self.fastest.min(took);
        // A handler with a high fixed cost per call needs a target above that cost, or it would be stuck with single messages.
        let target = (self.timeout / TIMEOUT_DIVISOR).max((self.floor * 3).min((self.floor + self.timeout) / 2));
        let fitting = |time: Duration| {
            u32::try_from((time.as_nanos() * u128::from(messages)).div_ceil(took.as_nanos().max(1))).unwrap_or(u32::MAX)
        };
        // Round up to grow and down to shrink, so that small sizes can move in both directions.
        let size = fitting(target).saturating_sub((took > target).into());
        // Rounding up must not put the timeout at risk.
        let safe = fitting(self.timeout * 3 / 4).saturating_sub(1);
        let grown = self.size.max(messages.saturating_mul(MAX_GROWTH));
        self.size = size.min(safe).min(grown).max(1);
        let short_size = fitting(SHORT_CALL);
        self.short_size = short_size.max(INITIAL);
        self.unsplit = self.unsplit.max(short_size);
        // A worker with many slots ends hundreds of calls before it reports the split of a larger one.
        if self.calls_since_raise.is_multiple_of(CALLS_PER_SPLIT_RAISE) && messages >= self.unsplit {
            self.unsplit = self.unsplit.saturating_add(1);
        }
    }

    /// A worker gave back the end of a batch after it had consumed this many messages.
    pub fn on_split(&mut self, consumed: u32) {
        self.unsplit = (consumed / 2).max(1);
    }

    /// The endpoint said that a batch of this many stored bytes is too large.
    pub fn on_size_rejected(&mut self, bytes: usize) {
        self.max_bytes = self.max_bytes.min(bytes / 2).max(1);
        self.calls_since_raise = 0;
    }

    /// A call timed out, or the server dropped it for its size.
    pub fn on_too_large(&mut self, messages: u32) {
        if messages > 1 {
            self.size = INITIAL.min(messages / 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The batch sizes of 40 calls, none of which may time out.
    fn sizes(per_call_ms: u64, per_message_us: u64) -> Vec<u32> {
        let timeout = Duration::from_secs(30);
        let mut sizer = BatchSizer::new(timeout);
        let call = |_| {
            let size = sizer.size(false).min(1000);
            let took = Duration::from_millis(per_call_ms) + Duration::from_micros(per_message_us) * size;
            assert!(took < timeout, "{size} messages take {took:?}");
            sizer.on_success(size, took);
            size
        };
        (0..40).map(call).collect()
    }

    #[test]
    fn a_fast_handler_reaches_full_batches_on_the_fourth_call() {
        assert_eq!(sizes(1, 1)[..4], [10, 80, 640, 1000]);
    }

    #[test]
    fn a_slow_handler_stays_well_inside_the_timeout() {
        assert!(sizes(0, 50_000)[1..].iter().all(|size| *size == 60));
        assert!(sizes(0, 2_000_000)[1..].iter().all(|size| *size <= 3));
    }

    #[test]
    fn brief_calls_are_short_unless_that_would_cost_throughput() {
        for (per_call_us, per_message_us, sizes) in [(0, 100_000, 2..=2), (200, 1000, 3..=5), (50_000, 10, 1000..=1000)] {
            let mut sizer = BatchSizer::new(Duration::from_secs(30));
            let mut size = 1;
            for _ in 0..30 {
                sizer.on_success(size, Duration::from_micros(per_call_us + per_message_us * u64::from(size)));
                size = sizer.brief_size(4, 4, true).min(1000);
            }
            assert!(sizes.contains(&size), "{size} is not in {sizes:?}");
        }
    }

    #[test]
    fn one_lucky_call_does_not_keep_the_brief_calls_small() {
        let mut sizer = BatchSizer::new(Duration::from_secs(30));
        sizer.on_success(1, Duration::from_millis(8));
        for _ in 0..30 {
            sizer.on_success(sizer.brief_size(4, 4, true).min(1000), Duration::from_millis(50));
        }
        assert!(sizer.brief_size(4, 4, true) >= 1000);
    }

    #[test]
    fn a_fixed_cost_per_call_still_gets_full_batches() {
        for per_call_ms in [500, 2000, 5000, 10_000] {
            assert_eq!(sizes(per_call_ms, 10).last(), Some(&1000), "{per_call_ms} ms");
        }
    }
}
