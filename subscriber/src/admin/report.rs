//! Status together with its diagnostics: warnings, offline reasons and blocked keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::{
    TBlockedPartition, TClusterStatus, TKeyStatus, TPartitionStatus, TQueueStatus, TSubscriptionStatus,
};
use hqueue_protocol::id::MessageId;

use super::status::{ClusterStatus, PartitionStatus, QueueStatus, SubscriptionStatus, id};
use super::task_report::{TaskReport, WorkerReport};
use super::text;
use super::workload::Workload;
use crate::error::Error;

/// The status of all brokers and queues, with diagnostics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterReport {
    pub status: ClusterStatus,
    /// The release that each online broker runs, by the broker's name.
    pub versions: BTreeMap<String, String>,
    /// The number of stored dead letters, by queue and subscriber.
    pub dead_letters: BTreeMap<String, BTreeMap<String, i64>>,
    /// Conditions that need an operator's attention.
    pub warnings: Vec<String>,
    /// The caller lacks the grant `monitor:*`, so only some queues and their warnings are included.
    pub is_partial: bool,
    /// The queues whose lag leaves out partitions that are offline, still opening or unreadable.
    pub partial_lags: BTreeSet<String>,
}

/// The status of a queue, with diagnostics.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct QueueReport {
    pub name: String,
    /// `enabled` or `disabled`.
    pub state: String,
    pub partitions: Vec<PartitionReport>,
    pub subscriptions: Vec<SubscriptionReport>,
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

/// The status of a partition, with diagnostics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionReport {
    pub status: PartitionStatus,
    /// Why the partition is offline or rejects puts.
    pub reason: Option<String>,
}

/// The status of a subscription, with diagnostics.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct SubscriptionReport {
    pub status: SubscriptionStatus,
    /// The topic prefixes and headers that go with the topics in `status`.
    pub filter: Filter,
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
    /// Connections in use, over all endpoints. `None` if the broker does not report them.
    pub connections: Option<i32>,
    /// Unfinished messages that the TTL or the size limit has removed. From 0.1.4 on, brokers keep this count across restarts.
    pub total_expired: i64,
    /// Unfinished messages that a seek, a new filter, a truncation or a task's policy has skipped.
    pub total_skipped: i64,
    /// See [`Admin::pause_topics`](super::Admin::pause_topics).
    pub paused_topics: Vec<Bytes>,
    /// `None` if the broker is older than 0.1.4.
    pub workload: Option<Workload>,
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

impl ClusterReport {
    /// Not part of the stable API.
    #[doc(hidden)]
    pub fn read(mut status: TClusterStatus) -> Self {
        let versions = status.brokers.iter().flatten().filter_map(|b| b.name.clone().zip(b.version.clone())).collect();
        let queues = status.queues.iter_mut().flatten();
        let dead_letters = queues.filter_map(|queue| Some((text(queue.name.clone()), queue.dead_letters.take()?))).collect();
        let is_partial = status.partial == Some(true);
        let uncounted = status.queues.iter().flatten().filter(|queue| queue.lag_partial == Some(true));
        let partial_lags = uncounted.map(|queue| text(queue.name.clone())).collect();
        Self {
            versions,
            dead_letters,
            is_partial,
            partial_lags,
            warnings: status.warnings.take().unwrap_or_default(),
            status: status.into(),
        }
    }
}

impl QueueReport {
    /// Not part of the stable API.
    #[doc(hidden)]
    pub fn read(queue: TQueueStatus) -> Result<Self, Error> {
        let partitions = queue.partitions.unwrap_or_default().into_iter().map(PartitionReport::read);
        let subscriptions = queue.subscriptions.unwrap_or_default().into_iter().map(SubscriptionReport::read);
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

impl From<QueueReport> for QueueStatus {
    fn from(report: QueueReport) -> Self {
        Self {
            name: report.name,
            state: report.state,
            partitions: report.partitions.into_iter().map(|partition| partition.status).collect(),
            subscriptions: report.subscriptions.into_iter().map(|subscription| subscription.status).collect(),
        }
    }
}

impl PartitionReport {
    fn read(mut status: TPartitionStatus) -> Result<Self, Error> {
        Ok(Self { reason: status.reason.take().filter(|reason| !reason.is_empty()), status: PartitionStatus::read(status)? })
    }
}

impl SubscriptionReport {
    /// Not part of the stable API.
    #[doc(hidden)]
    pub fn read(mut status: TSubscriptionStatus) -> Result<Self, Error> {
        Ok(Self {
            filter: Filter::from_wire(status.filter.take()),
            warnings: status.warnings.take().unwrap_or_default(),
            blocked_keys: status.blocked_keys.take().unwrap_or_default().into_iter().map(Bytes::from).collect(),
            blocked_partitions: status
                .blocked_partitions
                .take()
                .into_iter()
                .flatten()
                .map(BlockedPartition::read)
                .collect::<Result<_, _>>()?,
            keys: status.keys.take().into_iter().flatten().map(KeyReport::read).collect(),
            tasks: status.tasks.take().into_iter().flatten().map(TaskReport::read).collect(),
            workers: status.workers.take().into_iter().flatten().map(WorkerReport::read).collect(),
            connections: status.connections,
            workload: status.workload.take().map(Workload::read),
            total_expired: status.total_expired.or(status.expired_messages).unwrap_or_default(),
            total_skipped: status.total_skipped.unwrap_or_default(),
            paused_topics: status.paused_topics.take().unwrap_or_default().into_iter().map(Bytes::from).collect(),
            status: SubscriptionStatus::read(status)?,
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
