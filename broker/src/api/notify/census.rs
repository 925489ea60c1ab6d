//! Collects what the owners of a queue's partitions have seen of a subscriber.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::api::status::subscription_status::lag;
use crate::api::{Context, RequestContext};
use crate::catalog::Queue;
use crate::peer::ask;
use crate::peer::calls::{ReadSighting, Sighting};
use crate::refusal::Refusal;
use crate::subscription::Subscription;

/// Counting a backlog may read from the store.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// A broker that has timed out is left out for this long, so that hundreds of subscribers do not each wait for it.
const SILENCE: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Censuses {
    broker: Arc<Context>,
    /// When brokers timed out.
    silent: Mutex<BTreeMap<Arc<str>, Instant>>,
}

impl Censuses {
    pub fn new(broker: Arc<Context>) -> Self {
        Self { broker, silent: Mutex::default() }
    }

    pub async fn sighting_local(&self, _: RequestContext, question: ReadSighting) -> Result<Sighting, Refusal> {
        let queue = self.broker.registry.get_opening(question.queue.as_bytes());
        let queue = queue.ok_or_else(|| Refusal::no_queue(&question.queue))?;
        let subscription = queue.subscription(&question.subscriber)?;
        Ok(Sighting::new(accepted_ago(&subscription)))
    }

    /// The time since any of the owners had a message accepted.
    ///
    /// A broker that does not answer cannot prevent an event, because it may be down for good. If it is delivering, it ends the outage
    /// itself once it reads the record.
    pub(super) async fn take(&self, queue: &Queue, subscription: &Subscription) -> Option<Duration> {
        let question = ReadSighting { queue: queue.name.to_string(), subscriber: subscription.reporter().name.clone() };
        let answers = join_all(self.other_owners(queue).into_iter().map(|broker| self.ask(broker, question.clone()))).await;
        answers.into_iter().filter_map(|sighting| sighting?.accepted_ago).chain(accepted_ago(subscription)).min()
    }

    fn other_owners(&self, queue: &Queue) -> BTreeSet<Arc<str>> {
        let mut silent = self.silent.lock();
        silent.retain(|_, since| since.elapsed() < SILENCE);
        let assigned = (0..queue.partitions()).filter_map(|partition| queue.assigned_broker(partition));
        assigned.filter(|broker| **broker != *self.broker.identity.name && !silent.contains_key(broker)).collect()
    }

    async fn ask(&self, broker: Arc<str>, question: ReadSighting) -> Option<Sighting> {
        let router = &self.broker.router;
        let peer = router.peer(&router.placement().cluster()?.members.brokers().get(&*broker)?.address).ok()?;
        let Ok(answer) = timeout(ANSWER_TIMEOUT, ask(&peer, question)).await else {
            self.silent.lock().insert(broker, Instant::now());
            return None;
        };
        answer.ok()
    }
}

/// Whether messages wait for the subscriber on this broker.
pub(super) async fn has_waiting(queue: &Queue, subscription: &Subscription) -> Result<bool, Refusal> {
    let counted = timeout(ANSWER_TIMEOUT, lag(queue, subscription)).await;
    Ok(counted.map_err(|_| Refusal::busy("the store did not answer in time"))??.messages > 0)
}

fn accepted_ago(subscription: &Subscription) -> Option<Duration> {
    Some(subscription.reporter().trouble.observed()?.accepted_at?.elapsed())
}
