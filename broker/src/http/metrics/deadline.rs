//! Limits how long a scrape waits for a remote store.

use std::time::Duration;

use futures_util::FutureExt;
use hqueue_storage::admin::StoreAdmin;
use tokio::task::unconstrained;
use tokio::time::{Instant, timeout_at};

/// Well below Prometheus's default timeout of 10 seconds.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(3);

/// Shared by all reads of one scrape.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline(Option<Instant>);

impl Deadline {
    pub(super) fn new(store: &dyn StoreAdmin) -> Self {
        let timeout = if store.outage().is_some() { Duration::ZERO } else { REMOTE_TIMEOUT };
        Self(store.capabilities().may_hang.then(|| Instant::now() + timeout))
    }

    /// `None` if the read would have to wait past the deadline. One that is answered from memory always succeeds.
    pub(super) async fn run<T>(self, read: impl Future<Output = T>) -> Option<T> {
        match self.0 {
            None => Some(read.await),
            Some(deadline) if Instant::now() >= deadline => unconstrained(read).now_or_never(),
            Some(deadline) => timeout_at(deadline, read).await.ok(),
        }
    }
}
