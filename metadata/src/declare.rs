//! The rule for the TTL and the deduplication window in an application's code.
//!
//! An operator's value outranks the code's. Code never shortens either value, because another service may rely on the longer one.

use std::time::Duration;

use hqueue_protocol::duration;
use hqueue_protocol::generated::{TQueueChanges, TQueueSpec};
use hqueue_protocol::limits::DEFAULT_TTL_SECONDS;

use crate::alter::alter_with_origins;
use crate::{Origin, Origins, QueueRecord, check_dedup_window};

/// Returns the changes that the code's values make to an existing queue, and a warning for each value that does not apply.
pub fn declared_changes(name: &str, record: &QueueRecord, spec: &TQueueSpec) -> Result<(TQueueChanges, Vec<String>), String> {
    let ttl = spec.ttl_seconds.filter(|_| spec.ttl_is_default != Some(true));
    if let Some(seconds @ ..1) = ttl {
        return Err(format!("a TTL of {seconds} seconds: it must be 1 or more"));
    }
    // Generated Rust code sends 0 for an unset field.
    let window = spec.dedup_window_ms.filter(|ms| *ms != 0).map(check_dedup_window).transpose()?;
    let changes = allowed(record, ttl, window);
    let unapplied = [
        ("ttl", ttl.filter(|_| changes.ttl_seconds.is_none()), record.ttl_seconds, 1000),
        ("dedup-window", window.filter(|_| changes.dedup_window_ms.is_none()), record.dedup_window_ms(), 1),
    ];
    let warning = |(option, wanted, stored, unit_ms): (&str, Option<i64>, i64, i64)| {
        let wanted = wanted.filter(|wanted| *wanted != stored)?;
        let reason = if wanted < stored { "code never shortens it" } else { "an operator has set it" };
        let [wanted, stored] =
            [wanted, stored].map(|value| duration::format(Duration::from_millis(value.saturating_mul(unit_ms).unsigned_abs())));
        Some(format!(
            "queue {name} keeps its {option} of {stored}, because {reason}. To apply the code's, run: hqueue alter {name} --{option} {wanted}"
        ))
    };
    Ok((changes, unapplied.into_iter().filter_map(warning).collect()))
}

/// Like [`alter_queue`](crate::alter_queue), for the changes of [`declared_changes`]. Those that the record no longer allows are left out.
pub fn alter_queue_for_code(old: &QueueRecord, changes: &TQueueChanges, now_ms: i64) -> Result<QueueRecord, String> {
    let changes = allowed(old, changes.ttl_seconds, changes.dedup_window_ms);
    let origins = Origins {
        // A default that code lengthens stays a default. Otherwise a deployment would end the holds that come with it.
        ttl: old.origins.ttl.or(changes.ttl_seconds.map(|_| Origin::Code)),
        dedup_window: changes.dedup_window_ms.map(|_| Origin::Code).or(old.origins.dedup_window),
    };
    alter_with_origins(old, &changes, origins, now_ms)
}

fn allowed(record: &QueueRecord, ttl: Option<i64>, window: Option<i64>) -> TQueueChanges {
    // Where the origin is not stored, only a value that differs from the default can be an operator's choice.
    let is_operators = |origin: Option<Origin>, is_default: bool| origin.map_or(!is_default, |origin| origin == Origin::Operator);
    let has_ttl = is_operators(record.origins.ttl, record.is_created_for_jobs() && record.ttl_seconds == DEFAULT_TTL_SECONDS);
    let has_window = is_operators(record.origins.dedup_window, record.dedup_window_ms.is_none());
    let ttl = ttl.filter(|ttl| !has_ttl && *ttl > record.ttl_seconds);
    let window = window.filter(|window| !has_window && *window > record.dedup_window_ms());
    TQueueChanges::new(None, ttl, None, None, None, window, None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alter_queue;

    const DAY: i64 = 86_400;

    fn spec(ttl: Option<i64>, window_ms: Option<i64>) -> TQueueSpec {
        TQueueSpec {
            name: Some(b"jobs".to_vec()),
            partitions: Some(1),
            ttl_seconds: ttl.or(Some(DEFAULT_TTL_SECONDS)),
            ttl_is_default: Some(ttl.is_none()),
            dedup_window_ms: window_ms,
            purpose: Some("jobs".to_owned()),
            ..TQueueSpec::default()
        }
    }

    fn created() -> QueueRecord {
        QueueRecord::from_spec(&spec(None, None), 0).unwrap().1
    }

    fn declare(record: &QueueRecord, ttl: Option<i64>, window_ms: Option<i64>) -> (QueueRecord, Vec<String>) {
        let (changes, warnings) = declared_changes("jobs", record, &spec(ttl, window_ms)).unwrap();
        (alter_queue_for_code(record, &changes, 0).unwrap(), warnings)
    }

    #[test]
    fn code_lengthens_and_never_shortens() {
        let (longer, warnings) = declare(&created(), Some(30 * DAY), Some(3_600_000));
        assert_eq!((longer.ttl_seconds, longer.dedup_window_ms(), warnings.len()), (30 * DAY, 3_600_000, 0));
        assert_eq!(declare(&longer, None, None), (longer.clone(), Vec::new()));
        assert_eq!(declare(&longer, Some(30 * DAY), Some(3_600_000)), (longer.clone(), Vec::new()));
        let (same, warnings) = declare(&longer, Some(DAY), Some(60_000));
        assert_eq!(same, longer);
        assert!(
            warnings[0].ends_with("hqueue alter jobs --ttl 1d") && warnings[1].ends_with("--dedup-window 1m"),
            "{warnings:?}"
        );
    }

    #[test]
    fn an_operator_outranks_the_code_even_with_the_default_values() {
        let changes = TQueueChanges::new(None, DEFAULT_TTL_SECONDS, None, None, None, 120_000, None);
        let set = alter_queue(&created(), &changes, 0).unwrap();
        let (same, warnings) = declare(&set, Some(30 * DAY), Some(3_600_000));
        assert_eq!((same, warnings.len()), (set, 2));
    }

    #[test]
    fn without_stored_origins_only_default_values_are_replaced() {
        let stored = QueueRecord { origins: Origins::default(), ..created() };
        assert_eq!(declare(&stored, Some(30 * DAY), Some(3_600_000)).1, [""; 0]);
        let changed = QueueRecord { ttl_seconds: DAY, dedup_window_ms: Some(1000), ..stored };
        assert_eq!(declare(&changed, Some(30 * DAY), Some(3_600_000)).0, changed);
    }

    #[test]
    fn dead_letters_follow_only_the_ttl_of_an_operator() {
        let short = QueueRecord::from_spec(&spec(Some(60), None), 0).unwrap().1;
        let altered = alter_queue(&short, &TQueueChanges::new(None, 60, None, None, None, None, None), 0).unwrap();
        let long = declare(&short, Some(365 * DAY), None).0;
        let ttls = [created(), short, altered, long].map(|record| record.for_dead_letters(0).ttl_seconds);
        assert_eq!(ttls, [180 * DAY, 180 * DAY, 60, 365 * DAY]);
    }

    #[test]
    fn jobs_in_an_existing_queue_end_no_hold() {
        let plain = QueueRecord::from_spec(&TQueueSpec { purpose: None, ..spec(None, None) }, 0).unwrap().1;
        let used = QueueRecord { used_for_jobs: true, ..plain };
        assert!(used.is_for_jobs() && used.is_held_by_everybody());
    }

    #[test]
    fn a_longer_ttl_in_the_code_ends_no_hold() {
        let plain = QueueRecord::from_spec(&TQueueSpec { purpose: None, ..spec(None, None) }, 0).unwrap().1;
        let longer = declare(&plain, Some(30 * DAY), None).0;
        assert!(longer.is_held_by_everybody() && longer.former_ttl.is_some());
        let chosen = alter_queue(&longer, &TQueueChanges::new(None, 60 * DAY, None, None, None, None, None), 0).unwrap();
        assert_eq!(chosen.former_ttl, None);
        assert_eq!(declare(&created(), Some(14 * DAY), None).0.storage_ttl_seconds(), 180 * DAY);
    }
}
