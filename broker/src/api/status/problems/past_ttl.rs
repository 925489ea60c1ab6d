//! Names the subscribers that hold messages past the TTL, and so keep the disk from being freed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::duration;
use hqueue_protocol::generated::TProblem;
use hqueue_protocol::id::MessageId;

use crate::catalog::Queue;
use crate::partition::{MessageScanner, TopicFilter};
use crate::problem::Kind;

/// Each one costs a read, and a status is asked for often. The others are named once these have caught up.
const MAX_NAMED: usize = 16;

pub async fn problems(queue: &Queue) -> Vec<TProblem> {
    let (name, record) = (queue.name.as_str(), queue.record().0);
    let ttl = Duration::from_secs(record.ttl_seconds.unsigned_abs());
    let expiry = MessageId::new(queue.store.now().cutoff_ms(record.ttl_seconds.saturating_mul(1000)).max(0), 0);
    let ttl = duration::format(ttl);
    let mut holders = BTreeSet::new();
    for partition in (0..queue.partitions()).filter(|partition| queue.owns(*partition)) {
        if queue.unread.awaits_subscriber(partition) {
            if has_message(queue, partition, MessageId::MIN, expiry).await {
                let summary =
                    format!("queue {name} keeps messages past its TTL of {ttl}, for a subscriber that does not exist yet");
                let detail = Some(format!("; add it, or let them expire with `hqueue alter {name} --ttl {ttl}`"));
                let can_expire = !record.retention.keep_unread && (queue.subscription_count() > 0 || !record.is_for_jobs());
                return vec![TProblem { detail: detail.filter(|_| can_expire), ..Kind::PastTtl.of_queue(name, summary) }];
            }
            continue;
        }
        for (from, holder) in queue.unread.holders_before(partition, expiry) {
            if holders.len() == MAX_NAMED || (!holders.contains(&holder) && !has_message(queue, partition, from, expiry).await) {
                break;
            }
            holders.insert(holder);
        }
    }
    let problem = |holder: Arc<str>| TProblem {
        subscriber: Some(holder.to_string()),
        detail: Some("; they stay until it finishes them, or you skip them or delete it".to_owned()),
        ..Kind::PastTtl.of_queue(name, format!("it holds unfinished messages past the TTL of {ttl}"))
    };
    holders.into_iter().map(problem).collect()
}

async fn has_message(queue: &Queue, partition: i16, from: MessageId, before: MessageId) -> bool {
    if !queue.store.committed(partition).is_ok_and(|committed| committed.last >= Some(from)) {
        return false;
    }
    let mut scanner = MessageScanner::new(Arc::clone(&queue.store), partition, TopicFilter::default(), from, before);
    scanner.next_message().await.is_ok_and(|found| found.is_some())
}
