//! Changes to queues and subscribers that are in use.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use hqueue_metadata::Compression;
use hqueue_protocol::generated::{TFilter, TQueueChanges, TSubscriberChanges};

use super::WhenFull;

/// New settings for [`Admin::alter_queue`](super::Admin::alter_queue). `None` keeps the current value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueChanges {
    /// The new number of partitions, which can only grow.
    pub partitions: Option<i32>,
    pub ttl_seconds: Option<i64>,
    /// The size limit in message bytes. 0 removes the limit.
    pub max_bytes: Option<i64>,
    pub when_full: Option<WhenFull>,
    pub keep_unread: Option<bool>,
    /// How long idempotency keys are remembered.
    pub dedup_window: Option<Duration>,
    /// How new messages are stored.
    pub compression: Option<Compression>,
}

impl QueueChanges {
    pub(super) fn to_wire(&self) -> TQueueChanges {
        TQueueChanges {
            partitions: self.partitions,
            ttl_seconds: self.ttl_seconds,
            max_bytes: self.max_bytes,
            when_full: self.when_full.map(|policy| policy.name().to_owned()),
            keep_unread: self.keep_unread,
            compression: self.compression.map(|compression| compression.name().to_owned()),
            dedup_window_ms: self.dedup_window.map(|window| i64::try_from(window.as_millis()).unwrap_or(i64::MAX)),
        }
    }
}

/// New settings for [`Admin::change_subscriber`](super::Admin::change_subscriber). `None` keeps the current list.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubscriberChanges {
    /// Thrift addresses or webhook URLs. Empty: the subscriber pulls or registers.
    pub addresses: Option<Vec<String>>,
    /// Replaces the topics, and removes the prefixes unless `topic_prefixes` is set. With neither, all topics are delivered.
    pub topics: Option<Vec<Bytes>>,
    pub topic_prefixes: Option<Vec<Bytes>>,
    /// Headers that a message must have, with exactly these values.
    pub match_headers: Option<BTreeMap<String, Vec<u8>>>,
    /// Webhook signing secrets (`whsec_...`). Empty: requests are not signed.
    pub secrets: Option<Vec<String>>,
    /// As in [`SubscriberSpec`](super::SubscriberSpec). Options that are not named keep their values.
    pub options: BTreeMap<String, String>,
    /// Options that the operator no longer chooses. Each gets its value in the code of the consumer that started last, or its
    /// default, and follows later deployments.
    pub reset_options: Vec<String>,
}

impl SubscriberChanges {
    pub(super) fn to_wire(&self) -> TSubscriberChanges {
        TSubscriberChanges {
            addresses: self.addresses.clone(),
            topics: self.topics.as_ref().map(|topics| topics.iter().map(|topic| topic.to_vec()).collect()),
            options: Some(self.options.clone()),
            reset_options: (!self.reset_options.is_empty()).then(|| self.reset_options.clone()),
            secrets: self.secrets.clone(),
            filter: (self.topic_prefixes.is_some() || self.match_headers.is_some()).then(|| TFilter {
                topic_prefixes: self.topic_prefixes.as_ref().map(|all| all.iter().map(|prefix| prefix.to_vec()).collect()),
                headers: self.match_headers.clone(),
                contains: None,
            }),
        }
    }
}

impl fmt::Debug for SubscriberChanges {
    /// Leaves out the secrets, and the addresses and the values of options, which can contain some.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubscriberChanges")
            .field("topics", &self.topics)
            .field("topic_prefixes", &self.topic_prefixes)
            .field("match_headers", &self.match_headers)
            .field("options", &self.options.keys())
            .field("reset_options", &self.reset_options)
            .finish_non_exhaustive()
    }
}
