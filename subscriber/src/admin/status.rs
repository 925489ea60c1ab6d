//! How things stand.

use bytes::Bytes;
use hqueue_protocol::generated::{TBrokerStatus, TClusterStatus, TPartitionStatus, TQueueSummary, TSubscriptionStatus};
use hqueue_protocol::id::MessageId;

use super::text;
use crate::error::Error;

/// All brokers and queues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterStatus {
    pub brokers: Vec<BrokerStatus>,
    pub queues: Vec<QueueSummary>,
    /// A problem with the metadata store, as seen by the broker that answered.
    pub trouble: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
}

/// Totals for one queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueSummary {
    pub name: String,
    pub partitions: i32,
    /// Partitions without an owner that serves them.
    pub offline: i32,
    pub subscriptions: i32,
    /// The sum over all subscriptions.
    pub lag_messages: i64,
}

/// A queue with its partitions and subscriptions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueueStatus {
    pub name: String,
    /// `enabled` or `disabled`.
    pub state: String,
    pub partitions: Vec<PartitionStatus>,
    pub subscriptions: Vec<SubscriptionStatus>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SubscriptionStatus {
    pub name: String,
    /// `active`, `waiting` (no endpoint), `retrying`, `failing`, `blocked`, `paused` or `broken`; later versions may have more.
    pub state: String,
    /// The address of each endpoint.
    pub endpoints: Vec<String>,
    /// The exact topics. Empty means all, unless the [report](super::SubscriptionReport::filter) has prefixes.
    pub topics: Vec<Bytes>,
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
}

impl From<TClusterStatus> for ClusterStatus {
    fn from(status: TClusterStatus) -> Self {
        Self {
            brokers: status.brokers.unwrap_or_default().into_iter().map(BrokerStatus::from).collect(),
            queues: status.queues.unwrap_or_default().into_iter().map(QueueSummary::from).collect(),
            trouble: status.trouble,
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
        }
    }
}

impl PartitionStatus {
    pub(super) fn read(partition: TPartitionStatus) -> Result<Self, Error> {
        Ok(Self {
            partition: partition.partition.unwrap_or_default(),
            owner: partition.owner.unwrap_or_default(),
            state: partition.state.unwrap_or_default(),
            first_id: partition.first_i_d.as_deref().map(id).transpose()?,
            last_id: partition.last_i_d.as_deref().map(id).transpose()?,
            messages: partition.messages.unwrap_or_default(),
            bytes: partition.bytes.unwrap_or_default(),
        })
    }
}

impl SubscriptionStatus {
    pub(super) fn read(status: TSubscriptionStatus) -> Result<Self, Error> {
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
        })
    }
}

pub(super) fn id(text: &str) -> Result<MessageId, Error> {
    text.parse().map_err(|error| Error::bad_reply("a status", error))
}
