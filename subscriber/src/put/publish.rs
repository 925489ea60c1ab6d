//! The options and the result of [`Queue::publish`](crate::Queue::publish).

use std::fmt;
use std::time::{Duration, SystemTime};

use hqueue_protocol::id::MessageId;
use hqueue_protocol::{JobId, stored};

/// What a named put does if a put with its key and name is pending.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum IfPending {
    /// Takes its place, with the new content and due time.
    #[default]
    Replace,
    /// Stores nothing, and returns the pending put as a duplicate.
    Keep,
}

/// Makes a put idempotent, delayed, named or recurring.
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

    /// Gives a delayed put a name of 1 to 255 bytes. At most one put per key and name is pending, and
    /// [`Queue::cancel_named`](crate::Queue::cancel_named) cancels it. A name excludes a partition and an idempotency key.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.0.naming.get_or_insert_default().name = name.into();
        self
    }

    #[must_use]
    pub fn if_pending(mut self, if_pending: IfPending) -> Self {
        self.0.naming.get_or_insert_default().keep_pending = if_pending == IfPending::Keep;
        self
    }

    /// Repeats a named put of one message at the times of a cron expression with five fields. Declaring the same schedule again
    /// keeps its next time.
    #[must_use]
    pub fn cron(mut self, expression: impl Into<String>) -> Self {
        self.0.naming.get_or_insert_default().cron = Some(expression.into());
        self
    }

    /// The IANA time zone of [`cron`](Self::cron), such as `Europe/Berlin`. The default is UTC.
    #[must_use]
    pub fn time_zone(mut self, zone: impl Into<String>) -> Self {
        self.0.naming.get_or_insert_default().time_zone = Some(zone.into());
        self
    }

    /// Like [`cron`](Self::cron), at an interval from 1 second to 366 days. The first occurrence is one interval after the put.
    #[must_use]
    pub fn every(mut self, interval: Duration) -> Self {
        self.0.naming.get_or_insert_default().every_ms = Some(millis(interval));
        self
    }
}

/// Rounds up, so that a message is never early. Zero would mean "not delayed" on the wire.
fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX).max(1)
}

/// An acknowledged [`Queue::publish`](crate::Queue::publish).
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    pub partition: i16,
    /// In the order of the messages. Empty for delayed messages, which get their ids when they are due.
    pub ids: Vec<MessageId>,
    /// Nothing was stored, and the other fields describe the original put.
    pub duplicate: bool,
    /// Identifies a delayed put, for cancelling it.
    pub handle: Option<String>,
    /// A named put has replaced a pending one, which is never released.
    pub replaced: bool,
    /// When a delayed put is due, in milliseconds since 1970 UTC.
    pub deliver_at_ms: Option<i64>,
    /// The queue's partition count, or 0 if the broker did not report it.
    pub(crate) partitions: u16,
    pub(crate) forwarded: bool,
}

impl Published {
    /// The text to store for [`Tasks::status`](crate::tasks::Tasks::status) or [`Queue::status`](crate::Queue::status). It is safe in a URL.
    ///
    /// It identifies the put's first message, and is empty if the put had none.
    #[must_use]
    pub fn job_id(&self) -> String {
        let stored = self.ids.first().map(|&id| JobId::Stored { partition: self.partition, id }.to_string());
        self.handle.clone().or(stored).unwrap_or_default()
    }
}

impl fmt::Debug for Published {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { partition, ids, duplicate, handle, replaced, deliver_at_ms, partitions, forwarded } = self;
        f.debug_struct("Published")
            .field("partition", partition)
            .field("ids", ids)
            .field("duplicate", duplicate)
            .field("handle", handle)
            .field("replaced", replaced)
            .field("deliver_at_ms", deliver_at_ms)
            .field("partitions", partitions)
            .field("forwarded", forwarded)
            .field("job_id", &self.job_id())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_receipt_has_the_job_id() {
        let receipt = Published { partition: 3, ids: vec![MessageId::new(1_700_000_000_000, 12)], ..Published::default() };
        assert!(format!("{receipt:?}").ends_with(r#"job_id: "3-1700000000000-12" }"#), "{receipt:?}");
    }
}
