//! Subscription options as they are stored, and their defaults. `option_table.rs` has their names, limits and help.

use std::time::Duration;

use hqueue_protocol::wire::{Protocol, Transport};
use serde::{Deserialize, Serialize};

/// How a subscription is served. `docs/options.md` lists the defaults and limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct SubscriptionOptions {
    /// Backoff before the first retry; it doubles with each failure.
    #[serde(with = "milliseconds")]
    pub retry_min: Duration,
    /// Maximum backoff between retries.
    #[serde(with = "milliseconds")]
    pub retry_max: Duration,
    /// Timeout of one call.
    #[serde(with = "milliseconds")]
    pub call_timeout: Duration,
    /// Thrift transport of the endpoint.
    pub transport: TransportChoice,
    /// Thrift protocol of the endpoint.
    pub protocol: ProtocolChoice,
    /// Maximum messages per call; slow handlers get fewer.
    pub batch_messages: u32,
    /// Maximum bytes per call, unless a single message is larger.
    pub batch_bytes: u32,
    /// Failed attempts after which a message is poison.
    pub max_attempts: u32,
    /// What to do with a poison message.
    pub on_poison: OnPoison,
    /// Stop dead-lettering after this many dead letters without a successful call.
    pub max_dead_in_a_row: u32,
    /// Maximum messages in flight, over all endpoints; 0 is unlimited.
    pub window_messages: u32,
    /// Maximum bytes in flight, over all endpoints.
    pub window_bytes: u32,
    /// How long a new message waits to be batched with others.
    #[serde(with = "milliseconds")]
    pub linger: Duration,
    /// Maximum messages per second; 0 is unlimited.
    pub rate_messages: u32,
    /// Maximum bytes per second; 0 is unlimited.
    pub rate_bytes: u32,
    /// Which messages are delivered in order; key uses the hq-key header.
    pub ordering: Ordering,
    /// Calls in flight per partition, with --ordering none.
    pub calls: u32,
    /// How many messages delivery may run ahead of the checkpoint, with --ordering key or none.
    /// The default is what a stored record without it means. A new subscription gets more.
    pub max_span: u32,
}

/// Whether messages of a partition are consumed in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ordering {
    /// One call in flight for a partition.
    #[default]
    Partition,
    /// Several calls in flight. A failing message is retried while the others continue.
    None,
    /// Messages with the same `hq-key` header are in order. Different keys run in parallel.
    Key,
}

/// What becomes of a message that its subscriber fails at again and again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OnPoison {
    /// It goes to the dead-letter queue, and the next one is sent.
    #[default]
    DeadLetter,
    /// Its partition waits until the subscription is resumed.
    Block,
}

impl Default for SubscriptionOptions {
    fn default() -> Self {
        Self {
            retry_min: Duration::from_secs(1),
            retry_max: Duration::from_secs(60),
            call_timeout: Duration::from_secs(30),
            transport: TransportChoice::Auto,
            protocol: ProtocolChoice::Auto,
            batch_messages: 1000,
            batch_bytes: 1024 * 1024,
            max_attempts: 16,
            on_poison: OnPoison::DeadLetter,
            max_dead_in_a_row: 10,
            window_messages: 0,
            window_bytes: 32 * 1024 * 1024,
            linger: Duration::ZERO,
            rate_messages: 0,
            rate_bytes: 0,
            ordering: Ordering::Partition,
            calls: 4,
            max_span: 2000,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TransportChoice {
    #[default]
    Auto,
    Buffered,
    Framed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProtocolChoice {
    #[default]
    Auto,
    Binary,
    Compact,
}

impl TransportChoice {
    #[must_use]
    pub const fn known(self) -> Option<Transport> {
        match self {
            Self::Auto => None,
            Self::Buffered => Some(Transport::Buffered),
            Self::Framed => Some(Transport::Framed),
        }
    }
}

impl ProtocolChoice {
    #[must_use]
    pub const fn known(self) -> Option<Protocol> {
        match self {
            Self::Auto => None,
            Self::Binary => Some(Protocol::Binary),
            Self::Compact => Some(Protocol::Compact),
        }
    }
}

/// Durations are stored as whole milliseconds in the options node.
mod milliseconds {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        u64::deserialize(from).map(Duration::from_millis)
    }
}
