//! Subscription options, each with its effect, unit, default and limits.

use std::time::Duration;

use hqueue_protocol::text::{is_keyword, keyword, trim};
use hqueue_protocol::wire::{Protocol, Transport};
use hqueue_protocol::{duration, size};
use serde::{Deserialize, Serialize};

pub(crate) const MAX_SPAN: u32 = 1_000_000;

/// How a subscription is served.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct SubscriptionOptions {
    /// Backoff before the first retry; it doubles with each failure. Default 1 s, 10 ms to `retry-max`.
    #[serde(with = "milliseconds")]
    pub retry_min: Duration,
    /// Maximum backoff between retries. Default 60 s, at most 24 h.
    #[serde(with = "milliseconds")]
    pub retry_max: Duration,
    /// Timeout of one call. Default 30 s, 100 ms to 1 h.
    #[serde(with = "milliseconds")]
    pub call_timeout: Duration,
    /// Thrift transport of the endpoint. Default auto.
    pub transport: TransportChoice,
    /// Thrift protocol of the endpoint. Default auto.
    pub protocol: ProtocolChoice,
    /// Maximum messages per call; slow handlers get fewer. Default 1,000, 1 to 100,000.
    pub batch_messages: u32,
    /// Maximum bytes per call, unless a single message is larger. Default 1,048,576, 1,024 to 16,000,000.
    pub batch_bytes: u32,
    /// Failed attempts after which a message is poison. Default 16, 1 to 1,000,000.
    pub max_attempts: u32,
    /// What to do with a poison message. Default dead-letter.
    pub on_poison: OnPoison,
    /// Stop dead-lettering after this many dead letters without a successful call. Default 10, 1 to 1,000,000.
    pub max_dead_in_a_row: u32,
    /// Maximum messages in flight, over all endpoints; 0 is unlimited. Default 0, at most 10,000,000.
    pub window_messages: u32,
    /// Maximum bytes in flight, over all endpoints. Default 33,554,432, 1,024 to 1,073,741,824.
    pub window_bytes: u32,
    /// How long a new message waits to be batched with others. Default 0, at most 5 s.
    #[serde(with = "milliseconds")]
    pub linger: Duration,
    /// Maximum messages per second; 0 is unlimited. Default 0.
    pub rate_messages: u32,
    /// Maximum bytes per second; 0 is unlimited. Default 0.
    pub rate_bytes: u32,
    /// Which messages are delivered in order; key uses the hq-key header. Default partition.
    pub ordering: Ordering,
    /// Calls in flight per partition, with --ordering none. Default 4, 1 to 16.
    pub calls: u32,
    /// How many messages delivery may run ahead of the checkpoint, with --ordering key or none; 1 to 1,000,000.
    /// Default 2,000, which is what a stored record without it means. A new subscription gets 1,000,000.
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

/// The names of all options, as written on the command line.
pub const OPTION_NAMES: &[&str] = &[
    "retry-min",
    "retry-max",
    "call-timeout",
    "transport",
    "protocol",
    "batch-messages",
    "batch-bytes",
    "max-attempts",
    "on-poison",
    "max-dead-in-a-row",
    "window-messages",
    "window-bytes",
    "linger",
    "rate-messages",
    "rate-bytes",
    "ordering",
    "calls",
    "max-span",
    "connections",
    "webhook-format",
];

/// An invalid option.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    #[error("unknown option {0:?}; the options are {names}", names = OPTION_NAMES.join(", "))]
    Unknown(String),
    #[error("invalid value {value:?} for {name}: expected {wanted}")]
    BadValue { name: String, value: String, wanted: &'static str },
    #[error("retry-min ({min:?}) is longer than retry-max ({max:?})")]
    RetryOrder { min: Duration, max: Duration },
}

impl SubscriptionOptions {
    /// Sets one option from its text. Names and keywords ignore letter case.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), OptionError> {
        use {ProtocolChoice as P, TransportChoice as T};
        let bad = |wanted| OptionError::BadValue { name: name.to_owned(), value: value.to_owned(), wanted };
        let number =
            |min: u32, max, wanted| trim(value).parse().ok().filter(|n| (min..=max).contains(n)).ok_or_else(|| bad(wanted));
        let bytes = |min: u32, max, wanted| {
            size::parse(value)
                .ok()
                .and_then(|n| u32::try_from(n).ok())
                .filter(|n| (min..=max).contains(n))
                .ok_or_else(|| bad(wanted))
        };
        // Truncated to what is stored.
        let time = |min_ms: u64, max_ms, wanted| {
            let ms = duration::parse(value).ok().and_then(|time| u64::try_from(time.as_millis()).ok());
            ms.filter(|ms| (min_ms..=max_ms).contains(ms)).map(Duration::from_millis).ok_or_else(|| bad(wanted))
        };
        match OPTION_NAMES.iter().copied().find(|known| is_keyword(name, known)).unwrap_or_default() {
            "retry-min" => self.retry_min = time(10, 86_400_000, "a duration from 10ms to 24h")?,
            "retry-max" => self.retry_max = time(10, 86_400_000, "a duration from 10ms to 24h")?,
            "call-timeout" => self.call_timeout = time(100, 3_600_000, "a duration from 100ms to 1h")?,
            "linger" => self.linger = time(0, 5000, "a duration from 0ms to 5s")?,
            "batch-messages" => self.batch_messages = number(1, 100_000, "a number from 1 to 100000")?,
            "batch-bytes" => self.batch_bytes = bytes(1024, 16_000_000, "a size from 1024 to 16000000 bytes")?,
            "max-attempts" => self.max_attempts = number(1, 1_000_000, "a number from 1 to 1000000")?,
            "max-dead-in-a-row" => self.max_dead_in_a_row = number(1, 1_000_000, "a number from 1 to 1000000")?,
            "window-messages" => self.window_messages = number(0, 10_000_000, "a number from 0 to 10000000")?,
            "window-bytes" => self.window_bytes = bytes(1024, 1 << 30, "a size from 1024 to 1073741824 bytes")?,
            "rate-messages" => self.rate_messages = number(0, u32::MAX, "a number from 0 to 4294967295")?,
            "rate-bytes" => self.rate_bytes = bytes(0, u32::MAX, "a size from 0 to 4294967295 bytes")?,
            "calls" => self.calls = number(1, 16, "a number from 1 to 16")?,
            "max-span" => self.max_span = number(1, MAX_SPAN, "a number from 1 to 1000000")?,
            "transport" => {
                let choices = [("auto", T::Auto), ("buffered", T::Buffered), ("framed", T::Framed)];
                self.transport = keyword(value, &choices).ok_or_else(|| bad("auto, buffered or framed"))?;
            }
            "protocol" => {
                let choices = [("auto", P::Auto), ("binary", P::Binary), ("compact", P::Compact)];
                self.protocol = keyword(value, &choices).ok_or_else(|| bad("auto, binary or compact"))?;
            }
            "on-poison" => {
                let choices = [("dead-letter", OnPoison::DeadLetter), ("block", OnPoison::Block)];
                self.on_poison = keyword(value, &choices).ok_or_else(|| bad("dead-letter or block"))?;
            }
            "ordering" => {
                let choices = [("partition", Ordering::Partition), ("key", Ordering::Key), ("none", Ordering::None)];
                self.ordering = keyword(value, &choices).ok_or_else(|| bad("partition, key or none"))?;
            }
            _ => return Err(OptionError::Unknown(name.to_owned())),
        }
        Ok(())
    }

    /// Validates every option's limits, and the rules between options.
    pub fn check(&self) -> Result<(), OptionError> {
        let mut probe = Self::default();
        for (name, value) in self.limited() {
            probe.set(name, &value)?;
        }
        if self.retry_min > self.retry_max {
            return Err(OptionError::RetryOrder { min: self.retry_min, max: self.retry_max });
        }
        Ok(())
    }

    /// The options that have limits, as texts.
    pub(crate) fn limited(&self) -> [(&'static str, String); 13] {
        let duration = duration::format;
        [
            ("retry-min", duration(self.retry_min)),
            ("retry-max", duration(self.retry_max)),
            ("call-timeout", duration(self.call_timeout)),
            ("batch-messages", self.batch_messages.to_string()),
            ("batch-bytes", self.batch_bytes.to_string()),
            ("max-attempts", self.max_attempts.to_string()),
            ("max-dead-in-a-row", self.max_dead_in_a_row.to_string()),
            ("window-messages", self.window_messages.to_string()),
            ("window-bytes", self.window_bytes.to_string()),
            ("linger", duration(self.linger)),
            ("calls", self.calls.to_string()),
            ("max-span", self.max_span.to_string()),
            ("rate-messages", self.rate_messages.to_string()),
        ]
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
