//! Decides which runs to merge. Only neighbours in time are merged, so that the rows of a run expire at about the same time.

use std::ops::Range;

const FANOUT: usize = 4;
/// A merge should triple the size of its largest run, which limits how often a row is rewritten.
const MIN_GROWTH_PERCENT: u64 = 300;
/// A run stays until its last row has expired, so none gets more than one of this many parts of the table.
const MIN_PARTS: u64 = 4;
/// New runs pile up during a merge, so it should take only seconds.
const MAX_RUN_BYTES: u64 = 1 << 30;
/// Every scan visits every run. With more small runs than this, they are merged even if their sizes are uneven.
const MAX_SMALL_RUNS: usize = 32;
/// With this many small runs a scan takes milliseconds. The largest merge lets fewer pile up, unless the disk cannot keep pace.
const MAX_BACKLOG: usize = 256;

/// Whether appends have to be refused until the merges have caught up.
pub(super) fn is_backlogged(sizes: &[u64]) -> bool {
    small_runs(sizes) >= MAX_BACKLOG && next_merge(sizes).is_some()
}

fn small_runs(sizes: &[u64]) -> usize {
    sizes.iter().filter(|size| **size < MAX_RUN_BYTES / FANOUT as u64).count()
}

/// `sizes` are those of all runs, from the oldest.
pub(super) fn next_merge(sizes: &[u64]) -> Option<Range<usize>> {
    let sum = |sizes: &[u64]| sizes.iter().sum::<u64>();
    let growth_percent = |inputs: &[u64]| 100 * sum(inputs) / inputs.iter().copied().fold(1, u64::max);
    let limit = MAX_RUN_BYTES.min(sum(sizes) / MIN_PARTS);
    let allowed = sizes.windows(FANOUT).enumerate().filter(|(_, inputs)| sum(inputs) <= limit);
    let even = allowed.clone().find(|(_, inputs)| growth_percent(inputs) >= MIN_GROWTH_PERCENT);
    let least_uneven = allowed.max_by_key(|(_, inputs)| growth_percent(inputs)).filter(|_| small_runs(sizes) > MAX_SMALL_RUNS);
    even.or(least_uneven).map(|(first, _)| first..first + FANOUT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_runs_that_wait_for_a_merge_are_a_backlog() {
        assert!(is_backlogged(&[1 << 20; 300]));
        assert!(!is_backlogged(&[1 << 20; 100]));
        assert!(!is_backlogged(&[1 << 20, 1 << 30].repeat(300)));
    }

    #[test]
    fn runs_stay_few_and_rows_are_rarely_rewritten() {
        let mut random = fastrand::Rng::with_seed(1);
        for (shifts, max_rewrites) in [(20..=20, 6), (8..=22, 9)] {
            let mut sizes: Vec<u64> = Vec::new();
            let mut rewritten = 0;
            for _ in 0..3000 {
                sizes.push(1 << random.u32(shifts.clone()));
                while let Some(inputs) = next_merge(&sizes) {
                    let merged: u64 = sizes[inputs.clone()].iter().sum();
                    rewritten += merged;
                    sizes.splice(inputs, [merged]);
                }
                assert!(sizes.len() <= 48, "{sizes:?}");
            }
            let total: u64 = sizes.iter().sum();
            assert!(rewritten <= max_rewrites * total, "{rewritten} bytes were rewritten for {total}");
            assert!(sizes.iter().all(|size| *size <= total / 4), "{sizes:?}");
        }
    }
}
