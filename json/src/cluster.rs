//! Brokers, and summaries of all queues.

use std::collections::BTreeMap;

use hqueue_protocol::generated::{TBrokerStatus, TClusterStatus, TOutboxBacklog, TQueueSummary};
use serde::{Deserialize, Serialize};

use crate::problem::StatusProblem;
use crate::subscriber::Subscription;
use crate::text::{list, name};

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterStatus {
    brokers: Vec<Broker>,
    queues: Vec<QueueSummary>,
    /// Why this status may be incomplete or stale.
    #[serde(skip_serializing_if = "Option::is_none")]
    trouble: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// Present if the caller lacks the grant `monitor:*`, so that only some queues and their warnings are included.
    #[serde(skip_serializing_if = "Option::is_none")]
    partial: Option<bool>,
    /// The queues that have waiting or failed rows in an outbox.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    outbox: Vec<OutboxBacklog>,
    /// The worst first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<StatusProblem>,
    /// At least this many more were left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted_problems: Option<i64>,
}

fn omitted_problems(status: &TClusterStatus) -> Option<i64> {
    let count = status.queues.iter().flatten().filter_map(|queue| queue.omitted_problems).sum();
    (count > 0).then_some(count)
}

impl From<TClusterStatus> for ClusterStatus {
    fn from(status: TClusterStatus) -> Self {
        Self {
            omitted_problems: omitted_problems(&status),
            problems: list(status.problems),
            brokers: list(status.brokers),
            queues: list(status.queues),
            trouble: status.trouble,
            warnings: status.warnings.unwrap_or_default(),
            partial: status.partial.filter(|partial| *partial),
            outbox: list(status.outbox),
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct OutboxBacklog {
    database: String,
    /// The queue may not exist.
    queue: String,
    waiting: i64,
    /// The age of the oldest waiting row.
    oldest_seconds: f64,
    /// Rows that were rejected permanently.
    failed: i64,
    /// The error that keeps the rows waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<String>,
}

impl From<TOutboxBacklog> for OutboxBacklog {
    fn from(backlog: TOutboxBacklog) -> Self {
        Self {
            database: backlog.database.unwrap_or_default(),
            queue: backlog.queue.unwrap_or_default(),
            waiting: backlog.waiting.unwrap_or_default(),
            oldest_seconds: backlog.oldest_seconds.map_or(0.0, f64::from),
            failed: backlog.failed.unwrap_or_default(),
            cause: backlog.cause,
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Broker {
    name: String,
    address: String,
    /// `online` or `offline`
    state: String,
    /// The id of its ZooKeeper session.
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partitions: Option<i32>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    balancer: bool,
    /// The release that it runs. Absent while it is offline.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
}

impl From<TBrokerStatus> for Broker {
    fn from(broker: TBrokerStatus) -> Self {
        Self {
            name: broker.name.unwrap_or_default(),
            address: broker.address.unwrap_or_default(),
            state: broker.state.unwrap_or_default(),
            session: broker.session,
            partitions: broker.partitions,
            balancer: broker.balancer.unwrap_or_default(),
            version: broker.version,
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueSummary {
    name: String,
    partitions: i32,
    /// The number of offline partitions.
    offline: i32,
    subscriptions: i32,
    lag_messages: i64,
    /// Present, as `true`, only if the lag leaves out partitions that are offline, still opening or unreadable.
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_partial: Option<bool>,
    /// Stored dead letters, for each subscriber that has any.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    dead_letters: BTreeMap<String, i64>,
}

impl From<TQueueSummary> for QueueSummary {
    fn from(queue: TQueueSummary) -> Self {
        Self {
            name: name(queue.name),
            partitions: queue.partitions.unwrap_or_default(),
            offline: queue.offline.unwrap_or_default(),
            subscriptions: queue.subscriptions.unwrap_or_default(),
            lag_messages: queue.lag_messages.unwrap_or_default(),
            lag_partial: queue.lag_partial.filter(|partial| *partial),
            dead_letters: queue.dead_letters.unwrap_or_default(),
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Overview {
    /// The broker's clock, for computing rates from two samples.
    time_ms: i64,
    brokers: Vec<Broker>,
    warnings: Vec<String>,
    /// Present if the caller lacks the grant `monitor:*`, so that only some queues and their warnings are included.
    #[serde(skip_serializing_if = "Option::is_none")]
    partial: Option<bool>,
    /// A dead-letter queue is listed only if it is offline or has subscribers.
    queues: Vec<QueueOverview>,
    /// The queues that have waiting or failed rows in an outbox.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    outbox: Vec<OutboxBacklog>,
    /// The worst first.
    problems: Vec<StatusProblem>,
    /// At least this many more were left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted_problems: Option<i64>,
}

impl Overview {
    pub fn new(status: TClusterStatus, time_ms: i64) -> Self {
        let omitted_problems = omitted_problems(&status);
        let mut queues: Vec<QueueOverview> = list(status.queues);
        queues.retain(|QueueOverview { summary, .. }| {
            !summary.name.ends_with(".dlq") || summary.offline > 0 || summary.subscriptions > 0
        });
        let warnings = status.trouble.into_iter().chain(status.warnings.unwrap_or_default()).collect();
        let partial = status.partial.filter(|partial| *partial);
        Self {
            time_ms,
            brokers: list(status.brokers),
            warnings,
            partial,
            queues,
            outbox: list(status.outbox),
            problems: list(status.problems),
            omitted_problems,
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueOverview {
    state: String,
    /// The age of the oldest message that any subscriber has yet to consume.
    lag_seconds: f64,
    /// A counter that falls when a broker restarts.
    put_messages: i64,
    /// A counter over all subscribers that falls when a broker restarts.
    delivered_messages: i64,
    /// Stored dead letters by subscriber.
    dead_letters: BTreeMap<String, i64>,
    /// Subscribers that need attention, with the figures of the brokers on which they do. `checkpoints`, `keys` and
    /// `blocked_partitions` are omitted.
    unhealthy: Vec<Subscription>,
    #[serde(flatten)]
    summary: QueueSummary,
}

impl From<TQueueSummary> for QueueOverview {
    fn from(mut queue: TQueueSummary) -> Self {
        Self {
            state: queue.state.take().unwrap_or_default(),
            lag_seconds: queue.lag_seconds.map_or(0.0, f64::from),
            put_messages: queue.put_messages.unwrap_or_default(),
            delivered_messages: queue.delivered_messages.unwrap_or_default(),
            dead_letters: queue.dead_letters.take().unwrap_or_default(),
            unhealthy: list(queue.unhealthy.take()),
            summary: queue.into(),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BalancerState {
    #[cfg_attr(feature = "openapi", schema(inline))]
    #[serde(deserialize_with = "switch")]
    balancer: Switch,
}

fn switch<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Switch, D::Error> {
    let is_on = hqueue_protocol::text::keyword(&String::deserialize(from)?, &[("on", true), ("off", false)]);
    is_on.map(|is_on| BalancerState::new(is_on).balancer).ok_or_else(|| serde::de::Error::custom("expected `on` or `off`"))
}

#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
enum Switch {
    On,
    Off,
}

impl BalancerState {
    pub const fn new(on: bool) -> Self {
        Self { balancer: if on { Switch::On } else { Switch::Off } }
    }

    pub fn is_on(&self) -> bool {
        self.balancer == Switch::On
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Decommissioned {
    pub broker: String,
    pub dry_run: bool,
    /// The partitions that lose their messages, by queue.
    pub partitions: BTreeMap<String, Vec<i16>>,
}
