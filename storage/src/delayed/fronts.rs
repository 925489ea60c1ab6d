//! Lets a scan start behind the rows that were deleted from the front of its range.
//!
//! Every store steps over deleted rows until it has reclaimed them, which PostgreSQL cannot do while an old snapshot is open. A range
//! that is used as a queue would thus get slower with each row that leaves it.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use super::table::{Change, Value};

/// Enough for a few ranges of each busy subscriber, in at most 16 KiB.
const MAX_FRONTS: usize = 64;

/// Ranges of one partition that are known to have no rows.
#[derive(Debug, Default)]
pub(super) struct Fronts {
    known: Vec<Front>,
    /// The highest rank that was evicted. New ranks start here, so a front that is no longer used is evicted in the end.
    floor: Duration,
}

#[derive(Debug)]
struct Front {
    empty: Range<Bytes>,
    /// The time of its slowest scan, so that many cheap scans do not evict a front that saves much.
    cost: Duration,
    rank: Duration,
}

impl Fronts {
    /// Where a scan from `start` can begin.
    pub(super) fn skip(&self, start: &Bytes) -> Bytes {
        self.known.iter().find(|front| front.empty.start == start).map_or(start, |front| &front.empty.end).clone()
    }

    /// Notes that `first` is the first row in `keys`.
    pub(super) fn learn(&mut self, keys: &Range<Bytes>, first: Option<&Bytes>, took: Duration) {
        let is_lookup = keys.end.strip_suffix(&[0]) == Some(&keys.start[..]);
        if is_lookup {
            return;
        }
        let earlier = self.known.iter().position(|front| front.empty.start == keys.start).map(|at| self.known.swap_remove(at));
        let cost = earlier.map_or(took, |front| front.cost.max(took));
        if self.known.len() == MAX_FRONTS
            && let Some((lowest, _)) = self.known.iter().enumerate().min_by_key(|(_, front)| front.rank)
        {
            self.floor = self.known.swap_remove(lowest).rank;
        }
        // Copied, because a key may share the memory of a whole block.
        let empty = Bytes::copy_from_slice(&keys.start)..Bytes::copy_from_slice(first.unwrap_or(&keys.end));
        self.known.push(Front { empty, cost, rank: self.floor + cost });
    }

    /// Ends each front at the first row that `changes` put into it.
    pub(super) fn apply(&mut self, changes: &[Change]) {
        for Change { key, .. } in changes.iter().filter(|change| matches!(change.value, Value::Present(_))) {
            for front in self.known.iter_mut().filter(|front| front.empty.contains(key)) {
                front.empty.end = Bytes::copy_from_slice(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUICK: Duration = Duration::from_millis(1);

    #[test]
    fn a_scan_starts_at_the_first_row_that_may_exist() {
        let mut fronts = Fronts::default();
        let keys = Bytes::from("b")..Bytes::from("y");
        fronts.learn(&keys, Some(&"m".into()), QUICK);
        assert_eq!(fronts.skip(&keys.start), "m");
        fronts.apply(&[Change::put("a".into(), ""), Change::delete("c".into(), 0), Change::put("n".into(), "")]);
        assert_eq!(fronts.skip(&keys.start), "m");
        fronts.apply(&[Change::put("e".into(), ""), Change::put("g".into(), "")]);
        assert_eq!(fronts.skip(&keys.start), "e");
        fronts.learn(&keys, None, QUICK);
        assert_eq!(fronts.skip(&keys.start), "y");
    }

    #[test]
    fn a_costly_front_outlasts_many_cheap_scans_but_not_all() {
        let mut fronts = Fronts::default();
        let keys = Bytes::from("b")..Bytes::from("y");
        fronts.learn(&keys, None, QUICK * 100);
        let mut skip_after = |others: Range<u32>| {
            others.for_each(|other| fronts.learn(&(other.to_string().into().."a".into()), None, QUICK));
            assert_eq!(fronts.known.len(), MAX_FRONTS);
            fronts.skip(&keys.start)
        };
        assert_eq!(skip_after(0..5000), "y");
        assert_eq!(skip_after(5000..10_000), "b");
    }
}
