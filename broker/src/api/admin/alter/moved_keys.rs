//! Counts the keys that have unfinished messages and would move to another partition when the queue grows.

use std::collections::HashSet;
use std::time::Duration;

use hqueue_metadata::Ordering;
use hqueue_protocol::key::{KEY_HEADER, is_invented, key_hash, partition_of_key};
use hqueue_protocol::stored::NAME_HEADER;
use tokio::time::Instant;

use crate::api::subscribers::unfinished;
use crate::catalog::Queue;

/// The operator waits for this twice, because `alter` counts before and after it asks for confirmation.
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);
/// The hashes of this many keys of one partition take about 2 MiB.
const MAX_KEYS: usize = 200_000;

/// Covers this broker's partitions, and the subscribers that keep an order. Returns `None` if there is certainly no such key.
pub(super) async fn sentence(queue: &Queue, new_count: i16, place: &str) -> Option<String> {
    let deadline = Instant::now() + COUNT_TIMEOUT;
    let old_count = queue.partitions();
    let mut ordered = queue.subscriptions();
    ordered.retain(|subscription| subscription.options().ordering != Ordering::None);
    let mut is_exact = ordered.iter().all(|subscription| queue.has_all_workers(subscription));
    let mut total = 0;
    for partition in 0..old_count {
        let is_here = |key: &[u8], count: i16| partition_of_key(key, count.unsigned_abs()) == partition;
        let mut keys = HashSet::new();
        for subscription in &ordered {
            let Some(worker) = subscription.worker(partition) else { continue };
            let orders_only_names = subscription.options().concurrency_per_key() > 1;
            is_exact &= unfinished::visit(queue, &worker, deadline, |message| {
                let key = message.header(KEY_HEADER).unwrap_or_default();
                let is_parallel = is_invented(key) || (orders_only_names && message.header(NAME_HEADER).is_none());
                if !key.is_empty() && !is_parallel && is_here(key, old_count) && !is_here(key, new_count) && keys.len() < MAX_KEYS
                {
                    keys.insert(key_hash(key));
                }
            })
            .await;
        }
        is_exact &= keys.len() < MAX_KEYS;
        total += keys.len();
    }
    let count = match (total, is_exact) {
        (0, true) => return None,
        (0, false) => "an unknown number of keys".to_owned(),
        (1, true) => "1 key".to_owned(),
        (_, true) => format!("{total} keys"),
        (_, false) => format!("{total} or more keys"),
    };
    Some(format!("In {}{place}, this can break the order of {count} with unfinished messages.", queue.name))
}
