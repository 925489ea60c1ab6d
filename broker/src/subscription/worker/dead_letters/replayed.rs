//! The messages that have succeeded when they ran again or were cancelled, until the dead letters that they may have are removed.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use hqueue_metadata::Replayed;
use hqueue_protocol::id::MessageId;

/// Half a megabyte, which fills up only while the dead-letter queue does not answer. The letters of further messages stay.
const MAX_RUNS: usize = 16_384;
/// About as many ids as a redrive removes with one request.
pub(super) const PAGE_IDS: usize = 4096;

/// Runs of consecutive ids, in the order of their results.
#[derive(Debug, Default)]
pub(super) struct ReplayedIds(VecDeque<RangeInclusive<MessageId>>);

impl ReplayedIds {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, id: MessageId) -> bool {
        self.0.iter().any(|run| run.contains(&id))
    }

    pub fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<RangeInclusive<MessageId>>()
    }

    /// Adds those of the consumed runs that belong to the replay.
    pub fn add(&mut self, runs: &[RangeInclusive<MessageId>], replay: Replayed) {
        let replayed = runs.iter().filter(|run| run.start().timestamp <= replay.at && run.end().timestamp >= replay.from);
        self.0.extend(replayed.take(MAX_RUNS.saturating_sub(self.0.len())).cloned());
    }

    /// The ids of the first runs, and the number of those runs.
    pub(super) fn page(&self) -> (Vec<MessageId>, usize) {
        let mut ids = Vec::new();
        let mut runs = 0;
        while let Some(run) = self.0.get(runs).filter(|_| ids.len() < PAGE_IDS) {
            ids.extend(std::iter::successors(Some(*run.start()), |id| (id < run.end()).then(|| id.successor())));
            runs += 1;
        }
        (ids, runs)
    }

    pub(super) fn remove_first(&mut self, runs: usize) {
        self.0.drain(..runs.min(self.0.len()));
        self.0.shrink_to(2 * self.0.len());
    }

    /// Leaves out messages that have failed again. Their ids are in ascending order.
    pub(super) fn forget(&mut self, failed: &[MessageId]) {
        for run in std::mem::take(&mut self.0) {
            let (mut first, last) = run.into_inner();
            let earlier = failed.partition_point(|id| *id < first);
            for &id in failed.iter().skip(earlier).take_while(|id| **id <= last) {
                self.0.extend((first < id).then(|| first..=id.predecessor()));
                first = id.successor();
            }
            self.0.extend((first <= last).then_some(first..=last));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(timestamp: i64) -> RangeInclusive<MessageId> {
        MessageId::new(timestamp, 0)..=MessageId::new(timestamp, 4)
    }

    #[test]
    fn new_messages_and_those_that_fail_again_are_left_out() {
        let id = |sequence| MessageId::new(7, sequence);
        let mut replayed = ReplayedIds::default();
        replayed.add(&[run(1), run(7), run(10)], Replayed::new(5, 9));
        replayed.forget(&[id(0), id(2), id(9)]);
        assert_eq!(replayed.page(), (vec![id(1), id(3), id(4)], 2));
        replayed.remove_first(2);
        assert_eq!(replayed.bytes(), 0);
    }

    #[test]
    fn the_list_and_its_pages_are_bounded() {
        let mut replayed = ReplayedIds::default();
        replayed.add(&(0..20_000).map(run).collect::<Vec<_>>(), Replayed::new(0, i64::MAX));
        assert_eq!((replayed.0.len(), replayed.page().0.len()), (MAX_RUNS, PAGE_IDS.next_multiple_of(5)));
    }
}
