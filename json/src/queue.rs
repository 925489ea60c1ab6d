//! Queues: their settings and status.

use std::collections::BTreeMap;

use hqueue_protocol::generated::{
    TPartitionStatus, TQueueChanges, TQueueDescription, TQueueSpec, TQueueStatus, TSubscriptionStatus,
};
use hqueue_protocol::limits::DEFAULT_TTL_SECONDS;
use serde::{Deserialize, Serialize};

use crate::options;
use crate::patch::not_null;
use crate::problem::StatusProblem;
use crate::subscriber::Subscription;
use crate::text::{list, name, rfc3339};

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueList {
    queues: Vec<Queue>,
}

impl From<Vec<TQueueDescription>> for QueueList {
    fn from(queues: Vec<TQueueDescription>) -> Self {
        Self { queues: list(Some(queues)) }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Queue {
    name: String,
    partitions: i32,
    ttl_seconds: i64,
    /// `enabled` or `disabled`
    state: String,
}

impl From<TQueueDescription> for Queue {
    fn from(queue: TQueueDescription) -> Self {
        Self {
            name: name(queue.name),
            partitions: queue.partitions.unwrap_or_default(),
            ttl_seconds: queue.ttl_seconds.unwrap_or_default(),
            state: queue.state.unwrap_or_default(),
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueDescription {
    #[serde(flatten)]
    queue: Queue,
    configuration: BTreeMap<String, String>,
    created: String,
    /// `none` or `zstd`
    #[serde(skip_serializing_if = "Option::is_none")]
    compression: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_bytes: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    when_full: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keep_unread: Option<bool>,
    /// The attributes of the queue's HBase table.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    stored: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dedup_window_ms: Option<i64>,
}

impl From<TQueueDescription> for QueueDescription {
    fn from(queue: TQueueDescription) -> Self {
        Self {
            queue: queue.clone().into(),
            configuration: queue.configuration.unwrap_or_default(),
            created: rfc3339(queue.created_ms.unwrap_or_default()),
            max_bytes: queue.max_bytes,
            when_full: queue.when_full,
            keep_unread: queue.keep_unread,
            compression: queue.compression,
            stored: queue.stored.unwrap_or_default(),
            dedup_window_ms: queue.dedup_window_ms,
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueStatus {
    name: String,
    state: String,
    partitions: Vec<Partition>,
    subscriptions: Vec<Subscription>,
    /// Stored dead letters, for each subscriber that has any.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    dead_letters: BTreeMap<String, i64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delayed_messages: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delayed_bytes: Option<i64>,
    /// How many of the delayed messages are schedules.
    #[serde(skip_serializing_if = "Option::is_none")]
    schedules: Option<i64>,
    /// Present if the request has a `limit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    totals: Option<SubscriberTotals>,
    /// The worst first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<StatusProblem>,
    /// At least this many more were left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted_problems: Option<i64>,
}

/// The sums over all subscribers of a list, including those that a `limit` has left out.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SubscriberTotals {
    subscribers: u64,
    lag_messages: i64,
    /// Present, as `true`, only if the lag leaves out partitions that are offline, still opening or unreadable.
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_partial: Option<bool>,
    /// That of the subscriber which is furthest behind.
    lag_seconds: f64,
}

impl SubscriberTotals {
    pub fn of<'a>(subscribers: impl Iterator<Item = &'a TSubscriptionStatus>) -> Self {
        let mut totals = Self::default();
        for status in subscribers {
            totals.include(&Self::of_one(status.lag_messages.unwrap_or_default(), status.lag_seconds.map_or(0.0, f64::from)));
            if status.lag_partial == Some(true) {
                totals.mark_partial();
            }
        }
        totals
    }

    #[must_use]
    pub const fn of_one(lag_messages: i64, lag_seconds: f64) -> Self {
        Self { subscribers: 1, lag_messages, lag_partial: None, lag_seconds }
    }

    /// Notes that the lag leaves out some partitions.
    pub const fn mark_partial(&mut self) {
        self.lag_partial = Some(true);
    }

    pub fn include(&mut self, other: &Self) {
        self.subscribers += other.subscribers;
        self.lag_messages = self.lag_messages.saturating_add(other.lag_messages);
        self.lag_partial = self.lag_partial.or(other.lag_partial);
        self.lag_seconds = self.lag_seconds.max(other.lag_seconds);
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.subscribers == 0
    }
}

impl QueueStatus {
    #[must_use]
    pub fn with_totals(self, totals: Option<SubscriberTotals>) -> Self {
        Self { totals, ..self }
    }
}

impl From<TQueueStatus> for QueueStatus {
    fn from(queue: TQueueStatus) -> Self {
        Self {
            name: name(queue.name),
            state: queue.state.unwrap_or_default(),
            partitions: list(queue.partitions),
            subscriptions: list(queue.subscriptions),
            dead_letters: queue.dead_letters.unwrap_or_default(),
            warnings: queue.warnings.unwrap_or_default(),
            delayed_messages: queue.delayed_messages.filter(|count| *count > 0),
            delayed_bytes: queue.delayed_bytes.filter(|bytes| *bytes > 0),
            schedules: queue.schedules.filter(|count| *count > 0),
            totals: None,
            problems: list(queue.problems),
            omitted_problems: queue.omitted_problems.filter(|count| *count > 0),
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Partition {
    partition: i16,
    owner: String,
    /// `online` or `offline`
    state: String,
    first_id: Option<String>,
    last_id: Option<String>,
    messages: i64,
    bytes: i64,
    /// Why the partition is offline or rejects puts.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

impl From<TPartitionStatus> for Partition {
    fn from(status: TPartitionStatus) -> Self {
        Self {
            partition: status.partition.unwrap_or_default(),
            owner: status.owner.unwrap_or_default(),
            state: status.state.unwrap_or_default(),
            first_id: status.first_i_d,
            last_id: status.last_i_d,
            messages: status.messages.unwrap_or_default(),
            bytes: status.bytes.unwrap_or_default(),
            reason: status.reason.filter(|reason| !reason.is_empty()),
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Locations {
    /// The address of each partition's owner. Empty for an offline partition.
    pub locations: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub offline: Vec<OfflinePartition>,
    /// With HBase, the region server of each partition.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub region_servers: Vec<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OfflinePartition {
    pub partition: i16,
    /// The broker that it is assigned to, or empty.
    pub broker: String,
}

#[derive(Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewQueue {
    #[cfg_attr(feature = "openapi", schema(example = "orders"))]
    name: String,
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 32767, default = 4))]
    partitions: Option<i32>,
    /// By default, a message is kept for 7 days, and until every subscriber has finished it.
    #[cfg_attr(feature = "openapi", schema(minimum = 1, example = 86400))]
    ttl_seconds: Option<i64>,
    /// Instead of `ttl_seconds`: a duration such as `7 days`.
    #[serde(default, deserialize_with = "options::ttl")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<options::OptionValue>))]
    ttl: Option<i64>,
    /// Instead of `dedup_window_ms`: a duration such as `2m`.
    #[serde(default, deserialize_with = "options::millis")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, nullable = false))]
    dedup_window: Option<i64>,
    /// A number of bytes, or a size such as `10GB`.
    #[serde(default, deserialize_with = "options::size_limit")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<options::OptionValue>))]
    max_bytes: Option<i64>,
    /// `reject` or `drop_oldest`
    when_full: Option<String>,
    keep_unread: Option<bool>,
    dedup_window_ms: Option<i64>,
    configuration: Option<BTreeMap<String, String>>,
    /// `none` or `zstd`
    compression: Option<String>,
    /// Restore the stored messages of an earlier queue of this name whose metadata was lost.
    adopt: Option<bool>,
}

impl From<NewQueue> for TQueueSpec {
    fn from(queue: NewQueue) -> Self {
        Self {
            name: Some(queue.name.into_bytes()),
            partitions: Some(queue.partitions.unwrap_or(4)),
            ttl_seconds: Some(queue.ttl_seconds.or(queue.ttl).unwrap_or(DEFAULT_TTL_SECONDS)),
            ttl_is_default: Some(queue.ttl_seconds.or(queue.ttl).is_none()),
            configuration: queue.configuration,
            max_bytes: queue.max_bytes,
            when_full: queue.when_full,
            keep_unread: queue.keep_unread,
            compression: queue.compression,
            adopt: queue.adopt,
            purpose: None,
            dedup_window_ms: queue.dedup_window_ms.or(queue.dedup_window),
        }
    }
}

/// Absent fields keep their values.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct QueueChanges {
    /// `none` or `zstd`. It applies to new messages.
    #[serde(default, deserialize_with = "not_null")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    compression: Option<String>,
    /// Can only grow.
    partitions: Option<i32>,
    ttl_seconds: Option<i64>,
    /// Instead of `ttl_seconds`: a duration such as `7 days`.
    #[serde(default, deserialize_with = "options::ttl")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<options::OptionValue>))]
    ttl: Option<i64>,
    /// Instead of `dedup_window_ms`: a duration such as `2m`.
    #[serde(default, deserialize_with = "options::millis")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, nullable = false))]
    dedup_window: Option<i64>,
    /// A number of bytes, or a size such as `10GB`. 0 or `none` removes the limit.
    #[serde(default, deserialize_with = "options::changed_size_limit")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<options::OptionValue>, nullable = false))]
    max_bytes: Option<i64>,
    when_full: Option<String>,
    keep_unread: Option<bool>,
    #[serde(default, deserialize_with = "not_null")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    dedup_window_ms: Option<i64>,
}

impl From<QueueChanges> for TQueueChanges {
    fn from(changes: QueueChanges) -> Self {
        Self {
            partitions: changes.partitions,
            ttl_seconds: changes.ttl_seconds.or(changes.ttl),
            max_bytes: changes.max_bytes,
            when_full: changes.when_full,
            keep_unread: changes.keep_unread,
            compression: changes.compression,
            dedup_window_ms: changes.dedup_window_ms.or(changes.dedup_window),
        }
    }
}

impl NewQueue {
    /// A queue with the default settings.
    pub fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Rejects a setting that is given in both of its forms.
    pub fn check(&self) -> Result<(), &'static str> {
        check_forms([self.ttl, self.ttl_seconds], [self.dedup_window, self.dedup_window_ms])
    }
}

impl QueueChanges {
    /// Rejects a setting that is given in both of its forms.
    pub fn check(&self) -> Result<(), &'static str> {
        check_forms([self.ttl, self.ttl_seconds], [self.dedup_window, self.dedup_window_ms])
    }
}

fn check_forms(ttl: [Option<i64>; 2], dedup_window: [Option<i64>; 2]) -> Result<(), &'static str> {
    match (ttl, dedup_window) {
        ([Some(_), Some(_)], _) => Err("`ttl` and `ttl_seconds` cannot be combined"),
        (_, [Some(_), Some(_)]) => Err("`dedup_window` and `dedup_window_ms` cannot be combined"),
        (_, [Some(0), _]) => Err("`dedup_window` must be from 1s to 24h"),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_has_its_documented_form() {
        let queue = TQueueDescription { name: Some("q".into()), created_ms: Some(1_700_000_000_123), ..crate::unset() };
        assert_eq!(
            serde_json::to_string(&QueueDescription::from(queue.clone())).unwrap(),
            r#"{"name":"q","partitions":0,"ttl_seconds":0,"state":"","configuration":{},"created":"2023-11-14T22:13:20.123Z"}"#
        );
        let limited =
            TQueueDescription { max_bytes: Some(5), when_full: Some("drop_oldest".into()), keep_unread: Some(false), ..queue };
        let text = serde_json::to_string(&QueueDescription::from(limited)).unwrap();
        assert!(text.ends_with(r#""max_bytes":5,"when_full":"drop_oldest","keep_unread":false}"#), "{text}");
    }
}
