//! `--rate-messages` and `--rate-bytes`, as two token buckets.
//!
//! The size of a batch is not known until it has been built. So a sender waits for tokens, takes those that its batch could use, limits
//! the batch to them, and returns what is left. In a cluster, it takes them from a [wallet](super::wallet) instead of the buckets.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::Capacity;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::wallet::{Amounts, Lender, Loan, Supply, Wallet};

/// A sender waits for the tokens of this many seconds, so that a high rate does not turn batches into single messages.
const MIN_SECONDS: f64 = 0.05;
/// Rounding must not make a sender wait again for the last fraction of a token.
const TOLERANCE: f64 = 1e-6;

#[derive(Debug)]
pub struct Rates {
    stock: Mutex<Stock>,
    /// Set in a cluster.
    lender: Option<Arc<dyn Lender>>,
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

#[derive(Debug)]
struct Stock {
    /// Messages and bytes.
    buckets: [Bucket; 2],
    /// Set in a cluster.
    wallet: Option<Wallet>,
}

/// Holds the tokens of one second, and at least one. A rate of 0 means no limit.
#[derive(Debug)]
struct Bucket {
    per_second: f64,
    /// Negative after a message that was larger than its tokens, or after a loan that is not due yet.
    tokens: f64,
    at: Instant,
}

impl Rates {
    pub fn new(messages_per_second: f64, bytes_per_second: f64, lender: Option<Arc<dyn Lender>>, now: Instant) -> Self {
        let full = |per_second: f64| Bucket { per_second, tokens: per_second.max(1.0), at: now };
        let buckets = [full(messages_per_second), full(bytes_per_second)];
        let stock = Mutex::new(Stock { buckets, wallet: lender.as_ref().map(|_| Wallet::new(now)) });
        Self { stock, lender, line: tokio::sync::Mutex::default(), refunded: Notify::new() }
    }

    /// How long the first sender in the line has to wait.
    pub fn wait(&self) -> Duration {
        self.stock.lock().wait(Instant::now())
    }

    pub fn try_take(&self, wanted: Capacity) -> Option<Tokens<'_>> {
        let _first = self.line.try_lock().ok()?;
        self.wait().is_zero().then(|| self.take_available(wanted))
    }

    /// Cancel safe.
    pub async fn take(&self, wanted: Capacity) -> Tokens<'_> {
        let _first = self.line.lock().await;
        loop {
            self.borrow_if_empty().await;
            let refunded = self.refunded.notified();
            let wait = self.wait();
            if wait.is_zero() {
                return self.take_available(wanted);
            }
            if self.stock.lock().wanted_loan(Instant::now()).is_none() {
                let _ = timeout(wait, refunded).await;
            }
        }
    }

    /// A loan that arrives after this is cancelled is lost, which only lowers the rate.
    async fn borrow_if_empty(&self) {
        let missing = self.stock.lock().wanted_loan(Instant::now());
        let Some((lender, missing)) = self.lender.as_ref().zip(missing) else { return };
        let loan = match lender.request(missing).await {
            Supply::Lent(loan) => loan,
            Supply::Own { divisor } => self.lend(missing, divisor),
        };
        if let Some(wallet) = &mut self.stock.lock().wallet {
            wallet.accept(loan, Instant::now());
        }
    }

    /// Takes at least the missing tokens out of the buckets, of which each counts `divisor` times.
    pub fn lend(&self, [messages, bytes]: Amounts, divisor: u32) -> Loan {
        let now = Instant::now();
        let [of_messages, of_bytes] = &mut self.stock.lock().buckets;
        let (messages, message_wait) = of_messages.lend(messages, divisor.into(), now);
        let (bytes, byte_wait) = of_bytes.lend(bytes, divisor.into(), now);
        Loan { amounts: [messages, bytes], wait: message_wait.max(byte_wait) }
    }

    /// Returns the tokens of messages that a consumer has given back without starting them.
    pub fn refund(&self, messages: u32) {
        drop(Tokens { rates: self, messages: messages.into(), bytes: 0.0 });
    }

    fn take_available(&self, wanted: Capacity) -> Tokens<'_> {
        let take = |tokens: Option<&mut f64>, wanted: f64| {
            let Some(tokens) = tokens else { return wanted };
            let taken = wanted.min(tokens.floor()).max(1.0);
            *tokens -= taken;
            taken
        };
        let mut stock = self.stock.lock();
        let [messages, bytes] = stock.balances();
        Tokens { rates: self, messages: take(messages, wanted.messages.into()), bytes: take(bytes, tokens_for(wanted.bytes)) }
    }
}

impl Stock {
    /// The tokens from which senders draw. `None` where there is no limit.
    fn balances(&mut self) -> [Option<&mut f64>; 2] {
        let [limits_messages, limits_bytes] = self.buckets.each_ref().map(Bucket::is_limited);
        let [messages, bytes] = match &mut self.wallet {
            Some(wallet) => wallet.tokens.each_mut(),
            None => self.buckets.each_mut().map(|bucket| &mut bucket.tokens),
        };
        [limits_messages.then_some(messages), limits_bytes.then_some(bytes)]
    }

    fn wait(&mut self, now: Instant) -> Duration {
        let Some(wallet) = &mut self.wallet else {
            return self.buckets.iter_mut().map(|bucket| bucket.wait(now)).max().unwrap_or_default();
        };
        let next_loan = wallet.advance(now);
        let Some(missing) = self.missing() else { return Duration::ZERO };
        // Until the lender has answered, the wait can only be estimated.
        let estimate = self.buckets.iter().zip(missing).map(|(bucket, missing)| bucket.time_for(missing)).max();
        next_loan.or(estimate).unwrap_or_default()
    }

    /// What a wallet lacks for a batch, unless it is waiting for a loan already.
    fn wanted_loan(&mut self, now: Instant) -> Option<Amounts> {
        let next_loan = self.wallet.as_mut()?.advance(now);
        self.missing().filter(|_| next_loan.is_none())
    }

    fn missing(&mut self) -> Option<Amounts> {
        let missing = self.balances().map(|tokens| tokens.map_or(0.0, |tokens| (1.0 - *tokens).max(0.0)));
        missing.iter().any(|amount| *amount > 0.0).then_some(missing)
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
        for (tokens, unspent) in self.rates.stock.lock().balances().into_iter().zip([self.messages, self.bytes]) {
            if let Some(tokens) = tokens {
                *tokens += unspent;
            }
        }
        self.rates.refunded.notify_waiters();
    }
}

impl Bucket {
    fn is_limited(&self) -> bool {
        self.per_second > 0.0
    }

    /// Adds the tokens up to now, and says how long it takes until there are enough for a batch.
    fn wait(&mut self, now: Instant) -> Duration {
        self.refill(now);
        self.time_for((self.per_second * MIN_SECONDS).max(1.0) - self.tokens)
    }

    /// Returns the tokens, and how long it takes until they have accrued.
    fn lend(&mut self, missing: f64, divisor: f64, now: Instant) -> (f64, Duration) {
        if !self.is_limited() || missing <= 0.0 {
            return (0.0, Duration::ZERO);
        }
        self.refill(now);
        // Tokens accrue during a round trip, so a distant broker gets larger loans. Half of them stay for the other brokers.
        let for_batch = (self.per_second * MIN_SECONDS).max(self.tokens / 2.0) / divisor;
        let amount = (missing - 1.0).max(0.0) + for_batch.floor().max(1.0);
        self.tokens -= amount * divisor;
        (amount, self.time_for(-self.tokens))
    }

    fn refill(&mut self, now: Instant) {
        let passed = now.saturating_duration_since(self.at).as_secs_f64();
        self.at = self.at.max(now);
        self.tokens = (self.tokens + passed * self.per_second).min(self.per_second.max(1.0));
    }

    fn time_for(&self, tokens: f64) -> Duration {
        if self.is_limited() && tokens > TOLERANCE { Duration::from_secs_f64(tokens / self.per_second) } else { Duration::ZERO }
    }
}

fn tokens_for(bytes: usize) -> f64 {
    u32::try_from(bytes).unwrap_or(u32::MAX).into()
}

#[cfg(test)]
mod tests {
    use hqueue_coordination::BoxFuture;

    use super::*;

    const BATCH: Capacity = Capacity { messages: 1000, bytes: 1 << 20, ..Capacity::SMALLEST };

    /// How many messages of 1,000 bytes are sent in 100 s, if a batch has at most `ready`.
    async fn sent(messages_per_second: f64, bytes_per_second: f64, ready: u32) -> u32 {
        send(&Rates::new(messages_per_second, bytes_per_second, None, Instant::now()), ready).await
    }

    async fn send(rates: &Rates, ready: u32) -> u32 {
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

    /// Another broker. Without buckets, it does not answer.
    #[derive(Debug)]
    struct Peer {
        buckets: Option<Arc<Rates>>,
        round_trip: Duration,
    }

    impl Lender for Peer {
        fn request(&self, missing: Amounts) -> BoxFuture<'_, Supply> {
            Box::pin(async move {
                tokio::time::sleep(self.round_trip).await;
                self.buckets.as_ref().map_or(Supply::Own { divisor: 2 }, |buckets| Supply::Lent(buckets.lend(missing, 1)))
            })
        }
    }

    /// Two brokers, of which the second is far from the lender.
    fn cluster(messages_per_second: f64, bytes_per_second: f64, has_lender: bool) -> [Rates; 2] {
        let rates = |lender| Rates::new(messages_per_second, bytes_per_second, lender, Instant::now());
        let buckets = has_lender.then(|| Arc::new(rates(None)));
        [0, 80].map(|ms| rates(Some(Arc::new(Peer { buckets: buckets.clone(), round_trip: Duration::from_millis(ms) }))))
    }

    #[tokio::test(start_paused = true)]
    async fn brokers_share_the_rate_even_without_their_lender() {
        // The last figure is the number of messages in 100 s and the first burst.
        for (messages, bytes, most) in [(0.5, 0.0, 51), (100.0, 0.0, 10_101), (0.0, 5000.0, 507), (0.5, 400.0, 42)] {
            for has_lender in [true, false] {
                let [near, far] = cluster(messages, bytes, has_lender);
                let (near, far) = tokio::join!(send(&near, 1), send(&far, 1));
                let case = format!("{near} and {far} of {most}, lender: {has_lender}");
                assert!((most * 85 / 100..=most).contains(&(near + far)), "{case}");
                assert!(near.min(far) >= most / 5, "{case}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_only_busy_broker_gets_the_whole_rate_however_far_it_is() {
        let [_, far] = cluster(100.0, 0.0, true);
        assert!((10_000..=10_101).contains(&send(&far, 1000).await));
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_broker_saves_up_no_tokens() {
        let [near, _] = cluster(0.1, 0.0, true);
        drop(near.take(BATCH).await);
        assert!(near.try_take(BATCH).is_some());
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(near.try_take(BATCH).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn unused_tokens_go_to_the_next_sender_at_once() {
        let began = Instant::now();
        let rates = Rates::new(0.1, 0.0, None, began);
        let unused = rates.try_take(BATCH).unwrap();
        assert!(rates.try_take(BATCH).is_none());
        tokio::join!(rates.take(BATCH), async { drop(unused) });
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}
