//! Counts the waiting messages that a subscriber skips when a process asks for fewer topics.

use std::collections::HashSet;
use std::time::Duration;

use hqueue_metadata::SubscriptionRecord;
use hqueue_protocol::generated::TFetch;
use tokio::time::timeout;

use crate::api::status::subscription_status::MAX_INSPECTED;
use crate::catalog::Queue;
use crate::peer::ask_all;
use crate::peer::calls::Narrowing;
use crate::peer::{Access, Router};
use crate::reconcile::shown_until;
use crate::refusal::Refusal;
use crate::time::Moment;

/// Well within the time that a consumer allows for `attach`.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// Warns in `status` if a pull asks for fewer topics than its subscriber has, since its commits pass the others too.
pub fn note_pull(queue: &Queue, fetch: &TFetch) {
    let (Some(name), Some(named @ [_, ..])) = (&fetch.subscriber, fetch.topics.as_deref()) else { return };
    let Ok(subscription) = queue.subscription(&String::from_utf8_lossy(name)) else { return };
    if leaves_out(subscription.filter().exact_topics(), named) {
        let text = "a process pulls fewer topics than the subscriber has, so its commits skip the messages of the others";
        subscription.reporter().pull_notice.set(Some((text.to_owned(), shown_until())));
    }
}

/// An empty `filter` means all topics.
fn leaves_out(filter: &[Vec<u8>], kept: &[Vec<u8>]) -> bool {
    let kept: HashSet<_> = kept.iter().collect();
    filter.is_empty() || filter.iter().any(|topic| !kept.contains(topic))
}

impl Narrowing {
    /// Returns `None` if the subscriber keeps all of its topics.
    pub fn of(queue: &Queue, subscriber: &str, stored: &SubscriptionRecord, wanted: &[Vec<u8>]) -> Option<Self> {
        let (before, retained) = (&stored.topics, stored.retained_topics.as_ref().map(|topics| &topics.0));
        if wanted.is_empty() || wanted == before || retained.is_some_and(Vec::is_empty) {
            return None;
        }
        let mut kept: Vec<_> = wanted.iter().chain(retained.into_iter().flatten()).cloned().collect();
        kept.retain(|topic| before.is_empty() || before.contains(topic));
        leaves_out(before, &kept).then(|| Self {
            queue: queue.name.to_string(),
            subscriber: subscriber.to_owned(),
            before: before.clone(),
            kept,
        })
    }

    /// Returns `None` only if it is certain that no waiting message is skipped.
    pub async fn warning(&self, queue: &Queue, router: &Router) -> Option<String> {
        let count = async {
            let (local, (remote, failures)) = tokio::join!(self.count(queue, router), ask_all(router, self.clone()));
            remote.into_iter().chain([local.ok()?]).sum::<Option<u64>>().filter(|_| failures.is_empty())
        };
        let messages = match timeout(COUNT_TIMEOUT, count).await.ok().flatten() {
            Some(0) => return None,
            Some(1) => "1 waiting message".to_owned(),
            Some(count) => format!("{count} waiting messages"),
            None => "any waiting messages".to_owned(),
        };
        let (subscriber, now) = (&self.subscriber, Moment::now());
        Some(format!(
            "a process narrowed the topics of subscriber {subscriber} at {now}, which skips {messages} of its former topics; \
             to receive them, subscribe to those topics again and seek back"
        ))
    }

    /// Counts in this broker's partitions.
    pub async fn count(&self, queue: &Queue, router: &Router) -> Result<Option<u64>, Refusal> {
        let subscription = queue.subscription(&self.subscriber)?;
        let is_offline = |partition| router.route(queue, partition, Access::Write).offline_reason().is_some();
        if !queue.has_all_workers(&subscription) || (0..queue.partitions()).any(is_offline) {
            return Ok(None);
        }
        let (workers, mut skipped) = (subscription.workers(), 0);
        let max_inspected = MAX_INSPECTED / workers.len().max(1) as u64;
        for worker in workers {
            let (partition, from) = (worker.partition(), worker.checkpoint().id.successor());
            let count = |topics: &Vec<Vec<u8>>| {
                queue.store.count_from(
                    partition,
                    from,
                    queue.filter(topics.clone(), Default::default()).store_topics(),
                    max_inspected,
                )
            };
            let kept = if self.kept.is_empty() { None } else { Some(count(&self.kept).await?) };
            let before = count(&self.before).await?;
            if before.messages > 0 && !(before.exact && kept.as_ref().is_none_or(|kept| kept.exact)) {
                return Ok(None);
            }
            skipped += before.messages.saturating_sub(kept.map_or(0, |kept| kept.messages));
        }
        Ok(Some(skipped))
    }
}
