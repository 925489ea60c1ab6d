//! Keeps a store that does not answer from holding up a report.

use std::sync::OnceLock;
use std::time::Duration;

use futures_util::stream::{FuturesOrdered, StreamExt};
use hqueue_protocol::generated::TProblem;
use hqueue_storage::admin::{Capabilities, StoreAdmin};

use crate::problem::Kind;
use crate::refusal::Refusal;

const REMOTE_TIMEOUT: Duration = Duration::from_secs(5);
/// The reads of a remote store overlap, so that a report does not take a round trip for each partition.
const CONCURRENT_READS: usize = 64;

/// Reads figures for one report. A failure leaves them out, and after one a remote store is not asked again.
pub struct StoreProbe {
    store: Capabilities,
    failure: OnceLock<String>,
}

impl StoreProbe {
    pub fn new(store: &dyn StoreAdmin) -> Self {
        Self { store: store.capabilities(), failure: OnceLock::new() }
    }

    pub async fn read<T>(&self, read: impl Future<Output = Result<T, Refusal>>) -> Option<T> {
        let name = self.store.name;
        let timed_out = |_| Err(Refusal::offline(format!("{name} did not answer within {REMOTE_TIMEOUT:?}")));
        let result = match (self.store.may_hang, self.failure.get()) {
            (false, _) => read.await,
            (true, None) => tokio::time::timeout(REMOTE_TIMEOUT, read).await.unwrap_or_else(timed_out),
            (true, Some(_)) => return None,
        };
        result.map_err(|refusal| self.failure.set(refusal.message)).ok()
    }

    /// Runs `read` for each item, and returns the results in order.
    pub async fn each<I, F: Future>(&self, items: Vec<I>, read: impl Fn(I) -> F) -> Vec<F::Output> {
        let limit = if self.store.may_hang { CONCURRENT_READS } else { 1 };
        let mut items = items.into_iter();
        let mut running = FuturesOrdered::new();
        let mut results = Vec::new();
        loop {
            running.extend(items.by_ref().take(limit - running.len()).map(&read));
            let Some(result) = running.next().await else { return results };
            results.push(result);
        }
    }

    pub fn has_failed(&self) -> bool {
        self.failure.get().is_some()
    }

    pub fn problem(self, broker: &str) -> Option<TProblem> {
        let failure = self.failure.get()?;
        Some(Kind::Incomplete.problem(format!("message counts and lag from {broker} are incomplete: {failure}")))
    }
}
