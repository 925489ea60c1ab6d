//! A message to put, where it should go, and where it was stored.

use bytes::Bytes;
use hqueue_protocol::JobId;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::KEY_HEADER;

/// A message to be put.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewMessage {
    /// 1 to 255 bytes.
    pub topic: Bytes,
    /// 0 bytes to the broker's `max_message_bytes` (4 MiB unless set).
    pub value: Bytes,
    /// Application metadata, stored unchanged.
    pub headers: Vec<(String, Bytes)>,
}

impl NewMessage {
    #[must_use]
    pub fn new(topic: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { topic: topic.into(), value: value.into(), headers: Vec::new() }
    }

    /// Adds a header. Names should be unique; most readers see only the last value of a repeated name.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// The value of the key header, unless it is empty.
    pub(crate) fn key(&self) -> Option<&Bytes> {
        self.headers.iter().rfind(|(name, _)| name == KEY_HEADER).map(|(_, key)| key).filter(|key| !key.is_empty())
    }

    /// Sets the key header, replacing one that was copied from another message.
    pub(crate) fn with_key(mut self, key: Bytes) -> Self {
        self.headers.retain(|(name, _)| name != KEY_HEADER);
        self.header(KEY_HEADER, key)
    }
}

/// Which partition a message is put into.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A random partition, chosen for each put or for each batch of a producer. If the messages have one key in their
    /// [`KEY_HEADER`], its partition.
    Any,
    /// The given partition, numbered from 0.
    Partition(i16),
    /// The partition that a key selects, so messages with the same key stay in order. See [`partition_of_key`](crate::partition_of_key).
    /// The key is stored in the header [`KEY_HEADER`].
    Key(Bytes),
}

/// The partition and id of a stored message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed {
    pub partition: i16,
    pub id: MessageId,
}

impl Placed {
    /// The text to store for [`Queue::status`](crate::Queue::status).
    #[must_use]
    pub fn job_id(&self) -> String {
        JobId::Stored { partition: self.partition, id: self.id }.to_string()
    }
}

/// The partition and ids of a stored batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacedBatch {
    pub partition: i16,
    /// In the order of the messages.
    pub ids: Vec<MessageId>,
}

impl PlacedBatch {
    /// The [job id](Placed::job_id) of each message, in order.
    #[must_use]
    pub fn job_ids(&self) -> Vec<String> {
        self.ids.iter().map(|&id| Placed { partition: self.partition, id }.job_id()).collect()
    }
}
