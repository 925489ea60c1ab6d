//! What a subscriber's record says about messages that it has passed over.

use std::collections::BTreeSet;

use hqueue_protocol::id::MessageId;
use serde::{Deserialize, Serialize};

use crate::topics::TopicsRecord;

/// Keeps the record far below the size limit of a node. A longer list is replaced by "all topics".
const MAX_FORMER_BYTES: usize = 4096;

/// The topics of a subscriber's earlier filters. Their messages were delivered, so they are not missed if the topics return.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerTopics {
    /// Empty means all.
    topics: TopicsRecord,
    /// When the filter last became narrower, in milliseconds since the Unix epoch.
    until: i64,
}

impl FormerTopics {
    /// Adds the topics of a filter that has applied until now. An empty list means all.
    #[must_use]
    pub fn with(earlier: Option<Self>, topics: &[Vec<u8>], until: i64) -> Self {
        let earlier = earlier.map(|earlier| earlier.topics.0);
        let both: BTreeSet<&Vec<u8>> = earlier.iter().flatten().chain(topics).collect();
        let is_all = topics.is_empty()
            || earlier.as_ref().is_some_and(Vec::is_empty)
            || both.iter().map(|topic| topic.len()).sum::<usize>() > MAX_FORMER_BYTES;
        Self { topics: TopicsRecord(if is_all { Vec::new() } else { both.into_iter().cloned().collect() }), until }
    }

    /// Whether an earlier filter may have selected this message.
    #[must_use]
    pub fn covers(&self, id: MessageId, topic: &[u8]) -> bool {
        id.timestamp < self.until && (self.topics.0.is_empty() || self.topics.0.iter().any(|former| former == topic))
    }
}

/// Messages that the subscriber selects, but that were passed before its filter became wider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassedMessages {
    pub partitions: BTreeSet<i16>,
    /// The timestamp and the sequence number of [`position`](Self::position).
    from: (i64, i16),
    /// Until when `status` reports them, in milliseconds since the Unix epoch.
    pub until: i64,
}

impl PassedMessages {
    #[must_use]
    pub fn new(partition: i16, from: MessageId, until: i64) -> Self {
        Self { partitions: BTreeSet::from([partition]), from: (from.timestamp, from.sequence), until }
    }

    /// A seek of the partitions to this id delivers them all, and skips no unfinished message.
    #[must_use]
    pub const fn position(&self) -> MessageId {
        MessageId::new(self.from.0, self.from.1)
    }

    #[must_use]
    pub fn merge(mut self, other: Self) -> Self {
        self.partitions.extend(other.partitions);
        Self { from: self.from.min(other.from), until: self.until.max(other.until), ..self }
    }
}
