//! What an operator should know before altering a queue, as sentences.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_metadata::{FullPolicy, QueueRecord};
use hqueue_protocol::duration;
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::StoreError;

use super::moved_keys;
use crate::api::CONCURRENT_REQUESTS;
use crate::catalog::Queue;
use crate::time::Moment;

/// The consequences that follow from the settings alone. Empty if nothing can be lost, rejected or reordered.
pub(super) fn of_settings(old: &QueueRecord, new: &QueueRecord, is_cluster: bool) -> Vec<String> {
    let mut sentences = Vec::new();
    let ttl = duration::format(Duration::from_secs(new.ttl_seconds.unsigned_abs()));
    if may_expire_more(old, new) {
        sentences.push(format!(
            "Messages and dead letters older than {ttl} expire, whether or not they were consumed. Unfinished jobs are kept, except in HBase."
        ));
    } else if new.letter_ttl_seconds() < old.letter_ttl_seconds() {
        sentences.push(format!("Dead letters older than {ttl} expire."));
    }
    let grows = new.partitions > old.partitions;
    if grows {
        sentences.push(format!(
            "Keys remap from {} to {} partitions: a key's new messages can overtake its unconsumed ones. \
             Partitions cannot be removed again.",
            old.partitions, new.partitions
        ));
    }
    let (old, new) = (&old.retention, &new.retention);
    if let Some(limit) = new.max_bytes {
        let effect = match new.when_full {
            Some(FullPolicy::DropOldest) if new.keep_unread => "delete the oldest consumed messages, or are rejected",
            Some(FullPolicy::DropOldest) => "delete the oldest messages, whether or not they were consumed",
            _ => "are rejected",
        };
        if old.max_bytes.is_none_or(|old| limit < old) || (old.when_full, old.keep_unread) != (new.when_full, new.keep_unread) {
            sentences.push(format!("Above {limit} bytes, puts {effect}."));
        }
        if grows && is_cluster {
            sentences.push(format!("A broker's share of the size limit can shrink. Above its share, puts {effect}."));
        }
    }
    sentences
}

fn may_expire_more(old: &QueueRecord, new: &QueueRecord) -> bool {
    new.ttl_seconds < old.ttl_seconds || (old.is_held_by_everybody() && !new.is_held_by_everybody())
}

/// The effect on the messages in this broker's partitions. `place` says which broker that is, and `is_held` whether it holds expiry.
pub(super) async fn of_messages(queue: &Queue, new: &QueueRecord, place: &str, is_held: bool) -> Result<Vec<String>, StoreError> {
    let (old, name) = (queue.record().0, &queue.name);
    // While expiry is held, a longer TTL can also be too short for what is stored.
    let may_expire = may_expire_more(&old, new) || (is_held && new.ttl_seconds != old.ttl_seconds);
    let limit = new.retention.max_bytes.filter(|_| new.retention != old.retention).map(i64::unsigned_abs);
    let owned: Vec<i16> = (0..queue.partitions()).filter(|p| (may_expire || limit.is_some()) && queue.owns(*p)).collect();
    let share = limit.map(|limit| u128::from(limit) * owned.len() as u128 / u128::from(old.partitions.unsigned_abs()));
    let oldest_kept = MessageId::new(Moment::now().0.saturating_sub(new.ttl_seconds.saturating_mul(1000)).max(0), 0);
    let old_holds_stay = old.is_held_by_everybody() == new.is_held_by_everybody();
    let measure = |partition| async move {
        let stored = queue.store.statistics(partition).await?;
        let kept_from = if old_holds_stay { oldest_kept.min(queue.store.holds().get(partition)) } else { oldest_kept };
        let kept = queue.store.count_from(partition, kept_from, Arc::default(), 0).await?;
        Ok::<_, StoreError>((stored.messages.saturating_sub(kept.messages), stored.bytes))
    };
    let measured: Vec<_> = stream::iter(owned).map(measure).buffer_unordered(CONCURRENT_REQUESTS).try_collect().await?;
    let (expiring, bytes) = measured.iter().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    let mut sentences = Vec::new();
    if may_expire && expiring > 0 {
        let when = if is_held { "at the next start without --hold-delivery" } else { "immediately" };
        sentences.push(format!("Messages of {name}{place} that expire {when}: about {expiring}."));
    }
    if new.partitions > old.partitions {
        sentences.extend(moved_keys::sentence(queue, new.partitions, place).await);
    }
    if new.partitions > old.partitions && (!queue.delayed.wait_until_loaded().await || queue.delayed.summary().messages > 0) {
        sentences.push(format!(
            "Pending delayed messages of {name}{place} keep their partitions, so they lose their order with new messages of the same \
             key, even if the lag is zero now. Schedules and replaced named puts stay there until they are cancelled."
        ));
    }
    if share.is_some_and(|share| u128::from(bytes) > share) {
        sentences.push(format!("Queue {name} holds {bytes} bytes{place}, which is already over the limit."));
    }
    Ok(sentences)
}
