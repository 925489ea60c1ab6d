//! Collects what the owners of a queue's partitions have seen of a subscriber.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::rule::Census;
use crate::api::status::subscription_status::lag;
use crate::api::{Context, RequestContext};
use crate::catalog::Queue;
use crate::peer::ask;
use crate::peer::calls::{ReadSighting, Sighting};
use crate::refusal::Refusal;
use crate::subscription::Subscription;

/// An answer counts a backlog, which may read from the store.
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
        sighting(&queue, &*queue.subscription(&question.subscriber)?).await
    }

    /// Without a stored outage, the other brokers are asked only if messages wait here.
    ///
    /// A broker that does not answer cannot prevent an event, because it may be down for good. If it is delivering, it ends the outage
    /// itself once it reads the record.
    pub(super) async fn take(&self, queue: &Queue, subscription: &Subscription, has_outage: bool) -> Result<Census, Refusal> {
        let own = sighting(queue, subscription).await?;
        let mut sightings = vec![own];
        if has_outage || own.has_waiting {
            let question = ReadSighting { queue: queue.name.to_string(), subscriber: subscription.reporter().name.clone() };
            let answers = join_all(self.other_owners(queue).into_iter().map(|broker| self.ask(broker, question.clone()))).await;
            sightings.extend(answers.into_iter().flatten());
        }
        let partitions: usize = sightings.iter().map(|sighting| sighting.partitions).sum();
        Ok(Census {
            accepted_ago: sightings.iter().filter_map(|sighting| sighting.accepted_ago).chain(accepted_ago(subscription)).min(),
            has_waiting: sightings.iter().any(|sighting| sighting.has_waiting),
            is_complete: partitions >= usize::from(queue.partitions().unsigned_abs()),
        })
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
        answer.ok().flatten()
    }
}

/// What this broker has seen.
pub(super) async fn sighting(queue: &Queue, subscription: &Subscription) -> Result<Sighting, Refusal> {
    // A worker that awaits a survey does not know yet whether messages wait for it.
    let is_served = queue.has_all_workers(subscription) && !subscription.workers().iter().any(|worker| worker.awaits_survey());
    let partitions = (0..queue.partitions()).filter(|partition| is_served && queue.owns(*partition)).count();
    let counted = timeout(ANSWER_TIMEOUT, lag(queue, subscription)).await;
    let has_waiting = counted.map_err(|_| Refusal::busy("the store did not answer in time"))??.messages > 0;
    Ok(Sighting { accepted_ago: accepted_ago(subscription), has_waiting, partitions })
}

fn accepted_ago(subscription: &Subscription) -> Option<Duration> {
    Some(subscription.reporter().trouble.observed()?.accepted_at?.elapsed())
}
