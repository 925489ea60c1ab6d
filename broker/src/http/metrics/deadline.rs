//! Limits how long a scrape waits for the store.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures_util::FutureExt;
use hqueue_storage::admin::StoreAdmin;
use tokio::task::unconstrained;
use tokio::time::{Instant, timeout_at};

use super::rotation;

/// Well below Prometheus's default timeout of 10 seconds.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(3);
/// A local store is only busy, so it gets most of that time. A scrape that times out would lose every series.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(7);

/// Shared by all reads of one scrape.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline {
    halfway: Instant,
    end: Instant,
}

impl Deadline {
    pub(super) fn new(store: &dyn StoreAdmin) -> Self {
        let timeout = match store.outage() {
            Some(_) => Duration::ZERO,
            None if store.capabilities().may_hang => REMOTE_TIMEOUT,
            None => LOCAL_TIMEOUT,
        };
        Self::after(timeout)
    }

    fn after(timeout: Duration) -> Self {
        let now = Instant::now();
        Self { halfway: now + timeout / 2, end: now + timeout }
    }

    pub(super) fn has_passed(self) -> bool {
        Instant::now() >= self.end
    }

    /// `None` if the read would have to wait past the deadline. One that is answered from memory always succeeds.
    pub(super) async fn run<T>(self, read: impl Future<Output = T>) -> Option<T> {
        if self.has_passed() { unconstrained(read).now_or_never() } else { timeout_at(self.end, read).await.ok() }
    }

    /// Like [`run`](Self::run), and records the turn in `last_read`. A read that began late and was cut off has not had its turn.
    pub(super) async fn run_in_turn<T>(self, last_read: &AtomicU64, read: impl Future<Output = T>) -> Option<T> {
        let began = Instant::now();
        let result = self.run(read).await;
        if began < self.halfway || (began < self.end && result.is_some()) {
            rotation::record_turn(last_read);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_read_that_was_cut_off_goes_first_unless_it_hangs() {
        for (millis, expected) in [([1200; 3], [[0, 1], [2, 0], [1, 2]].concat()), ([9000, 1, 1], vec![1, 2, 1, 2])] {
            let (reads, mut answered) = ([0, 1, 2].map(|n| (n, AtomicU64::default())), Vec::new());
            for _ in 0..3 {
                let (deadline, mut queue) = (Deadline::after(REMOTE_TIMEOUT), [((), Vec::from_iter(&reads))]);
                rotation::sort(&mut queue, |(_, last_read)| last_read);
                for (n, last_read) in &queue[0].1 {
                    let read = tokio::time::sleep(Duration::from_millis(millis[*n]));
                    answered.extend(deadline.run_in_turn(last_read, read).await.map(|()| *n));
                }
            }
            assert_eq!(answered, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_reads_share_one_deadline() {
        let started = Instant::now();
        let deadline = Deadline::after(LOCAL_TIMEOUT);
        for _ in 0..100 {
            assert_eq!(deadline.run(pending::<u8>()).await, None);
        }
        assert_eq!((deadline.run(ready(1)).await, started.elapsed().as_secs()), (Some(1), LOCAL_TIMEOUT.as_secs()));
    }
}
