//! Remembers what a backend found out about a backlog, so that the lag of a reader that has not moved costs no further reads.

use std::collections::VecDeque;

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;

use crate::holds::Cutoff;

/// For each partition. The least recently used is dropped.
const MAX_SEARCHES: usize = 128;

/// What is known about the visible messages of some topics, from some id up to and including `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Search {
    pub to: MessageId,
    /// The id and the arrival time of the first one.
    pub first: Option<(MessageId, i64)>,
    /// Its running number.
    pub number: Option<u64>,
    /// How many there are.
    pub count: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Searches(Mutex<VecDeque<Entry>>);

#[derive(Debug)]
struct Entry {
    from: MessageId,
    topics: Vec<Vec<u8>>,
    cutoff: Cutoff,
    search: Search,
}

impl Searches {
    /// Returns an earlier search, unless it used a later cutoff and so may have passed over messages that are visible now.
    pub(super) fn recall(&self, from: MessageId, topics: &[Vec<u8>], cutoff: Cutoff) -> Option<Search> {
        let mut entries = self.0.lock();
        let entry = take(&mut entries, from, topics)?;
        let search = cutoff.includes(entry.cutoff).then_some(entry.search);
        entries.push_back(entry);
        search
    }

    pub(super) fn remember(&self, from: MessageId, topics: &[Vec<u8>], cutoff: Cutoff, search: Search) {
        let mut entries = self.0.lock();
        if take(&mut entries, from, topics).is_none() && entries.len() == MAX_SEARCHES {
            entries.pop_front();
        }
        entries.push_back(Entry { from, topics: topics.to_vec(), cutoff, search });
    }
}

fn take(entries: &mut VecDeque<Entry>, from: MessageId, topics: &[Vec<u8>]) -> Option<Entry> {
    entries.remove(entries.iter().position(|entry| entry.from == from && entry.topics == topics)?)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::engine::{Summary, Truncated, View};

    #[test]
    fn a_search_holds_until_its_first_message_is_gone() {
        let (id, known) = (|ms| MessageId::new(ms, 0), Arc::default());
        let view = |before_ms, last| {
            let summary = Summary { last: Some(id(last)), ..Summary::default() };
            View { partition: 0, summary, cutoff: Cutoff { before_ms, ..Cutoff::NONE }, known: Arc::clone(&known) }
        };
        let search = Search { to: id(30), first: Some((id(20), 15)), number: None, count: Some(3) };
        view(10, 30).remember(id(1), &[], search);
        assert_eq!(view(15, 40).recall(id(1), &[]), Some(search));
        assert_eq!(view(15, 40).recall(id(1), &[b"topic".to_vec()]), None);
        let mut truncated = view(10, 30);
        truncated.summary.gone.truncated = Some(Truncated { to: id(30), number: 3 });
        let mut held = view(10, 30);
        held.cutoff.held_from = id(5);
        for other in [view(16, 30), view(9, 30), view(10, 29), truncated, held] {
            assert_eq!(other.recall(id(1), &[]), None, "{other:?}");
        }
        (100..1000).for_each(|from| view(10, 30).remember(id(from), &[], search));
        assert_eq!(known.searches.0.lock().len(), MAX_SEARCHES);
    }
}
