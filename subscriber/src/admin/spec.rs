//! The settings of new queues and subscribers.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hqueue_metadata::Compression;
use hqueue_protocol::generated::{TQueueSpec, TSubscriberSpec};
use hqueue_protocol::limits::DEFAULT_TTL_SECONDS;
use hqueue_protocol::position::Position;

use crate::subscriber::position_text;

/// The settings of a new queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueSpec {
    pub name: String,
    /// The number of partitions, 1 to 32,767.
    pub partitions: i32,
    /// How long a message is kept, in whole seconds. With 0, it is kept for 7 days, and until every subscriber has finished it.
    pub ttl_seconds: i64,
    /// Configuration keys of the original HQueue, such as `hbase.hqueue.compression`.
    pub configuration: BTreeMap<String, String>,
    /// The size limit in message bytes over all partitions, 1 or more. `None`: no limit.
    pub max_bytes: Option<i64>,
    /// The policy at the size limit.
    pub when_full: WhenFull,
    /// With `DropOldest`: keep unconsumed messages, and reject puts instead.
    pub keep_unread: bool,
    /// How long idempotency keys are remembered: 1 s to 24 h, by default 2 minutes.
    pub dedup_window: Option<Duration>,
    /// How messages are stored. By default they are not compressed.
    pub compression: Option<Compression>,
    /// Restore the stored messages of an earlier queue of this name whose metadata was lost. Every broker that has some of them
    /// must be running. The notices of [`Admin::create_queue`](super::Admin::create_queue) say what was adopted.
    pub adopt: bool,
    /// Marks a queue of [tasks](crate::tasks), so that `hqueue status` warns while it has jobs and no subscriber.
    pub for_jobs: bool,
}

impl QueueSpec {
    pub(super) fn to_wire(&self) -> TQueueSpec {
        TQueueSpec {
            name: Some(self.name.clone().into_bytes()),
            partitions: Some(self.partitions),
            ttl_seconds: Some(if self.ttl_seconds == 0 { DEFAULT_TTL_SECONDS } else { self.ttl_seconds }),
            ttl_is_default: Some(self.ttl_seconds == 0),
            configuration: Some(self.configuration.clone()),
            max_bytes: self.max_bytes,
            // The broker refuses a policy without a limit, so the default policy is left out in that case.
            when_full: (self.max_bytes.is_some() || self.when_full != WhenFull::default())
                .then(|| self.when_full.name().to_owned()),
            keep_unread: self.keep_unread.then_some(true),
            compression: self.compression.map(|compression| compression.name().to_owned()),
            adopt: self.adopt.then_some(true),
            purpose: self.for_jobs.then(|| "jobs".to_owned()),
            dedup_window_ms: self.dedup_window.map(|window| i64::try_from(window.as_millis()).unwrap_or(i64::MAX).max(1)),
        }
    }
}

/// What happens to a put when a queue is at its size limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WhenFull {
    /// Puts are rejected until messages expire or are truncated.
    #[default]
    Reject,
    /// The oldest messages are deleted to make room.
    DropOldest,
}

impl WhenFull {
    /// The policy's name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Reject => "reject",
            Self::DropOldest => "drop_oldest",
        }
    }
}

/// A subscriber to be added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscriberSpec {
    pub name: String,
    /// Thrift addresses or webhook URLs, called until the subscriber is deleted. If empty, the subscriber pulls or registers.
    pub addresses: Vec<String>,
    /// Only messages of these topics. Empty: all.
    pub topics: Vec<Bytes>,
    /// Only these partitions. Empty: all.
    pub partitions: Vec<i16>,
    /// The start position. `None`: the oldest message for `tasks`, `celery` and a queue's first subscriber without conditions on
    /// headers, and after the newest message for any other.
    pub start: Option<Position>,
    /// Options as on the command line, without the dashes: `call-timeout` is `5s`.
    pub options: BTreeMap<String, String>,
}

impl SubscriberSpec {
    pub(super) fn to_wire(&self) -> TSubscriberSpec {
        TSubscriberSpec {
            name: Some(self.name.clone().into_bytes()),
            addresses: Some(self.addresses.clone()),
            topics: Some(self.topics.iter().map(|t| t.to_vec()).collect()),
            partitions: Some(self.partitions.clone()),
            start_position: self.start.map(position_text),
            options: Some(self.options.clone()),
            secrets: None,
            from_consumer: None,
            filter: None,
        }
    }
}
