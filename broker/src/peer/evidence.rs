//! The calls with which the owners of a queue compare what they have seen of a subscriber, and share its rate limit.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use tokio::time::timeout;

use super::calls::{BorrowTokens, ReadEvidence};
use super::json_call::ask;
use super::routing::Router;
use crate::catalog::QueueRegistry;
use crate::subscription::{Amounts, Evidence, Owners, Supply};

/// The tokens of one second accrue meanwhile, so a broker whose lender hangs still gets much of its share.
const LOAN_TIMEOUT: Duration = Duration::from_secs(1);

/// The references are weak because the registry owns the subscriptions that use them.
#[derive(Debug)]
pub struct OtherOwners {
    registry: Weak<QueueRegistry>,
    router: Weak<Router>,
}

impl OtherOwners {
    /// Returns `None` for a standalone broker.
    pub fn in_cluster(registry: &Arc<QueueRegistry>, router: &Arc<Router>) -> Option<Arc<dyn Owners>> {
        router.placement().cluster()?;
        Some(Arc::new(Self { registry: Arc::downgrade(registry), router: Arc::downgrade(router) }))
    }

    /// The lender is the first by name of the members that are assigned a partition. Returns `None` if that is this broker, and otherwise
    /// also the number of those members.
    fn lender(&self, queue: &str) -> Option<(String, u32)> {
        let (queue, router) = (self.registry.upgrade()?.get_opening(queue.as_bytes())?, self.router.upgrade()?);
        let members = &router.placement().cluster()?.members;
        let brokers = members.brokers();
        let mut owners: BTreeSet<_> = (0..queue.partitions()).filter_map(|p| queue.assigned_broker(p)).collect();
        owners.retain(|owner| brokers.contains_key(&**owner));
        let first = owners.first().filter(|first| ***first != *members.name())?;
        Some((brokers.get(&**first)?.address.clone(), owners.len().try_into().ok()?))
    }
}

impl Owners for OtherOwners {
    fn of(&self, queue: &str) -> BTreeSet<Arc<str>> {
        let others = || {
            let (queue, router) = (self.registry.upgrade()?.get_opening(queue.as_bytes())?, self.router.upgrade()?);
            let own = router.placement().cluster()?.members.name();
            Some((0..queue.partitions()).filter_map(|p| queue.assigned_broker(p)).filter(|broker| **broker != *own).collect())
        };
        others().unwrap_or_default()
    }

    fn partitions_elsewhere(&self, queue: &str, subscriber: &str) -> u32 {
        let count = || {
            let queue = self.registry.upgrade()?.get_opening(queue.as_bytes())?;
            let subscription = queue.subscription(subscriber).ok()?;
            let read: u32 = (0..queue.partitions()).map(|partition| u32::from(subscription.reads_any(&[partition]))).sum();
            Some(read.saturating_sub(subscription.settled_partitions()))
        };
        count().unwrap_or(0)
    }

    fn ask<'a>(&'a self, broker: &'a str, queue: &'a str, subscriber: &'a str) -> BoxFuture<'a, Option<Evidence>> {
        Box::pin(async move {
            let router = self.router.upgrade()?;
            let peer = router.peer(&router.placement().cluster()?.members.brokers().get(broker)?.address).ok()?;
            ask(&peer, ReadEvidence { queue: queue.to_owned(), subscriber: subscriber.to_owned() }).await.ok()?
        })
    }

    fn request_tokens<'a>(&'a self, queue: &'a str, subscriber: &'a str, missing: Amounts) -> BoxFuture<'a, Supply> {
        Box::pin(async move {
            let Some((address, owners)) = self.lender(queue) else { return Supply::Own { divisor: 1 } };
            let question = BorrowTokens { queue: queue.to_owned(), subscriber: subscriber.to_owned(), missing };
            let answer = async { ask(&self.router.upgrade()?.peer(&address).ok()?, question).await.ok()? };
            timeout(LOAN_TIMEOUT, answer).await.ok().flatten().map_or(Supply::Own { divisor: owners }, Supply::Lent)
        })
    }
}
