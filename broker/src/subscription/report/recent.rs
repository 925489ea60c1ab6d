//! A broker's recent entries, in bounded memory that all subscriptions share fairly.

use hqueue_delivery::IdRanges;

use super::entry::{LogEntry, What};
use super::fair_log::FairLog;

/// The log keeps this many calls, and at most as many other events.
const KEPT: usize = 10_000;
/// With many subscribers it keeps more calls, so that each can show a page of them.
const KEPT_PER_SUBSCRIBER: usize = 10;
/// Bounds the memory of entries whose messages were not adjacent.
const KEPT_RANGES: usize = 100_000;
/// A call with more runs is known by its range and its gaps, which usually take far less memory.
pub(super) const MAX_CALL_RUNS: usize = 4;
/// One seek must not push all calls out.
const MAX_SKIPPED_RANGES: usize = KEPT_RANGES / 100;

/// The key of a subscription is a number that no other one has had.
#[derive(Debug, Default)]
pub(super) struct Recent {
    entries: FairLog<u64, (i16, LogEntry)>,
    calls: usize,
    others: usize,
    ranges: usize,
}

impl Recent {
    pub(super) fn push(&mut self, key: u64, partition: i16, mut entry: LogEntry) {
        match &mut entry.what {
            What::Call(call) if call.ids.len() > MAX_CALL_RUNS => call.ids = IdRanges::new(),
            What::Skipped { ids, .. } if ids.len() > MAX_SKIPPED_RANGES => {
                ids.drain(..ids.len() - MAX_SKIPPED_RANGES);
                ids.shrink_to_fit();
            }
            _ => {}
        }
        *self.count_of(&entry) += 1;
        self.ranges += entry.what.ranges();
        self.entries.push(&key, (partition, entry));
        let kept_calls = KEPT.max(self.entries.keys() * KEPT_PER_SUBSCRIBER);
        while (self.calls > kept_calls || self.others > KEPT || self.ranges > KEPT_RANGES)
            && let Some((_, evicted)) = self.entries.evict()
        {
            self.release(&evicted);
        }
    }

    /// Each entry comes with its partition.
    pub(super) fn newest_first<'a>(&'a self, key: &'a u64) -> impl Iterator<Item = &'a (i16, LogEntry)> {
        self.entries.newest_first(key)
    }

    pub(super) fn remove(&mut self, key: u64, is_removed: impl Fn(&(i16, LogEntry)) -> bool) {
        for (_, entry) in &self.entries.remove(&key, is_removed) {
            self.release(entry);
        }
    }

    fn release(&mut self, entry: &LogEntry) {
        *self.count_of(entry) -= 1;
        self.ranges -= entry.what.ranges();
    }

    const fn count_of(&mut self, entry: &LogEntry) -> &mut usize {
        if matches!(entry.what, What::Call(_)) { &mut self.calls } else { &mut self.others }
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::id::MessageId;

    use super::*;
    use crate::subscription::report::{Attempt, Call};
    use crate::time::Moment;

    #[test]
    fn calls_and_other_events_each_have_their_limit() {
        let entry = |what| LogEntry { at: Moment(0), order: 0, what };
        let buried = entry(What::Buried { id: MessageId::MIN, attempts: 1, error: "no".into() });
        let mut recent = Recent::default();
        for _ in 0..KEPT + 5 {
            recent.push(1, 0, entry(What::Call(Call::from_failure(Attempt::default()))));
            recent.push(1, 0, buried.clone());
        }
        assert_eq!((recent.calls, recent.newest_first(&1).count()), (KEPT, 2 * KEPT));
        for _ in 0..3 * KEPT {
            recent.push(1, 0, buried.clone());
        }
        assert_eq!(recent.others, KEPT);
        assert_eq!(recent.newest_first(&2).count(), 0);
    }
}
