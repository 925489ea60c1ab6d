//! Changes to queues and subscribers that are in use.

use std::time::Duration;

use hqueue_protocol::generated::TQueueChanges;

use super::WhenFull;

/// New settings for [`Admin::alter_queue`](super::Admin::alter_queue). `None` keeps the current value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueChanges {
    /// Can only grow.
    pub partitions: Option<i32>,
    pub ttl_seconds: Option<i64>,
    /// 0 removes the limit.
    pub max_bytes: Option<i64>,
    pub when_full: Option<WhenFull>,
    pub keep_unread: Option<bool>,
    /// How long idempotency keys are remembered.
    pub dedup_window: Option<Duration>,
}

impl QueueChanges {
    pub(super) fn to_wire(&self) -> TQueueChanges {
        TQueueChanges {
            partitions: self.partitions,
            ttl_seconds: self.ttl_seconds,
            max_bytes: self.max_bytes,
            when_full: self.when_full.map(|policy| policy.name().to_owned()),
            keep_unread: self.keep_unread,
            dedup_window_ms: self.dedup_window.map(|window| i64::try_from(window.as_millis()).unwrap_or(i64::MAX)),
        }
    }
}
