//! Status together with its diagnostics: warnings, offline reasons and blocked keys.

use std::collections::BTreeMap;

use bytes::Bytes;
use hqueue_protocol::generated::{TClusterStatus, TPartitionStatus, TQueueStatus, TSubscriptionStatus};

use super::status::{ClusterStatus, PartitionStatus, QueueStatus, SubscriptionStatus};
use super::text;
use crate::error::Error;

/// The status of all brokers and queues, with diagnostics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterReport {
    pub status: ClusterStatus,
    /// The release that each online broker runs, by the broker's name.
    pub versions: BTreeMap<String, String>,
    /// Conditions that need an operator's attention.
    pub warnings: Vec<String>,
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
    /// Conditions that need an operator's attention.
    pub warnings: Vec<String>,
    /// With ordering by key: keys whose oldest message is failing. The list may be truncated.
    pub blocked_keys: Vec<Bytes>,
    /// Connections in use, over all endpoints. `None` if the broker does not report them.
    pub connections: Option<i32>,
}

impl ClusterReport {
    pub(super) fn read(mut status: TClusterStatus) -> Self {
        let versions = status.brokers.iter().flatten().filter_map(|b| b.name.clone().zip(b.version.clone())).collect();
        Self { versions, warnings: status.warnings.take().unwrap_or_default(), status: status.into() }
    }
}

impl QueueReport {
    pub(super) fn read(queue: TQueueStatus) -> Result<Self, Error> {
        let partitions = queue.partitions.unwrap_or_default().into_iter().map(PartitionReport::read);
        let subscriptions = queue.subscriptions.unwrap_or_default().into_iter().map(SubscriptionReport::read);
        Ok(Self {
            name: text(queue.name),
            state: queue.state.unwrap_or_default(),
            partitions: partitions.collect::<Result<_, _>>()?,
            subscriptions: subscriptions.collect::<Result<_, _>>()?,
            delayed_messages: queue.delayed_messages.unwrap_or_default(),
            delayed_bytes: queue.delayed_bytes.unwrap_or_default(),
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
    pub(super) fn read(mut status: TSubscriptionStatus) -> Result<Self, Error> {
        Ok(Self {
            warnings: status.warnings.take().unwrap_or_default(),
            blocked_keys: status.blocked_keys.take().unwrap_or_default().into_iter().map(Bytes::from).collect(),
            connections: status.connections,
            status: SubscriptionStatus::read(status)?,
        })
    }
}
