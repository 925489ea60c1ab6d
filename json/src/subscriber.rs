//! Subscribers: their settings and status.

use std::collections::BTreeMap;

use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::{
    TCheckpoint, TFilter, TRedriven, TSeekPreview, TSkippedMessages, TSubscriberChanges, TSubscriberSpec, TSubscriptionStatus,
};
use serde::{Deserialize, Serialize};

use crate::obstacles::{BlockedPartition, KeyStatus};
use crate::options::{self, OptionValue, header_lines};
use crate::patch::not_null;
use crate::problem::StatusProblem;
use crate::task::{TaskStatus, WorkerStatus};
use crate::text::{escaped, list, name};
use crate::workload::Workload;

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SubscriberList {
    subscribers: Vec<Subscription>,
}

impl From<Vec<TSubscriptionStatus>> for SubscriberList {
    fn from(subscribers: Vec<TSubscriptionStatus>) -> Self {
        Self { subscribers: list(Some(subscribers)) }
    }
}

/// A subscriber's status. Counters other than the totals start at zero when a broker starts.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Subscription {
    name: String,
    /// `active`, `waiting`, `retrying`, `failing`, `blocked`, `paused`, `held` or `broken`
    state: String,
    endpoints: Vec<String>,
    /// Empty means all, unless there are `topic_prefixes`. Backslashes and unprintable bytes are escaped.
    topics: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    topic_prefixes: Vec<String>,
    /// Headers that a message must have, escaped like the topics.
    #[serde(rename = "match", skip_serializing_if = "BTreeMap::is_empty")]
    matches: BTreeMap<String, String>,
    /// Topics whose messages are not pushed, escaped like `topics`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    paused_topics: Vec<String>,
    lag_messages: i64,
    /// Present, as `false`, only if `lag_messages` is an estimate.
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_exact: Option<bool>,
    /// The age of the oldest unconsumed message.
    lag_seconds: f64,
    in_flight: i64,
    attempts: i32,
    delivered: i64,
    failed: i64,
    expired_messages: i64,
    /// Unfinished messages that the TTL or the size limit has removed. Absent if there were none.
    #[serde(skip_serializing_if = "Option::is_none")]
    total_expired: Option<i64>,
    /// Unfinished messages that a seek, a new filter, a truncation or a task's policy has skipped. Absent if there were none.
    #[serde(skip_serializing_if = "Option::is_none")]
    total_skipped: Option<i64>,
    dead_lettered: i64,
    last_error: Option<String>,
    last_error_time: Option<String>,
    checkpoints: Vec<Checkpoint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    connections: Option<i32>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    blocked_keys: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    blocked_partitions: Vec<BlockedPartition>,
    /// With ordering by key: up to 20 keys that are held back and up to 10 others, the largest backlog first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    keys: Vec<KeyStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// The worst first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<StatusProblem>,
    /// Absent while there is no lag.
    #[serde(skip_serializing_if = "Option::is_none")]
    workload: Option<Workload>,
    /// The worst first. Only a subscriber that runs tasks has them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tasks: Vec<TaskStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    workers: Vec<WorkerStatus>,
}

impl From<TSubscriptionStatus> for Subscription {
    fn from(status: TSubscriptionStatus) -> Self {
        let (filter, text) = (Filter::from_wire(status.filter), |bytes: &[u8]| escaped(bytes).into_owned());
        Self {
            name: name(status.name),
            state: status.state.unwrap_or_default(),
            endpoints: status.endpoints.unwrap_or_default(),
            topics: escape_all(status.exact_topics.or(status.topics)),
            topic_prefixes: filter.topic_prefixes.iter().map(|prefix| text(prefix)).collect(),
            matches: filter.headers.iter().map(|(name, value)| (text(name.as_bytes()), text(value))).collect(),
            paused_topics: escape_all(status.paused_topics),
            lag_messages: status.lag_messages.unwrap_or_default(),
            lag_exact: status.lag_exact.filter(|exact| !exact),
            lag_seconds: status.lag_seconds.map_or(0.0, f64::from),
            workload: status.workload.filter(|_| status.lag_messages > Some(0)).map(Workload::from),
            in_flight: status.in_flight.unwrap_or_default(),
            attempts: status.attempts.unwrap_or_default(),
            delivered: status.delivered.unwrap_or_default(),
            failed: status.failed.unwrap_or_default(),
            expired_messages: status.expired_messages.unwrap_or_default(),
            total_expired: status.total_expired.filter(|count| *count > 0),
            total_skipped: status.total_skipped.filter(|count| *count > 0),
            dead_lettered: status.dead_lettered.unwrap_or_default(),
            last_error: status.last_error,
            last_error_time: status.last_error_time,
            checkpoints: list(status.checkpoints),
            connections: status.connections,
            blocked_keys: escape_all(status.blocked_keys),
            blocked_partitions: list(status.blocked_partitions),
            keys: list(status.keys),
            warnings: status.warnings.unwrap_or_default(),
            problems: list(status.problems),
            tasks: list(status.tasks),
            workers: list(status.workers),
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Checkpoint {
    partition: i16,
    id: String,
}

impl From<TCheckpoint> for Checkpoint {
    fn from(checkpoint: TCheckpoint) -> Self {
        Self { partition: checkpoint.partition.unwrap_or_default(), id: checkpoint.id.unwrap_or_default() }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SubscriberDetails {
    options: BTreeMap<String, String>,
    /// The endpoints that were configured, as opposed to registered.
    addresses: Vec<String>,
    /// The partitions that it is bound to. Empty means all.
    partitions: Vec<i16>,
    /// A moving average of recent calls, on the slowest broker.
    call_latency_ms: Option<f64>,
    /// Dead letters waiting to be redriven or dropped.
    dead_letters: i64,
    #[serde(flatten)]
    status: Subscription,
}

impl SubscriberDetails {
    pub fn new(mut status: TSubscriptionStatus, dead_letters: i64) -> Self {
        Self {
            options: status.options.take().unwrap_or_default(),
            addresses: status.addresses.take().unwrap_or_default(),
            partitions: status.partitions.take().unwrap_or_default(),
            call_latency_ms: status.call_latency_ms.map(f64::from),
            dead_letters,
            status: status.into(),
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SeekPreview {
    /// Messages that would be delivered again.
    replayed: i64,
    /// Messages that would never be delivered.
    skipped: i64,
    /// If false, the counts are upper bounds.
    exact: bool,
}

impl From<TSeekPreview> for SeekPreview {
    fn from(preview: TSeekPreview) -> Self {
        Self {
            replayed: preview.replayed.unwrap_or_default(),
            skipped: preview.skipped.unwrap_or_default(),
            exact: preview.exact.unwrap_or_default(),
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SkippedMessages {
    /// The unfinished messages that the change would skip.
    skipped: i64,
    /// If false, there may be more.
    exact: bool,
    /// How to get them back, if there may be any.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

impl From<TSkippedMessages> for SkippedMessages {
    fn from(TSkippedMessages { messages, exact, warning }: TSkippedMessages) -> Self {
        Self { skipped: messages.unwrap_or_default(), exact: exact.unwrap_or_default(), warning }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Redriven {
    accepted: i32,
    /// More dead letters remain, and none has failed.
    more: bool,
    /// Why the redrive stopped, or why the first dead letter failed. Those that were not accepted are kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// Dead letters that failed again, or whose partition is offline.
    failed: i32,
    /// Repeat the request with this cursor to redrive the rest.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
}

impl From<TRedriven> for Redriven {
    fn from(result: TRedriven) -> Self {
        Self {
            accepted: result.accepted.unwrap_or_default(),
            more: result.more.unwrap_or_default(),
            error: result.error,
            failed: result.failed.unwrap_or_default(),
            cursor: result.resume_i_d.and_then(|id| Some(format!("{}:{}", id.timestamp?, id.sequence_i_d?))),
        }
    }
}

#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[expect(missing_debug_implementations, reason = "holds secrets")]
pub struct NewSubscriber {
    #[cfg_attr(feature = "openapi", schema(example = "mailer"))]
    name: String,
    /// `host:port`, `tls://host:port` or webhook URLs. None for a pull consumer, or one that registers.
    addresses: Option<Vec<String>>,
    topics: Option<Vec<String>>,
    /// A message must have one of the topics or prefixes, if any are given.
    topic_prefixes: Option<Vec<String>>,
    /// Headers that a message must have, with exactly these values.
    #[serde(rename = "match")]
    matches: Option<BTreeMap<String, String>>,
    partitions: Option<Vec<i16>>,
    /// The start position. The default is `earliest` for `tasks`, `celery` and a queue's first subscriber without a `match`, and
    /// `latest` for any other.
    from: Option<String>,
    /// The flags of `hqueue add_subscriber` without the dashes, such as `"call-timeout": "5s"`. `destinations` is `public` by default,
    /// so give `"destinations": "any"` if the broker has to call an address in your own network.
    options: Option<BTreeMap<String, OptionValue>>,
    /// Webhook signing secrets. They are never returned.
    secrets: Option<Vec<String>>,
    /// Headers for every webhook request, such as an API key. They are never returned.
    #[serde(default, deserialize_with = "header_lines")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<BTreeMap<String, OptionValue>>, nullable = false))]
    headers: Option<String>,
}

impl From<NewSubscriber> for TSubscriberSpec {
    fn from(new: NewSubscriber) -> Self {
        let NewSubscriber { name, addresses, topics, topic_prefixes, matches, partitions, from, options, secrets, headers } = new;
        Self {
            name: Some(name.into()),
            addresses,
            topics: topics.map(to_bytes),
            partitions,
            start_position: from,
            options: Some(options::to_wire(options, headers)),
            secrets,
            from_consumer: None,
            filter: to_filter(topic_prefixes, matches),
        }
    }
}

/// Absent fields and options keep their values. A list replaces the old one.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[expect(missing_debug_implementations, reason = "holds secrets")]
pub struct SubscriberChanges {
    #[serde(default, deserialize_with = "not_null")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    addresses: Option<Vec<String>>,
    #[serde(default, deserialize_with = "not_null")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    topics: Option<Vec<String>>,
    /// If `topics` is given without this field, the prefixes are removed.
    #[serde(default, deserialize_with = "not_null")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    topic_prefixes: Option<Vec<String>>,
    /// Replaces all conditions on headers. `{}` removes them.
    #[serde(rename = "match", default, deserialize_with = "not_null")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    matches: Option<BTreeMap<String, String>>,
    options: Option<BTreeMap<String, OptionValue>>,
    /// Options that the operator no longer chooses. Each gets its value in the consumer's code, or its default.
    reset: Option<Vec<String>>,
    #[serde(default, deserialize_with = "not_null")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    secrets: Option<Vec<String>>,
    /// Replaces all fixed webhook headers. `{}` removes them.
    #[serde(default, deserialize_with = "header_lines")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<BTreeMap<String, OptionValue>>, nullable = false))]
    headers: Option<String>,
}

impl From<SubscriberChanges> for TSubscriberChanges {
    fn from(
        SubscriberChanges { addresses, topics, topic_prefixes, matches, options, reset, secrets, headers }: SubscriberChanges,
    ) -> Self {
        Self {
            addresses,
            topics: topics.map(to_bytes),
            options: Some(options::to_wire(options, headers)),
            reset_options: reset,
            secrets,
            filter: to_filter(topic_prefixes, matches),
        }
    }
}

fn to_filter(prefixes: Option<Vec<String>>, matches: Option<BTreeMap<String, String>>) -> Option<TFilter> {
    let headers = matches.map(|all| all.into_iter().map(|(name, value)| (name, value.into_bytes())).collect());
    (prefixes.is_some() || headers.is_some()).then(|| TFilter { topic_prefixes: prefixes.map(to_bytes), headers, contains: None })
}

fn to_bytes(texts: Vec<String>) -> Vec<Vec<u8>> {
    texts.into_iter().map(String::into_bytes).collect()
}

fn escape_all(values: Option<Vec<Vec<u8>>>) -> Vec<String> {
    values.iter().flatten().map(|value| escaped(value).into_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_has_its_documented_form() {
        let mut status = TSubscriptionStatus {
            name: Some("s".into()),
            topics: Some(vec![b"a\xff".to_vec()]),
            lag_exact: Some(true),
            checkpoints: Some(vec![TCheckpoint::new(2, "5:6".to_owned())]),
            ..crate::unset()
        };
        assert_eq!(
            serde_json::to_string(&Subscription::from(status.clone())).unwrap(),
            "{\"name\":\"s\",\"state\":\"\",\"endpoints\":[],\"topics\":[\"a\\\\xff\"],\"lag_messages\":0,\"lag_seconds\":0.0,\
             \"in_flight\":0,\"attempts\":0,\"delivered\":0,\"failed\":0,\"expired_messages\":0,\"dead_lettered\":0,\
             \"last_error\":null,\"last_error_time\":null,\"checkpoints\":[{\"partition\":2,\"id\":\"5:6\"}]}"
        );
        (status.lag_exact, status.connections) = (Some(false), Some(3));
        (status.blocked_keys, status.warnings) = (Some(vec!["k".into()]), Some(vec!["w".into()]));
        let text = serde_json::to_string(&Subscription::from(status)).unwrap();
        assert!(text.contains(r#""lag_exact":false"#), "{text}");
        assert!(text.ends_with(r#""connections":3,"blocked_keys":["k"],"warnings":["w"]}"#), "{text}");
    }
}
