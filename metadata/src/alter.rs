//! Changes to the record of an existing queue.

use hqueue_protocol::generated::TQueueChanges;
use hqueue_protocol::limits::MAX_PARTITIONS;

use crate::{FormerTtl, FullPolicy, Origin, Origins, QueueRecord, Retention, check_dedup_window};

/// Validates the changes and returns the new record. Applying them a second time changes nothing.
pub fn alter_queue(old: &QueueRecord, changes: &TQueueChanges, now_ms: i64) -> Result<QueueRecord, String> {
    let origins = Origins {
        ttl: changes.ttl_seconds.map(|_| Origin::Operator).or(old.origins.ttl),
        dedup_window: changes.dedup_window_ms.map(|_| Origin::Operator).or(old.origins.dedup_window),
    };
    alter_with_origins(old, changes, origins, now_ms)
}

pub(crate) fn alter_with_origins(
    old: &QueueRecord,
    changes: &TQueueChanges,
    origins: Origins,
    now_ms: i64,
) -> Result<QueueRecord, String> {
    let mut new = QueueRecord { retention: alter_retention(&old.retention, changes)?, origins, ..old.clone() };
    new.change_compression(changes.compression.as_deref())?;
    if let Some(count) = changes.partitions {
        let count = i16::try_from(count).ok().filter(|count| *count >= old.partitions).ok_or_else(|| {
            format!("{count} partitions: the queue has {}, and can only grow, up to {MAX_PARTITIONS}", old.partitions)
        })?;
        new.grow(count, now_ms);
    }
    if changes.dedup_window_ms.is_some_and(|window| window < old.dedup_window_ms()) {
        // Existing keys keep the longer window, which a later growth would not know.
        new.keep_partition_count(now_ms);
    }
    new.dedup_window_ms = changes.dedup_window_ms.map(check_dedup_window).transpose()?.or(old.dedup_window_ms);
    if new.partitions > old.partitions {
        new.growing_from.get_or_insert(old.partitions);
    }
    new.ttl_seconds = changes.ttl_seconds.unwrap_or(old.ttl_seconds);
    if new.ttl_seconds < 1 {
        return Err(format!("a TTL of {} seconds: it must be 1 or more", new.ttl_seconds));
    }
    if old.is_held_by_everybody() && !new.is_held_by_everybody() {
        // The messages that were held get the new TTL, and must not expire under a former one.
        new.former_ttl = None;
    } else if new.ttl_seconds > old.ttl_seconds {
        let replaced = FormerTtl { seconds: old.ttl_seconds, until: now_ms };
        new.former_ttl = old.former_ttl.into_iter().chain([replaced]).max_by_key(FormerTtl::cutoff);
    }
    Ok(new)
}

fn alter_retention(old: &Retention, changes: &TQueueChanges) -> Result<Retention, String> {
    let parse = |text| FullPolicy::parse(text).ok_or_else(|| format!("when_full is {text:?}: it must be reject or drop_oldest"));
    let policy = changes.when_full.as_deref().map(parse).transpose()?;
    let when_full = policy.or(old.when_full).unwrap_or(FullPolicy::Reject);
    let asks_to_keep = changes.keep_unread == Some(true);
    match changes.max_bytes.or(old.max_bytes).unwrap_or(0) {
        bytes @ ..0 => Err(format!("max_bytes is {bytes}: it must be 1 or more, or 0 to remove the limit")),
        0 if policy.is_some() || asks_to_keep => Err("when_full and keep_unread require a size limit (max_bytes)".to_owned()),
        0 => Ok(Retention::default()),
        _ if asks_to_keep && when_full == FullPolicy::Reject => {
            Err("keep_unread requires when_full to be drop_oldest".to_owned())
        }
        bytes => {
            let keep_unread = when_full == FullPolicy::DropOldest && changes.keep_unread.unwrap_or(old.keep_unread);
            Ok(Retention { max_bytes: Some(bytes), when_full: Some(when_full), keep_unread })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Record;

    fn queue() -> QueueRecord {
        let uid = uuid::Uuid::nil();
        let json =
            format!(r#"{{"uid":"{uid}","partitions":2,"ttl_seconds":10,"configuration":{{}},"state":"enabled","created":0}}"#);
        QueueRecord::from_payload(json.as_bytes()).unwrap()
    }

    fn unchanged() -> TQueueChanges {
        TQueueChanges::new(None, None, None, None, None, None, None)
    }

    #[test]
    fn a_growth_covers_the_keys_of_an_earlier_longer_window() {
        let window = |record, ms| alter_queue(&record, &TQueueChanges { dedup_window_ms: Some(ms), ..unchanged() }, 0).unwrap();
        let mut record = window(window(queue(), 86_400_000), 1000);
        record.grow(8, 5000);
        assert!(matches!(&record.former_partitions[..], [former] if former.count == 2 && former.until_ms >= 86_400_000));
    }

    #[test]
    fn the_latest_cutoff_of_all_former_ttls_is_kept() {
        let mut record = queue();
        for (now, ttl, cutoff) in [(100, 50, 90), (110, 500, 90), (120, 5, 90), (130, 500, 125), (900, 600, 400)] {
            record = alter_queue(&record, &TQueueChanges { ttl_seconds: Some(ttl), ..unchanged() }, now * 1000).unwrap();
            assert_eq!(record.former_ttl.unwrap().cutoff(), cutoff * 1000, "at {now} s");
        }
    }

    #[test]
    fn an_unfinished_growth_is_part_of_the_next() {
        let grow = |record, count| alter_queue(&record, &TQueueChanges { partitions: Some(count), ..unchanged() }, 0);
        assert_eq!(grow(grow(queue(), 4).unwrap(), 8).unwrap().growing_from, Some(2));
        assert_eq!(grow(queue(), 2), Ok(queue()));
        assert!([1, 0, -1, 32_768].into_iter().all(|count| grow(queue(), count).is_err()));
    }
}
