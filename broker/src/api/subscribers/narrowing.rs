//! Counts the unfinished messages that a subscriber skips when its filter becomes narrower.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use hqueue_metadata::SubscriberRecord;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::{TErrorCode, TSkippedMessages};
use tokio::time::{Instant, timeout};

use super::unfinished::{self, CONCURRENT_SNAPSHOTS};
use crate::catalog::Queue;
use crate::partition::TopicFilter;
use crate::peer::calls::{Narrowing, Skipped};
use crate::peer::{Router, ask_all};
use crate::refusal::Refusal;
use crate::subscription::SubscriptionWorker;
use crate::time::Moment;

/// Well within the time that a consumer allows for `attach`. A command has no more, because `apply` may run many in one call.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// Leaves another broker the time to send what it has counted so far.
const READ_TIMEOUT: Duration = Duration::from_millis(1700);

/// Refuses a pull that names fewer topics than its subscriber has. A commit is only a position, so it would pass the others too.
pub fn check_pull(queue: &Queue, subscriber: &str, own: &TopicFilter, named: &[Vec<u8>]) -> Result<(), Refusal> {
    if named.is_empty() || !leaves_out(own.exact_topics(), named) {
        return Ok(());
    }
    let message = format!(
        "the pull names fewer topics than subscriber {subscriber} has, so its commits would skip the messages of the others: pull \
         under another name, or choose the subscriber's topics with `hqueue set_subscriber {} {subscriber} --topic TOPIC`",
        queue.name
    );
    Err(Refusal::new(TErrorCode::WRONG_STATE, message))
}

/// An empty `filter` means all topics.
fn leaves_out(filter: &[Vec<u8>], kept: &[Vec<u8>]) -> bool {
    let kept: HashSet<_> = kept.iter().collect();
    filter.is_empty() || filter.iter().any(|topic| !kept.contains(topic))
}

impl Narrowing {
    /// The change that a process makes by asking for these topics. Returns `None` if the subscriber keeps all of its topics.
    pub fn by_process(queue: &Queue, subscriber: &str, stored: &SubscriberRecord, wanted: &[Vec<u8>]) -> Option<Self> {
        let retained = stored.retained_topics.as_ref().map(|topics| &topics.0);
        if wanted.is_empty() || wanted == stored.topics || retained.is_some_and(Vec::is_empty) {
            return None;
        }
        let kept: Vec<_> = wanted.iter().chain(retained.into_iter().flatten()).cloned().collect();
        leaves_out(&stored.topics, &kept).then(|| Self::new(queue, subscriber, kept, &stored.options.filter))
    }

    /// The change that an operator makes. Returns `None` if every message that is selected now still is.
    pub fn by_operator(queue: &Queue, subscriber: &str, old: &SubscriberRecord, new: &SubscriberRecord) -> Option<Self> {
        let after = queue.filter(new.topics.clone(), new.options.filter.clone());
        let keeps = |topics: &[Vec<u8>]| after.includes(&queue.filter(topics.to_vec(), old.options.filter.clone()));
        let keeps_all = keeps(&old.topics) && old.retained_topics.as_ref().is_none_or(|retained| keeps(&retained.0));
        (!keeps_all).then(|| Self::new(queue, subscriber, new.topics.clone(), &new.options.filter))
    }

    fn new(queue: &Queue, subscriber: &str, topics: Vec<Vec<u8>>, filter: &Filter) -> Self {
        Self {
            queue: queue.name.to_string(),
            subscriber: subscriber.to_owned(),
            topics,
            topic_prefixes: filter.topic_prefixes.clone(),
            headers: filter.headers.clone(),
        }
    }

    /// For the process and for `status`. Returns `None` only if it is certain that no waiting message is skipped.
    pub async fn warning(&self, queue: &Queue, router: &Router) -> Option<String> {
        let skipped = self.count(queue, router).await;
        (!skipped.is_nothing()).then(|| {
            format!(
                "a process narrowed the topics of subscriber {} at {}, which skips {} of its former topics; \
                 to receive them, subscribe to those topics again and {}",
                self.subscriber,
                Moment::now(),
                skipped.amount("at least", "waiting"),
                skipped.remedy(&self.queue, &self.subscriber)
            )
        })
    }

    /// For the operator.
    pub async fn report(&self, queue: &Queue, router: &Router) -> TSkippedMessages {
        let skipped = self.count(queue, router).await;
        let amount = skipped.amount("at least", "unfinished");
        let remedy = skipped.remedy(&self.queue, &self.subscriber);
        skipped.to_wire(format!("the new filter skips {amount}; to get them back, restore the filter and {remedy}"))
    }

    async fn count(&self, queue: &Queue, router: &Router) -> Skipped {
        let remote = timeout(COUNT_TIMEOUT, ask_all(router, self.clone()));
        let (mut total, remote) = tokio::join!(self.count_local(queue, router), remote);
        if !remote.as_ref().is_ok_and(|(_, failures)| failures.is_empty()) {
            total.merge(Skipped::unknown());
        }
        for part in remote.unwrap_or_default().0 {
            total.merge(part);
        }
        total
    }

    /// Counts in this broker's partitions.
    pub async fn count_local(&self, queue: &Queue, router: &Router) -> Skipped {
        let Ok(subscription) = queue.subscription(&self.subscriber) else { return Skipped::unknown() };
        let partitions = queue.partitions_or_all(&subscription.record().partitions);
        let is_served = queue.has_all_workers(&subscription) && router.is_online(queue, &partitions);
        let mut total = if is_served { Skipped::default() } else { Skipped::unknown() };
        let mut conditions = Filter::default();
        conditions.topic_prefixes.clone_from(&self.topic_prefixes);
        conditions.headers.clone_from(&self.headers);
        let filter = queue.filter(self.topics.clone(), conditions);
        let deadline = Instant::now() + READ_TIMEOUT;
        let count = |worker| count_in(queue, worker, &filter, deadline);
        let mut parts = stream::iter(subscription.workers()).map(count).buffer_unordered(CONCURRENT_SNAPSHOTS);
        while let Some(part) = parts.next().await {
            total.merge(part);
        }
        total
    }
}

async fn count_in(queue: &Queue, worker: Arc<SubscriptionWorker>, filter: &TopicFilter, deadline: Instant) -> Skipped {
    let mut first = None;
    let mut messages = 0;
    let is_exact = unfinished::visit(queue, &worker, deadline, |message| {
        if !filter.wants(message) {
            first.get_or_insert(message.id);
            messages += 1;
        }
    })
    .await;
    let start = first.unwrap_or_else(|| worker.checkpoint().id.successor());
    Skipped::in_partition(worker.partition(), start, messages, is_exact)
}
