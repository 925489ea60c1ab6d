//! Delayed puts that have not entered their partitions yet.

use bytes::Bytes;
use hqueue_protocol::generated::TDelayedPut;

/// A pending delayed put, from [`Admin::list_delayed`](crate::Admin::list_delayed).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DelayedPut {
    pub handle: String,
    pub partition: i16,
    /// Milliseconds since 1970 UTC.
    pub deliver_at_ms: i64,
    pub messages: i32,
    pub bytes: i64,
    /// The topic of the first message.
    pub topic: Bytes,
}

impl From<TDelayedPut> for DelayedPut {
    fn from(put: TDelayedPut) -> Self {
        Self {
            handle: put.handle.unwrap_or_default(),
            partition: put.partition_i_d.unwrap_or_default(),
            deliver_at_ms: put.deliver_at_ms.unwrap_or_default(),
            messages: put.messages.unwrap_or_default(),
            bytes: put.bytes.unwrap_or_default(),
            topic: put.topic.unwrap_or_default().into(),
        }
    }
}
