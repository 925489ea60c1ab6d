//! The options and the result of [`Queue::publish`](crate::Queue::publish).

use std::time::{Duration, SystemTime};

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored;

/// Makes a put idempotent, delayed, or both.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublishOptions(pub(crate) stored::PublishOptions);

impl PublishOptions {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// A repeat with this key (1 to 255 bytes) within the queue's deduplication window stores nothing and returns the original result.
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<Vec<u8>>) -> Self {
        self.0.idempotency_key = Some(key.into());
        self
    }

    /// Holds the messages for up to a year, by the broker's clock.
    #[must_use]
    pub fn delay(mut self, delay: Duration) -> Self {
        self.0.delay_ms = Some(millis(delay));
        self
    }

    /// Holds the messages until a time up to a year ahead.
    #[must_use]
    pub fn deliver_at(mut self, time: SystemTime) -> Self {
        self.0.deliver_at_ms = Some(millis(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()));
        self
    }
}

/// Rounds up, so that a message is never early. Zero would mean "not delayed" on the wire.
fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX).max(1)
}

/// An acknowledged [`Queue::publish`](crate::Queue::publish).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    pub partition: i16,
    /// In the order of the messages. Empty for delayed messages, which get their ids when they are due.
    pub ids: Vec<MessageId>,
    /// Nothing was stored, and the other fields describe the original put.
    pub duplicate: bool,
    /// Identifies a delayed put, for cancelling it.
    pub handle: Option<String>,
    /// When a delayed put is due, in milliseconds since 1970 UTC.
    pub deliver_at_ms: Option<i64>,
    /// The queue's partition count, or 0 if the broker did not report it.
    pub(crate) partitions: u16,
    pub(crate) forwarded: bool,
}
