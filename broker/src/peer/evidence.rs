//! The call with which the owners of a queue compare what they have seen of a subscriber.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use hqueue_coordination::BoxFuture;

use super::calls::ReadEvidence;
use super::json_call::ask;
use super::routing::Router;
use crate::catalog::QueueRegistry;
use crate::subscription::{Evidence, Owners};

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
}
