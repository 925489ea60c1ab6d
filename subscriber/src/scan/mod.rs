//! Reading what is stored.

mod combined;
mod origin;
mod partition;

pub use self::combined::{CombinedPartitionScanner, QueueScanner};
pub use self::partition::PartitionScanner;

use bytes::Bytes;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::{TMessageID, TMessageScan};
use hqueue_protocol::id::MessageId;

/// Which messages a scanner returns. [`Default`]: all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scan {
    /// The start of the range, inclusive. `None`: from the oldest message.
    pub start: Option<MessageId>,
    /// The end of the range, exclusive. `None`: to the newest message.
    pub stop: Option<MessageId>,
    /// Only messages of these topics. Empty: all.
    pub topics: Vec<Bytes>,
}

impl Scan {
    /// All messages.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// Sets the start of the range, inclusive.
    #[must_use]
    pub fn from(mut self, start: MessageId) -> Self {
        self.start = Some(start);
        self
    }

    /// Sets the end of the range, exclusive.
    #[must_use]
    pub fn until(mut self, stop: MessageId) -> Self {
        self.stop = Some(stop);
        self
    }

    /// Adds a topic to the filter.
    #[must_use]
    pub fn topic(mut self, topic: impl Into<Bytes>) -> Self {
        self.topics.push(topic.into());
        self
    }

    fn on_the_wire(&self, start: Option<MessageId>, filter: &Filter) -> TMessageScan {
        let id = |id: MessageId| TMessageID::new(id.timestamp, id.sequence);
        let topics = (!self.topics.is_empty()).then(|| self.topics.iter().map(|t| t.to_vec()).collect());
        TMessageScan { start_i_d: start.map(id), stop_i_d: self.stop.map(id), topics, filter: filter.to_wire() }
    }
}
