//! Subscription options as they are stored, and their defaults. `option_table.rs` has their names, limits and help.

use std::collections::BTreeSet;
use std::ops::Not;
use std::time::Duration;

use hqueue_protocol::filter::Filter;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::options::{OnPoison, Ordering, ProtocolChoice, TransportChoice};
use crate::rate::Rate;

/// The value of `calls` in a record that lacks it, or that has `unlimited-calls`.
pub(crate) const DEFAULT_CALLS: u32 = 4;
const DEFAULT_MAX_RUN_TIME: Duration = Duration::from_secs(3600);
/// Outlasts a long pause of a worker's runtime, and the time in which a restarted broker's address becomes reachable.
const DEFAULT_WORKER_TIMEOUT: Duration = Duration::from_secs(30);
/// Outlasts a deployment or a restart of the endpoint's machine, which nobody has to be told about.
const DEFAULT_NOTIFY_AFTER: Duration = Duration::from_secs(15 * 60);

/// How a subscription is served. `docs/options.md` lists the defaults and limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct SubscriptionConfig {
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
    /// The conditions that go with the subscription's topics. The record stores them beside the options.
    #[serde(skip)]
    pub filter: Filter,
    /// Not an option, so that no change of the options ends a pause. The record stores it beside them.
    #[serde(skip)]
    pub paused_topics: BTreeSet<Vec<u8>>,
    /// Connections per endpoint. A record without it gets one connection, or `calls` for unordered delivery, or `auto` for key ordering.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<Connections>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook_format: Option<WebhookFormat>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signature_prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub destinations: Option<Destinations>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notify: Option<String>,
    #[serde(rename = "notify-after", skip_serializing_if = "Option::is_none")]
    pub notify_after_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notify_on: Option<NotifyOn>,
    #[serde(rename = "max-run-time", skip_serializing_if = "Option::is_none")]
    pub max_run_time_ms: Option<u64>,
    #[serde(rename = "worker-timeout", skip_serializing_if = "Option::is_none")]
    pub worker_timeout_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub give_up_after: Option<GiveUpAfter>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_per_key: Option<Rate>,
    /// This and `keyless` have no effect unless the ordering is `key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrency_per_key: Option<Concurrency>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keyless: Option<Keyless>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<History>,
    /// A rate per minute or hour. It counts only while `rate_messages` has the same rate, rounded up to messages per second.
    #[serde(rename = "exact-rate-messages", skip_serializing_if = "Option::is_none")]
    pub exact_rate: Option<Rate>,
    /// It counts only while `calls` has its default.
    #[serde(rename = "unlimited-calls", skip_serializing_if = "Not::not")]
    pub has_unlimited_calls: bool,
}

impl Default for SubscriptionConfig {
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
            calls: DEFAULT_CALLS,
            max_span: 2000,
            filter: Filter::default(),
            paused_topics: BTreeSet::new(),
            connections: None,
            webhook_format: None,
            signature_prefix: None,
            destinations: None,
            notify: None,
            notify_after_ms: None,
            notify_on: None,
            max_run_time_ms: None,
            worker_timeout_ms: None,
            give_up_after: None,
            rate_per_key: None,
            concurrency_per_key: None,
            keyless: None,
            history: None,
            exact_rate: None,
            has_unlimited_calls: false,
        }
    }
}

/// How long the store keeps what became of a subscriber's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum History {
    Ttl,
    None,
}

/// Which unsuccessful calls count towards an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NotifyOn {
    Any,
    Errors,
}

/// The body of a webhook request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    /// The value of one message.
    #[default]
    Raw,
    /// A batch of messages.
    Json,
}

/// When an unfinished message becomes a dead letter because of its age. Stored as the text of the option.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "String")]
pub enum GiveUpAfter {
    /// The message waits until it expires.
    #[default]
    Never,
    /// Shortly before the message expires.
    Ttl,
    /// At this age, or like `Ttl` if that is sooner.
    Age(Duration),
}

/// The addresses that a subscription's endpoints may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Destinations {
    Any,
    Public,
}

/// How many calls a key may have at once. Stored as `"unlimited"` or a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "Value")]
pub struct Concurrency(pub u32);

impl Concurrency {
    pub(crate) const UNLIMITED: Self = Self(u32::MAX);
}

impl From<Concurrency> for Value {
    fn from(limit: Concurrency) -> Self {
        if limit == Concurrency::UNLIMITED { "unlimited".into() } else { limit.0.into() }
    }
}

/// How key ordering treats messages without a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Keyless {
    Ordered,
    Parallel,
}

impl SubscriptionConfig {
    /// The defaults of a subscription that is being created. `default()` is what an empty stored record means.
    #[must_use]
    pub fn for_new_subscription() -> Self {
        Self { max_span: 1_000_000, connections: Some(Connections::Auto), has_unlimited_calls: true, ..Self::default() }
    }

    /// Whether the broker may dial only globally routable addresses for it: the `destinations` option.
    #[must_use]
    pub fn is_public_only(&self) -> bool {
        self.destinations == Some(Destinations::Public)
    }

    /// The prefix, in lower case, under which a webhook request repeats its id, timestamp and signature: the `signature-prefix` option.
    #[must_use]
    pub fn signature_prefix(&self) -> Option<&str> {
        self.signature_prefix.as_deref()
    }

    /// The queue that gets the events about its outages: the `notify` option.
    #[must_use]
    pub fn notify_queue(&self) -> Option<&str> {
        self.notify.as_deref()
    }

    /// How long an outage lasts before it is announced: the `notify-after` option.
    #[must_use]
    pub fn notify_after(&self) -> Duration {
        self.notify_after_ms.map_or(DEFAULT_NOTIFY_AFTER, Duration::from_millis)
    }

    /// Whether an endpoint that is busy or rejects a message counts as working: the `notify-on` option.
    #[must_use]
    pub fn notifies_only_on_errors(&self) -> bool {
        self.notify_on == Some(NotifyOn::Errors)
    }

    /// How long a worker may hold a job: the `max-run-time` option.
    #[must_use]
    pub fn run_time_limit(&self) -> Duration {
        self.max_run_time_ms.map_or(DEFAULT_MAX_RUN_TIME, Duration::from_millis)
    }

    /// How long a silent worker keeps its jobs: the `worker-timeout` option.
    #[must_use]
    pub fn worker_timeout(&self) -> Duration {
        self.worker_timeout_ms.map_or(DEFAULT_WORKER_TIMEOUT, Duration::from_millis)
    }

    /// The age at which an unfinished message becomes a dead letter: the `give-up-after` option.
    #[must_use]
    pub fn give_up_after(&self) -> GiveUpAfter {
        self.give_up_after.unwrap_or_default()
    }

    /// The time between two messages of a key, if the `rate-per-key` option sets a limit.
    #[must_use]
    pub fn key_interval(&self) -> Option<Duration> {
        self.rate_per_key?.interval()
    }

    /// The most calls that a key may have at once: the `concurrency-per-key` option. `u32::MAX` means no limit.
    ///
    /// It is 1 unless the ordering is `key`.
    #[must_use]
    pub fn concurrency_per_key(&self) -> u32 {
        self.concurrency_per_key.filter(|_| self.ordering == Ordering::Key).map_or(1, |limit| limit.0)
    }

    /// Whether the `history` option is `ttl`. Without the option, that depends on the kind of subscriber.
    #[must_use]
    pub fn keeps_history(&self) -> Option<bool> {
        self.history.map(|history| history == History::Ttl)
    }

    /// Whether the ordering is `key` and messages without a key run in parallel: the `keyless` option.
    #[must_use]
    pub fn is_keyless_parallel(&self) -> bool {
        self.ordering == Ordering::Key && self.keyless == Some(Keyless::Parallel)
    }

    /// Whether either of those two options lets messages run at once that key ordering alone would not.
    #[must_use]
    pub fn relaxes_key_order(&self) -> bool {
        self.concurrency_per_key() > 1 || self.is_keyless_parallel()
    }

    /// The average time between two messages, if the `rate-messages` option sets a limit.
    #[must_use]
    pub fn message_interval(&self) -> Option<Duration> {
        self.slow_rate().unwrap_or(Rate { messages: self.rate_messages, seconds: 1 }).interval()
    }

    pub(crate) fn slow_rate(&self) -> Option<Rate> {
        self.exact_rate.filter(|rate| rate.per_second() == self.rate_messages)
    }

    /// The most unordered calls in flight per partition, or `None` if the `calls` option is `unlimited`.
    #[must_use]
    pub fn call_limit(&self) -> Option<u32> {
        Some(self.calls).filter(|calls| !self.has_unlimited_calls || *calls != DEFAULT_CALLS)
    }
}

/// How many connections a broker may open to one endpoint. Stored as `"auto"` or a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "Value")]
pub enum Connections {
    /// As many as improve throughput.
    Auto,
    /// 1 to [`MAX_CONNECTIONS`](crate::MAX_CONNECTIONS).
    Fixed(u16),
}

impl From<Connections> for Value {
    fn from(connections: Connections) -> Self {
        match connections {
            Connections::Auto => "auto".into(),
            Connections::Fixed(n) => n.into(),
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
