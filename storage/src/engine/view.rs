//! The committed state of a partition.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;

use super::{Gone, Known, Search};
use crate::holds::Cutoff;
use crate::store::{Committed, MissingReason};

/// What an owner hands to the next one. It outlives the partition's messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The last id that was published.
    pub last: Option<MessageId>,
    /// The running number of the next message.
    pub next_number: u64,
    /// The stored size of all messages so far.
    pub bytes: u64,
    /// The stored size of the largest message so far.
    pub largest: u32,
    pub latest_arrival_ms: i64,
    /// Arrival times rise with the ids only from here on, because the clock was set back.
    pub disordered_to: Option<MessageId>,
    pub gone: Gone,
}

impl Summary {
    #[must_use]
    pub const fn committed(&self) -> Committed {
        Committed { last: self.last, next_number: self.next_number }
    }

    /// The mean stored size of a message.
    #[must_use]
    pub fn mean_bytes(&self) -> u64 {
        self.bytes.checked_div(self.next_number).unwrap_or(0)
    }
}

/// A snapshot for one read. It shows the messages up to [`Summary::last`] that it does not [hide](Self::hides).
#[derive(Debug)]
pub struct View {
    pub partition: i16,
    pub summary: Summary,
    pub cutoff: Cutoff,
    pub known: Arc<Known>,
}

impl View {
    /// Why a stored message must not be returned.
    #[must_use]
    pub fn hides(&self, id: MessageId, arrival_ms: i64) -> Option<MissingReason> {
        self.summary.gone.why(id, arrival_ms, self.cutoff)
    }

    /// An earlier search whose first message is still the first that this view shows.
    #[must_use]
    pub fn recall(&self, from: MessageId, topics: &[Vec<u8>]) -> Option<Search> {
        let search = self.known.searches.recall(from, topics, self.cutoff)?;
        let is_hidden = search.first.is_some_and(|(id, arrival_ms)| self.hides(id, arrival_ms).is_some());
        (Some(search.to) <= self.summary.last && !is_hidden).then_some(search)
    }

    pub fn remember(&self, from: MessageId, topics: &[Vec<u8>], search: Search) {
        self.known.searches.remember(from, topics, self.cutoff, search);
    }
}
