//! Orders the reads of a scrape so that those which the deadline cut off last time come first.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// Numbers the reads of all scrapes.
static READS: AtomicU64 = AtomicU64::new(1);

/// Records in `last_read` that a read has had its turn.
pub(super) fn record_turn(last_read: &AtomicU64) {
    last_read.store(READS.fetch_add(1, Relaxed), Relaxed);
}

/// Puts first, both among the groups and in each, what has gone longest without a turn.
pub(super) fn sort<G, T>(groups: &mut [(G, Vec<T>)], last_read: impl Fn(&T) -> &AtomicU64) {
    // The keys are cached because a concurrent scrape changes them.
    let key = |item: &T| last_read(item).load(Relaxed);
    groups.iter_mut().for_each(|(_, items)| items.sort_by_cached_key(key));
    groups.sort_by_cached_key(|(_, items)| items.first().map(key));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn scrapes_that_are_cut_short_reach_every_subscriber() {
        let last_reads: Vec<_> = (0..12).map(|n| (n, AtomicU64::default())).collect();
        let scrape = || {
            let mut queues: Vec<_> = last_reads.chunks(4).map(|chunk| ((), Vec::from_iter(chunk))).collect();
            sort(&mut queues, |(_, last_read)| last_read);
            let in_time = queues.into_iter().flat_map(|((), subscribers)| subscribers).take(3);
            in_time.inspect(|(_, last_read)| record_turn(last_read)).map(|(n, _)| *n).collect::<Vec<_>>()
        };
        for _ in 0..5 {
            assert_eq!((0..6).flat_map(|_| scrape()).collect::<BTreeSet<_>>().len(), 12);
        }
    }
}
