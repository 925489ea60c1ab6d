//! Warns when a subscriber for workers starts after stored jobs, only because `latest` is the default position.

use std::time::Duration;

use hqueue_metadata::{Checkpoint, PassedMessages, SubscriberRecord, paths};
use hqueue_protocol::id::MessageId;

use crate::api::context::Context;
use crate::catalog::Queue;
use crate::reconcile::{passed_warning, shown_until};
use crate::refusal::Refusal;
use crate::time::Moment;

/// A broker normally applies a changed record within milliseconds.
const SHOW_TIMEOUT: Duration = Duration::from_secs(5);

/// Notes them in the record of a subscriber that was just added, and waits until its status has the warning.
pub async fn note(broker: &Context, queue: &Queue, name: &str, partitions: &[i16]) -> Result<(), Refusal> {
    let mut found = Vec::new();
    for partition in queue.partitions_or_all(partitions) {
        if starts_late(broker, queue, name, partition).await? {
            found.push(PassedMessages::new(partition, MessageId::MIN, shown_until().0));
        }
    }
    let Some(mut passed) = found.into_iter().reduce(PassedMessages::merge) else { return Ok(()) };
    passed.has_earlier_jobs = true;
    tracing::warn!(queue = %queue.name, subscriber = name, "{}", passed_warning(queue, name, &passed));
    let change = |record: &mut SubscriberRecord| {
        record.passed = Some(passed.clone());
        Ok::<_, Refusal>(())
    };
    broker.metadata.update(&paths::subscriber(queue.name.as_str(), name), change).await?;
    let is_shown = || queue.subscription(name).ok().is_none_or(|running| running.reporter().passed_notice.get().is_some());
    broker.registry.wait_until(SHOW_TIMEOUT, is_shown).await;
    Ok(())
}

async fn starts_late(broker: &Context, queue: &Queue, name: &str, partition: i16) -> Result<bool, Refusal> {
    let node = broker.metadata.coordinator().get(&paths::checkpoint(queue.name.as_str(), partition, name)).await?;
    let Some(last_passed) = node.and_then(|node| Checkpoint::from_payload(&node.payload, node.version).ok()?.began) else {
        return Ok(false);
    };
    if queue.owns(partition) {
        return Ok(queue.store.statistics(partition).await?.first.is_some_and(|first| first <= last_passed));
    }
    // Only the owner knows about a truncation, so this errs towards a warning.
    Ok(Moment::now().0.saturating_sub(last_passed.timestamp) < queue.record().0.ttl_seconds.saturating_mul(1000))
}
