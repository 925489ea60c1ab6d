//! Narrows a census to some jobs, as far as their lanes can tell. The caller checks the listed ones against the log.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::ids::{Ordinal, Run, Span};
use crate::lanes::{Lane, Selection};
use crate::tasks::{Topic, TopicId};

/// Which of the selected jobs a census lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// Those that it cannot count by task without their bodies.
    Uncounted,
    /// Those that are not about to become dead letters.
    Uncondemned,
    /// Those that have neither a call nor a wait of their own.
    Queued,
    /// Those that wait for another attempt.
    SetBack,
    /// Those that wait for an operator.
    Blocked,
    Unfinished,
}

#[derive(Debug)]
pub struct Sieve {
    selections: Vec<Selection>,
    listing: Listing,
    counts: BTreeMap<TopicId, (Arc<Topic>, u64)>,
    /// The messages that were in memory at the start. A later write may store them in lanes that did not exist then.
    seen: Vec<Span>,
}

impl Sieve {
    pub const fn new(selections: Vec<Selection>, listing: Listing) -> Self {
        Self { selections, listing, counts: BTreeMap::new(), seen: Vec::new() }
    }

    pub(super) fn exclude(&mut self, runs: impl Iterator<Item = Run>) {
        self.seen = runs.map(Span::of).collect();
        self.seen.sort_unstable();
    }

    pub(super) fn has_seen(&self, id: Ordinal) -> bool {
        self.seen.get(self.seen.partition_point(|span| span.end() <= id)).is_some_and(|span| span.first <= id)
    }

    pub(super) fn take_counts(&mut self) -> Vec<(Arc<Topic>, u64)> {
        std::mem::take(&mut self.counts).into_values().collect()
    }

    /// The ids among which a lane's messages are listed, if any are. The census covers `bounds`.
    pub(super) fn sift(&mut self, lane: &Lane, bounds: Range<Ordinal>) -> Option<Range<Ordinal>> {
        if self.selections.iter().all(|selection| selection.matches_lane(lane) == Some(false)) {
            return None;
        }
        let is_set_back = lane.trouble().is_some() || lane.setback.as_ref().is_some_and(|setback| setback.wait.is_some());
        let set_back_to = if is_set_back { lane.place() + 1 } else { 0 };
        let free_from = lane.dead_to().max(lane.flight.unwrap_or(0));
        match self.listing {
            Listing::Uncounted => self.count(lane, bounds).is_none().then_some(0..Ordinal::MAX),
            Listing::Uncondemned => Some(lane.dead_to()..Ordinal::MAX),
            Listing::Queued => Some(free_from.max(set_back_to)..Ordinal::MAX),
            Listing::SetBack => Some(free_from..set_back_to),
            Listing::Blocked => lane.setback.as_ref().filter(|setback| setback.is_blocked).map(|_| free_from..set_back_to),
            Listing::Unfinished => Some(0..Ordinal::MAX),
        }
    }

    /// Counts a lane whose messages are all selected, and of one task.
    fn count(&mut self, lane: &Lane, bounds: Range<Ordinal>) -> Option<()> {
        let topic = lane.sole_topic()?;
        let end = lane.backlog.end();
        let is_selected = self.selections.iter().any(|one| one.matches_lane(lane) == Some(true) && end <= one.end());
        if !is_selected || lane.first() < bounds.start || end > bounds.end || self.has_seen(end.checked_sub(1)?) {
            return None;
        }
        self.counts.entry(topic.id).or_insert_with(|| (Arc::clone(topic), 0)).1 += lane.backlog.count();
        Some(())
    }
}
