//! Tells a process that asks for more topics whether the subscriber has already passed messages of them.
//!
//! The new filter applies only after the process has registered, so the owners are asked beforehand. `status` does not depend on this.

use std::time::Duration;

use hqueue_metadata::{PassedMessages, SubscriberRecord};
use hqueue_protocol::filter::Filter;
use tokio::time::timeout;

use crate::catalog::Queue;
use crate::peer::calls::FindPassed;
use crate::peer::{Router, ask_all};
use crate::reconcile::{FilterChange, passed_warning};
use crate::refusal::Refusal;
use crate::time::Moment;

/// Together with the count for a narrower filter, this stays within the 5 s that a consumer allows for `attach`.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

impl FindPassed {
    /// Searches this broker's partitions. A search that takes too long finds nothing.
    pub async fn answer(&self, queue: &Queue) -> Result<Option<PassedMessages>, Refusal> {
        let subscription = queue.subscription(&self.subscriber)?;
        let Some(change) = FilterChange::of(&subscription, &queue.filter(self.topics.clone(), Filter::default())) else {
            return Ok(None);
        };
        timeout(SEARCH_TIMEOUT, change.find_passed(queue, self.former.as_ref())).await.unwrap_or(Ok(None))
    }
}

/// The warning for a process that wants these topics. It includes what `status` already reports.
pub async fn warning(
    queue: &Queue,
    router: &Router,
    name: &str,
    stored: &SubscriberRecord,
    topics: &[Vec<u8>],
) -> Option<String> {
    let mut found = Vec::from_iter(stored.passed.clone().filter(|passed| Moment::now().0 < passed.until));
    let wanted = queue.filter(topics.to_vec(), Filter::default());
    let is_wider = !queue.filter(stored.topics.clone(), Filter::default()).includes(&wanted)
        || queue.subscription(name).is_ok_and(|running| !running.filter().includes(&wanted));
    // A process cannot change a filter that has prefixes or headers.
    if is_wider && stored.options.filter.is_empty() {
        let subscriber = name.to_owned();
        let former = stored.former_topics.clone();
        let question = FindPassed { queue: queue.name.to_string(), subscriber, topics: topics.to_vec(), former };
        let (local, remote) = tokio::join!(question.answer(queue), timeout(SEARCH_TIMEOUT, ask_all(router, question.clone())));
        found.extend(local.unwrap_or_default());
        found.extend(remote.into_iter().flat_map(|(answers, _)| answers).flatten());
    }
    found.into_iter().reduce(PassedMessages::merge).map(|passed| passed_warning(queue, name, &passed))
}
