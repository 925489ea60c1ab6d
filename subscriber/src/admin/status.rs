//! The status of a cluster, a queue or a subscription.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::{
    TBlockedPartition, TBrokerStatus, TClusterStatus, TKeyStatus, TPartitionStatus, TQueueStatus, TQueueSummary,
    TSubscriptionStatus,
};
use hqueue_protocol::id::MessageId;

use super::task_report::{TaskReport, WorkerReport};
use super::text;
use super::workload::Workload;
use crate::error::Error;

/// All brokers and queues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterStatus {
    pub brokers: Vec<BrokerStatus>,
    pub queues: Vec<QueueSummary>,
    /// A problem with the metadata store, as seen by the broker that answered.
    pub trouble: Option<String>,
    /// Conditions that need an operator's attention.
    pub warnings: Vec<String>,
    /// The caller lacks the grant `monitor:*`, so only some queues and their warnings are included.
    pub is_partial: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerStatus {
    pub name: String,
    /// `host:port`.
    pub address: String,
    /// `online`, or `offline` if it has partitions and is down.
    pub state: String,
    /// Its ZooKeeper session id, as ZooKeeper's tools show it.
    pub session: Option<String>,
    /// The number of partitions assigned to it, over all queues; `None` without ZooKeeper.
    pub partitions: Option<i32>,
    /// Whether it is the broker that assigns partitions.
    pub balancer: bool,
    /// The release that it runs; `None` if it is offline.
    pub version: Option<String>,
}

/// Totals for one queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueSummary {
    pub name: String,
    pub partitions: i32,
    /// Partitions without an owner that serves them.
    pub offline: i32,
    pub subscriptions: i32,
    /// The sum over all subscriptions.
    pub lag_messages: i64,
    /// Whether `lag_messages` leaves out partitions that are offline, still opening or unreadable.
    pub lag_partial: bool,
    /// The number of stored dead letters, for each subscriber that has any.
    pub dead_letters: BTreeMap<String, i64>,
}

/// A queue with its partitions and subscriptions.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct QueueStatus {
    pub name: String,
    /// `enabled` or `disabled`.
    pub state: String,
    pub partitions: Vec<PartitionStatus>,
    pub subscriptions: Vec<SubscriptionStatus>,
    /// Delayed messages that have not entered their partitions yet.
    pub delayed_messages: i64,
    pub delayed_bytes: i64,
    /// How many of the delayed messages are schedules.
    pub schedules: i64,
    /// The number of stored dead letters, for each subscriber that has any.
    pub dead_letters: BTreeMap<String, i64>,
    /// When each subscriber's oldest dead letter was stored, in milliseconds since 1970 UTC.
    pub oldest_dead_letters: BTreeMap<String, i64>,
    /// Conditions that need an operator's attention.
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionStatus {
    pub partition: i16,
    pub owner: String,
    /// `online` or `offline`.
    pub state: String,
    /// The oldest message that is stored.
    pub first_id: Option<MessageId>,
    /// The newest message.
    pub last_id: Option<MessageId>,
    pub messages: i64,
    pub bytes: i64,
    /// Why the partition is offline or rejects puts.
    pub reason: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct SubscriptionStatus {
    pub name: String,
    /// `active`, `waiting` (no endpoint), `retrying`, `failing`, `blocked`, `paused` or `broken`; later versions may have more.
    pub state: String,
    /// The address of each endpoint.
    pub endpoints: Vec<String>,
    /// The exact topics. Empty means all, unless `filter` has prefixes.
    pub topics: Vec<Bytes>,
    /// The topic prefixes and headers that go with `topics`.
    pub filter: Filter,
    /// Matching messages that are not consumed yet.
    pub lag_messages: i64,
    /// If false, `lag_messages` is an upper bound, or leaves out partitions that are not being served.
    pub lag_exact: bool,
    /// Age of the oldest matching message that is not consumed yet.
    pub lag_seconds: f64,
    /// Messages that were sent and are not acknowledged yet.
    pub in_flight: i64,
    /// The number of delivery attempts of the oldest unfinished batch.
    pub attempts: i32,
    pub delivered: i64,
    pub failed: i64,
    /// Messages that expired before they were consumed.
    pub expired_messages: i64,
    pub dead_lettered: i64,
    pub last_error: Option<String>,
    /// The time of the last error, in RFC 3339.
    pub last_error_time: Option<String>,
    /// In partition order. Every matching message up to a checkpoint is finished.
    pub checkpoints: Vec<(i16, MessageId)>,
    /// Conditions that need an operator's attention.
    pub warnings: Vec<String>,
    /// With ordering by key: keys whose oldest message is failing. The list may be truncated.
    pub blocked_keys: Vec<Bytes>,
    pub blocked_partitions: Vec<BlockedPartition>,
    /// With ordering by key: up to 20 keys that are held back and up to 10 others, the largest backlog first.
    pub keys: Vec<KeyReport>,
    /// The worst first. Empty unless the subscription runs tasks.
    pub tasks: Vec<TaskReport>,
    pub workers: Vec<WorkerReport>,
    /// Connections in use, over all endpoints.
    pub connections: i32,
    /// Unfinished messages that the TTL or the size limit has removed. Unlike `expired_messages`, this count survives restarts.
    pub total_expired: i64,
    /// Unfinished messages that a seek, a new filter, a truncation or a task's policy has skipped.
    pub total_skipped: i64,
    /// See [`Admin::pause_topics`](super::Admin::pause_topics).
    pub paused_topics: Vec<Bytes>,
    pub workload: Workload,
}

/// A partition in which a message waits to be resumed or skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockedPartition {
    pub partition: i16,
    /// The oldest such message.
    pub id: MessageId,
    pub attempts: i32,
    /// The error of its last attempt.
    pub cause: String,
    /// The number of such messages.
    pub messages: i64,
}

/// A key that has a large backlog or is held back.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyReport {
    /// Empty for the messages without a key.
    pub key: Bytes,
    /// Its unfinished messages.
    pub backlog: i64,
    /// If false, `backlog` is a lower bound.
    pub backlog_exact: bool,
    /// Why it is held back: `failing`, `deferred` or `rate`. New values may be added.
    pub held: Option<String>,
    /// The time until its next message may be sent, if that is known.
    pub wait: Option<Duration>,
}

impl From<TClusterStatus> for ClusterStatus {
    fn from(status: TClusterStatus) -> Self {
        Self {
            brokers: status.brokers.unwrap_or_default().into_iter().map(BrokerStatus::from).collect(),
            queues: status.queues.unwrap_or_default().into_iter().map(QueueSummary::from).collect(),
            trouble: status.trouble,
            warnings: status.warnings.unwrap_or_default(),
            is_partial: status.partial.unwrap_or_default(),
        }
    }
}

impl From<TBrokerStatus> for BrokerStatus {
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

impl From<TQueueSummary> for QueueSummary {
    fn from(queue: TQueueSummary) -> Self {
        Self {
            name: text(queue.name),
            partitions: queue.partitions.unwrap_or_default(),
            offline: queue.offline.unwrap_or_default(),
            subscriptions: queue.subscriptions.unwrap_or_default(),
            lag_messages: queue.lag_messages.unwrap_or_default(),
            lag_partial: queue.lag_partial.unwrap_or_default(),
            dead_letters: queue.dead_letters.unwrap_or_default(),
        }
    }
}

impl QueueStatus {
    /// For the command line, which also needs the Thrift struct.
    #[doc(hidden)]
    pub fn read(queue: TQueueStatus) -> Result<Self, Error> {
        let partitions = queue.partitions.unwrap_or_default().into_iter().map(PartitionStatus::read);
        let subscriptions = queue.subscriptions.unwrap_or_default().into_iter().map(SubscriptionStatus::read);
        Ok(Self {
            name: text(queue.name),
            state: queue.state.unwrap_or_default(),
            partitions: partitions.collect::<Result<_, _>>()?,
            subscriptions: subscriptions.collect::<Result<_, _>>()?,
            delayed_messages: queue.delayed_messages.unwrap_or_default(),
            delayed_bytes: queue.delayed_bytes.unwrap_or_default(),
            schedules: queue.schedules.unwrap_or_default(),
            dead_letters: queue.dead_letters.unwrap_or_default(),
            oldest_dead_letters: queue.oldest_dead_letters.unwrap_or_default(),
            warnings: queue.warnings.unwrap_or_default(),
        })
    }
}

impl PartitionStatus {
    fn read(partition: TPartitionStatus) -> Result<Self, Error> {
        Ok(Self {
            partition: partition.partition.unwrap_or_default(),
            owner: partition.owner.unwrap_or_default(),
            state: partition.state.unwrap_or_default(),
            first_id: partition.first_i_d.as_deref().map(id).transpose()?,
            last_id: partition.last_i_d.as_deref().map(id).transpose()?,
            messages: partition.messages.unwrap_or_default(),
            bytes: partition.bytes.unwrap_or_default(),
            reason: partition.reason.filter(|reason| !reason.is_empty()),
        })
    }
}

impl SubscriptionStatus {
    /// For the command line, which also needs the Thrift struct.
    #[doc(hidden)]
    pub fn read(status: TSubscriptionStatus) -> Result<Self, Error> {
        let checkpoints = status.checkpoints.unwrap_or_default().into_iter();
        Ok(Self {
            name: text(status.name),
            state: status.state.unwrap_or_default(),
            endpoints: status.endpoints.unwrap_or_default(),
            topics: status.exact_topics.or(status.topics).unwrap_or_default().into_iter().map(Bytes::from).collect(),
            lag_messages: status.lag_messages.unwrap_or_default(),
            lag_exact: status.lag_exact.unwrap_or(true),
            lag_seconds: status.lag_seconds.unwrap_or_default().into_inner(),
            in_flight: status.in_flight.unwrap_or_default(),
            attempts: status.attempts.unwrap_or_default(),
            delivered: status.delivered.unwrap_or_default(),
            failed: status.failed.unwrap_or_default(),
            expired_messages: status.expired_messages.unwrap_or_default(),
            dead_lettered: status.dead_lettered.unwrap_or_default(),
            last_error: status.last_error,
            last_error_time: status.last_error_time,
            checkpoints: checkpoints
                .map(|c| Ok((c.partition.unwrap_or_default(), id(c.id.as_deref().unwrap_or_default())?)))
                .collect::<Result<_, Error>>()?,
            filter: Filter::from_wire(status.filter),
            warnings: status.warnings.unwrap_or_default(),
            blocked_keys: status.blocked_keys.unwrap_or_default().into_iter().map(Bytes::from).collect(),
            blocked_partitions: status
                .blocked_partitions
                .into_iter()
                .flatten()
                .map(BlockedPartition::read)
                .collect::<Result<_, _>>()?,
            keys: status.keys.into_iter().flatten().map(KeyReport::read).collect(),
            tasks: status.tasks.into_iter().flatten().map(TaskReport::read).collect(),
            workers: status.workers.into_iter().flatten().map(WorkerReport::read).collect(),
            connections: status.connections.unwrap_or_default(),
            workload: status.workload.map(Workload::read).unwrap_or_default(),
            total_expired: status.total_expired.unwrap_or_default(),
            total_skipped: status.total_skipped.unwrap_or_default(),
            paused_topics: status.paused_topics.unwrap_or_default().into_iter().map(Bytes::from).collect(),
        })
    }
}

impl BlockedPartition {
    fn read(blocked: TBlockedPartition) -> Result<Self, Error> {
        Ok(Self {
            id: id(&blocked.id.unwrap_or_default())?,
            partition: blocked.partition.unwrap_or_default(),
            attempts: blocked.attempts.unwrap_or_default(),
            cause: blocked.cause.unwrap_or_default(),
            messages: blocked.messages.unwrap_or_default(),
        })
    }
}

impl KeyReport {
    fn read(status: TKeyStatus) -> Self {
        Self {
            key: status.key.unwrap_or_default().into(),
            backlog: status.backlog.unwrap_or_default(),
            backlog_exact: status.backlog_exact.unwrap_or_default(),
            held: status.held,
            wait: status.wait_ms.map(|ms| Duration::from_millis(ms.unsigned_abs())),
        }
    }
}

fn id(text: &str) -> Result<MessageId, Error> {
    text.parse().map_err(|error| Error::bad_reply("a status", error))
}
