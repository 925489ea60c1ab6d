//! Limits how long a scrape waits for the store.

use std::time::Duration;

use futures_util::FutureExt;
use hqueue_storage::admin::StoreAdmin;
use tokio::task::unconstrained;
use tokio::time::{Instant, timeout_at};

/// Well below Prometheus's default timeout of 10 seconds.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(3);
/// A local store is only busy, so it gets most of that time. A scrape that times out would lose every series.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(7);

/// Shared by all reads of one scrape.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline(Instant);

impl Deadline {
    pub(super) fn new(store: &dyn StoreAdmin) -> Self {
        let timeout = match store.outage() {
            Some(_) => Duration::ZERO,
            None if store.capabilities().may_hang => REMOTE_TIMEOUT,
            None => LOCAL_TIMEOUT,
        };
        Self(Instant::now() + timeout)
    }

    pub(super) fn has_passed(self) -> bool {
        Instant::now() >= self.0
    }

    /// `None` if the read would have to wait past the deadline. One that is answered from memory always succeeds.
    pub(super) async fn run<T>(self, read: impl Future<Output = T>) -> Option<T> {
        if self.has_passed() { unconstrained(read).now_or_never() } else { timeout_at(self.0, read).await.ok() }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_reads_share_one_deadline() {
        let started = Instant::now();
        let deadline = Deadline(started + LOCAL_TIMEOUT);
        for _ in 0..100 {
            assert_eq!(deadline.run(pending::<u8>()).await, None);
        }
        assert_eq!((deadline.run(ready(1)).await, started.elapsed().as_secs()), (Some(1), LOCAL_TIMEOUT.as_secs()));
    }
}
