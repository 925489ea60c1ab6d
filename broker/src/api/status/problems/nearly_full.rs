//! Gives notice before a queue reaches its size limit and rejects puts.
//!
//! With `--keep-unread`, it estimates the bytes since the oldest unfinished message, once that is 30 seconds old.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use hqueue_metadata::FullPolicy;
use hqueue_protocol::generated::TProblem;
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::StoreError;

use crate::catalog::Queue;
use crate::problem::Kind;
use crate::time::Moment;

/// A queue that fills in a week then has more than a day left.
const NOTICE_PERCENT: u128 = 80;
/// A busy queue always has a younger backlog, and measuring one takes two reads for each partition.
const MIN_BACKLOG_AGE_MS: i64 = 30_000;
/// Leaves most of a database's connections to puts and deliveries.
const CONCURRENT_READS: usize = 4;

/// Each broker enforces its own share of the limit, so one can be full while the queue as a whole is not.
pub async fn problem(queue: &Queue, broker: &str) -> Option<TProblem> {
    let limit = queue.max_bytes()?;
    let owned: Vec<_> = (0..queue.partitions()).filter(|partition| queue.owns(*partition)).collect();
    let share = u128::from(limit) * owned.len() as u128 / u128::from(queue.partitions().unsigned_abs().max(1));
    let percent_if_high = |bytes: u64| (100 * u128::from(bytes)).checked_div(share).filter(|percent| *percent >= NOTICE_PERCENT);
    if queue.store.used_bytes().is_some_and(|at_most| percent_if_high(at_most).is_none()) {
        return None;
    }
    let retention = queue.record().0.retention;
    let (kept_from, advice) = match retention.when_full {
        Some(FullPolicy::DropOldest) if retention.keep_unread => {
            (Some(oldest_unfinished(queue)?), "--keep-unread keeps everything since the oldest unfinished message")
        }
        Some(FullPolicy::DropOldest) => return None,
        _ => (None, "finished messages count too, unless it has `--when-full drop_oldest --keep-unread`"),
    };
    let reads = stream::iter(owned).map(|partition| kept_bytes(queue, partition, kept_from));
    let sizes: Vec<_> = reads.buffer_unordered(CONCURRENT_READS).try_collect().await.ok()?;
    let percent = percent_if_high(sizes.into_iter().sum())?;
    let name = queue.name.as_str();
    let summary =
        format!("queue {name} is at {percent}% of its --max-bytes on {broker}, and takes no puts once it is full; {advice}");
    Some(Kind::NearlyFull.of_queue(name, summary))
}

/// Its time, according to the latest statuses of the subscribers.
fn oldest_unfinished(queue: &Queue) -> Option<Moment> {
    let digests = queue.subscriptions().into_iter().filter_map(|subscription| subscription.digest().get());
    let oldest = digests.filter_map(|digest| digest.behind.iter().filter_map(|behind| behind.oldest).min()).min()?;
    (Moment::now().0.saturating_sub(oldest.0) >= MIN_BACKLOG_AGE_MS).then_some(oldest)
}

/// The size of all messages, or an estimate for those since `from`.
async fn kept_bytes(queue: &Queue, partition: i16, from: Option<Moment>) -> Result<u64, StoreError> {
    let stored = queue.store.statistics(partition).await?;
    let Some(Moment(from_ms)) = from else { return Ok(stored.bytes) };
    let kept = queue.store.count_from(partition, MessageId::new(from_ms, 0), Arc::default(), 0).await?;
    Ok(stored.bytes / stored.messages.max(1) * kept.messages.min(stored.messages))
}
