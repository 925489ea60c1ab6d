//! `--rate-messages` and `--rate-bytes`, as two token buckets.
//!
//! The size of a batch is not known until it has been built. So a sender waits for tokens, takes those that its batch could use, limits
//! the batch to them, and returns what is left.

use std::time::Duration;

use hqueue_delivery::Capacity;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// A sender waits for the tokens of this many seconds, so that a high rate does not turn batches into single messages.
const MIN_SECONDS: f64 = 0.05;
/// Rounding must not make a sender wait again for the last fraction of a token.
const TOLERANCE: f64 = 1e-6;

#[derive(Debug)]
pub struct Rates {
    /// Messages and bytes.
    buckets: Mutex<[Bucket; 2]>,
    /// Senders get their tokens in the order in which they have asked.
    line: tokio::sync::Mutex<()>,
    refunded: Notify,
}

/// Tokens for one batch. Those that are not spent go back when this is dropped.
#[derive(Debug)]
pub struct Tokens<'a> {
    rates: &'a Rates,
    messages: f64,
    bytes: f64,
}

/// Holds the tokens of one second, and at least one. A rate of 0 means no limit.
#[derive(Debug)]
struct Bucket {
    per_second: f64,
    /// Negative after a message that was larger than its tokens.
    tokens: f64,
    at: Instant,
}

impl Rates {
    pub fn new(messages_per_second: f64, bytes_per_second: f64, now: Instant) -> Self {
        let full = |per_second: f64| Bucket { per_second, tokens: per_second.max(1.0), at: now };
        let buckets = Mutex::new([full(messages_per_second), full(bytes_per_second)]);
        Self { buckets, line: tokio::sync::Mutex::default(), refunded: Notify::new() }
    }

    /// How long the first sender in the line has to wait.
    pub fn wait(&self) -> Duration {
        let now = Instant::now();
        self.buckets.lock().iter_mut().map(|bucket| bucket.wait(now)).max().unwrap_or_default()
    }

    pub fn try_take(&self, wanted: Capacity) -> Option<Tokens<'_>> {
        let _first = self.line.try_lock().ok()?;
        self.wait().is_zero().then(|| self.take_available(wanted))
    }

    /// Cancel safe.
    pub async fn take(&self, wanted: Capacity) -> Tokens<'_> {
        let _first = self.line.lock().await;
        loop {
            let refunded = self.refunded.notified();
            let wait = self.wait();
            if wait.is_zero() {
                return self.take_available(wanted);
            }
            let _ = timeout(wait, refunded).await;
        }
    }

    /// Returns the tokens of messages that a consumer has given back without starting them.
    pub fn refund(&self, messages: u32) {
        drop(Tokens { rates: self, messages: messages.into(), bytes: 0.0 });
    }

    fn take_available(&self, wanted: Capacity) -> Tokens<'_> {
        let [messages, bytes] = &mut *self.buckets.lock();
        Tokens { rates: self, messages: messages.take(wanted.messages.into()), bytes: bytes.take(tokens_for(wanted.bytes)) }
    }
}

impl Tokens<'_> {
    pub fn restrict(&self, wanted: Capacity) -> Capacity {
        Capacity { messages: wanted.messages.min(self.messages as u32), bytes: wanted.bytes.min(self.bytes as usize), ..wanted }
    }

    pub fn spend(mut self, messages: u32, bytes: usize) {
        self.messages -= f64::from(messages);
        self.bytes -= tokens_for(bytes);
    }
}

impl Drop for Tokens<'_> {
    fn drop(&mut self) {
        let [messages, bytes] = &mut *self.rates.buckets.lock();
        messages.tokens += self.messages;
        bytes.tokens += self.bytes;
        self.rates.refunded.notify_waiters();
    }
}

impl Bucket {
    /// Adds the tokens up to now, and says how long it takes until there are enough for a batch.
    fn wait(&mut self, now: Instant) -> Duration {
        if self.per_second <= 0.0 {
            return Duration::ZERO;
        }
        let passed = now.saturating_duration_since(self.at).as_secs_f64();
        self.at = self.at.max(now);
        self.tokens = (self.tokens + passed * self.per_second).min(self.per_second.max(1.0));
        let missing = (self.per_second * MIN_SECONDS).max(1.0) - self.tokens;
        if missing <= TOLERANCE { Duration::ZERO } else { Duration::from_secs_f64(missing / self.per_second) }
    }

    fn take(&mut self, wanted: f64) -> f64 {
        if self.per_second <= 0.0 {
            return wanted;
        }
        let taken = wanted.min(self.tokens.floor()).max(1.0);
        self.tokens -= taken;
        taken
    }
}

fn tokens_for(bytes: usize) -> f64 {
    u32::try_from(bytes).unwrap_or(u32::MAX).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: Capacity = Capacity { messages: 1000, bytes: 1 << 20, ..Capacity::SMALLEST };

    /// How many messages of 1,000 bytes are sent in 100 s, if a batch has at most `ready`.
    async fn sent(messages_per_second: f64, bytes_per_second: f64, ready: u32) -> u32 {
        let rates = Rates::new(messages_per_second, bytes_per_second, Instant::now());
        let end = Instant::now() + Duration::from_millis(100_010);
        let mut sent = 0;
        while let Ok(tokens) = tokio::time::timeout_at(end, rates.take(BATCH)).await {
            let messages = tokens.restrict(BATCH).messages.min(ready);
            tokens.spend(messages, 1000 * messages as usize);
            sent += messages;
        }
        sent
    }

    #[tokio::test(start_paused = true)]
    async fn the_rate_is_reached_and_not_exceeded_with_batches_of_any_size() {
        for ready in [1, 3, 1000] {
            assert_eq!(sent(5.0, 0.0, ready).await, 505);
            assert_eq!(sent(0.5, 0.0, ready).await, 51);
            assert!((10_090..=10_101).contains(&sent(100.0, 0.0, ready).await));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_that_is_larger_than_the_bucket_delays_the_next() {
        assert_eq!(sent(0.0, 100.0, 1).await, 11);
    }

    #[tokio::test(start_paused = true)]
    async fn unused_tokens_go_to_the_next_sender_at_once() {
        let began = Instant::now();
        let rates = Rates::new(0.1, 0.0, began);
        let unused = rates.try_take(BATCH).unwrap();
        assert!(rates.try_take(BATCH).is_none());
        tokio::join!(rates.take(BATCH), async { drop(unused) });
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}
