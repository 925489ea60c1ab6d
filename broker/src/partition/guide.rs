//! Tells one reader where its messages are, and how many of those that are gone were its own.

use std::ops::Range;
use std::sync::{Arc, Weak};

use hqueue_metadata::{SelectedRun, Selection};
use hqueue_protocol::id::MessageId;

use super::filter::TopicFilter;
use super::readers::{Address, Wake};
use super::waiters::CommitWaiters;
use super::wanted::{End, Outlook, WantedMap};

/// Adds about 200 bytes to a checkpoint node, and covers at least an eighth of a map.
const MAX_STORED_RUNS: usize = 8;

/// Access to one reader's map of its messages. It must not be used under a lock that the reader's [`Wake`] methods take.
#[derive(Clone, Debug)]
pub struct Guide {
    waiters: Weak<CommitWaiters>,
    partition: i16,
    address: Address,
    /// What an earlier map knew. A survey cannot find that out again for messages that are gone.
    stored: Option<Arc<Selection>>,
}

impl Guide {
    pub fn new(waiters: Weak<CommitWaiters>, partition: i16, reader: &impl Wake) -> Self {
        Self { waiters, partition, address: Address::of(reader), stored: None }
    }

    #[must_use]
    pub fn remembering(self, stored: Option<Arc<Selection>>) -> Self {
        Self { stored, ..self }
    }

    /// Whether a survey is extending the map. Whatever the reader scans ahead meanwhile is read twice.
    pub fn is_surveyed(&self) -> bool {
        self.waiters.upgrade().and_then(|waiters| waiters.with(self.partition, |readers| readers.is_surveyed(self.address)))
            == Some(true)
    }

    pub(super) fn outlook(&self, filter: &TopicFilter, from: MessageId) -> Outlook {
        self.with_map(filter, |map, end| map.outlook(from, end)).unwrap_or(Outlook::UNKNOWN)
    }

    /// An upper bound on the wanted messages from this id on, if the map covers them.
    pub(super) fn at_most(&self, filter: &TopicFilter, from: MessageId) -> Option<u64> {
        self.with_map(filter, |map, _| map.at_most(from))?
    }

    /// How many of the messages with these running numbers the filter may have selected. They are at or after `from`, and need not
    /// be stored any more. Where nothing tells, that is all of them.
    pub fn count(&self, filter: &TopicFilter, from: MessageId, numbers: Range<u64>) -> u64 {
        self.runs(filter, from, numbers).iter().map(|(_, _, selected)| selected).sum()
    }

    /// What to store of the messages from this id and running number on.
    pub fn selection(&self, filter: &TopicFilter, from: MessageId, number: u64) -> Option<Selection> {
        let end = self.with_map(filter, |_, (_, next_number)| next_number).filter(|end| *end > number)?;
        let mut runs = self.runs(filter, from, number..end);
        let end = runs.get(MAX_STORED_RUNS).map_or(end, |(start, ..)| *start);
        runs.truncate(MAX_STORED_RUNS);
        runs.shrink_to_fit();
        Some(Selection::new(filter.fingerprint(), number..end, runs))
    }

    /// The runs of the stored selection up to where the map begins, and then those of the map.
    fn runs(&self, filter: &TopicFilter, from: MessageId, numbers: Range<u64>) -> Vec<SelectedRun> {
        let of_map = self.with_map(filter, |map, (_, next_number)| {
            let mapped = map.first_number(from).max(numbers.start).min(numbers.end)..numbers.end;
            (numbers.end <= next_number).then(|| (mapped.start, clip(map.runs(), &mapped)))
        });
        let (mapped_from, later) = of_map.flatten().unwrap_or((numbers.end, Vec::new()));
        let unknown = Selection::default();
        let stored = self.stored.as_deref().filter(|stored| stored.is_for(filter.fingerprint())).unwrap_or(&unknown);
        let mut runs = clip(stored.runs(), &(numbers.start..mapped_from));
        runs.extend(later);
        runs
    }

    fn with_map<T>(&self, filter: &TopicFilter, view: impl FnOnce(&WantedMap, End) -> T) -> Option<T> {
        let waiters = filter.is_selective().then(|| self.waiters.upgrade())??;
        waiters.with(self.partition, |readers| readers.map(self.address, filter).map(|(map, end)| view(map, end)))?
    }
}

/// A run that is partly among `numbers` counts in proportion, so that adjacent ranges add up to the exact number.
fn clip(runs: impl Iterator<Item = SelectedRun>, numbers: &Range<u64>) -> Vec<SelectedRun> {
    let part = |(start, end, selected): SelectedRun| {
        let part = Some(start.max(numbers.start)..end.min(numbers.end)).filter(|part| !part.is_empty())?;
        let before = |number: u64| u128::from(selected) * u128::from(number - start) / u128::from(end - start);
        let inside = u64::try_from(before(part.end) - before(part.start)).ok()?;
        (inside > 0).then_some((part.start, part.end, inside))
    };
    runs.filter_map(part).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_run_add_up_and_what_is_not_covered_is_selected() {
        let selection = Selection::new(0, 10..100, vec![(20, 50, 4)]);
        assert_eq!(clip(selection.runs(), &(7..30)), [(7, 10, 3), (20, 30, 1)]);
        assert_eq!(clip(selection.runs(), &(30..105)), [(30, 50, 3), (100, 105, 5)]);
    }
}
