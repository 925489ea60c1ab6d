//! Finds out whether a queue that is being opened has a subscriber that holds messages.
//!
//! The store holds every message until all subscribers are running. In a queue without holders, that would show expired messages to the
//! first readers after each start.

use futures_util::stream::{self, StreamExt};
use hqueue_metadata::{MetadataStore, QueueRecord, Record, SubscriberRecord, paths};

use crate::refusal::Refusal;
use crate::subscription::{KeepRules, always_holds};

/// As many as the reconciler has in flight for a queue's subscribers.
const CONCURRENT_READS: usize = 32;

pub(super) async fn may_have_holders(metadata: &MetadataStore, queue: &str, record: &QueueRecord) -> Result<bool, Refusal> {
    let rules = KeepRules::of(record);
    if rules.holds_anyway(true) {
        return Ok(true);
    }
    let names = metadata.coordinator().children(&paths::subscribers(queue)).await?.unwrap_or_default();
    if rules.holds_anyway(!names.is_empty()) {
        return Ok(true);
    }
    let holds = |name: String| async move {
        let Some(node) = metadata.coordinator().get(&paths::subscriber(queue, &name)).await? else { return Ok(false) };
        let stored = SubscriberRecord::from_payload(&node.payload).ok();
        Ok::<_, Refusal>(stored.is_none_or(|stored| always_holds(&name, &stored.options)))
    };
    let mut answers = stream::iter(names).map(holds).buffer_unordered(CONCURRENT_READS);
    while let Some(holds) = answers.next().await {
        if holds? {
            return Ok(true);
        }
    }
    Ok(false)
}
