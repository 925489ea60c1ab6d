//! Visits the subscribers on a watchlist, until each needs no more attention.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};

use crate::api::Context;
use crate::catalog::Queue;
use crate::subscription::{SubscriberKey, Subscription, Watchlist};

/// Half of the shortest `--notify-after`. A visit that has nothing to do reads only memory.
const PAUSE: Duration = Duration::from_millis(500);
/// Enough for the stores to commit writes in groups, and few enough to leave them room for checkpoints.
pub(super) const CONCURRENT_VISITS: usize = 16;

pub(super) trait Visitor: Sync {
    /// What it remembers of a subscriber from one visit to the next.
    type Memo: Default + Send;

    /// Returns `None` if the subscriber needs no further visit until it is added to the list again.
    fn visit(&self, key: &SubscriberKey, memo: Self::Memo) -> impl Future<Output = Option<Self::Memo>> + Send;
}

pub(super) async fn run<V: Visitor>(list: &Watchlist, visitor: &V) {
    let mut memos = BTreeMap::<SubscriberKey, V::Memo>::new();
    loop {
        if memos.is_empty() {
            list.filled().await;
        }
        for key in list.take() {
            memos.entry(key).or_default();
        }
        let visit = |(key, memo): (SubscriberKey, V::Memo)| async move {
            tokio::task::coop::consume_budget().await;
            visitor.visit(&key, memo).await.map(|memo| (key, memo))
        };
        let visits = stream::iter(memos).map(visit).buffer_unordered(CONCURRENT_VISITS);
        memos = visits.filter_map(std::future::ready).collect().await;
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns `None` if the subscriber does not run on this broker any more.
pub(super) fn find(broker: &Context, key: &SubscriberKey) -> Option<(Arc<Queue>, Arc<Subscription>)> {
    let queue = broker.registry.get_opening(key.queue.as_bytes())?;
    let subscription = queue.subscription(&key.subscriber).ok()?;
    Some((queue, subscription))
}
