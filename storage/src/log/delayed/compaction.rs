//! Decides which runs to merge.

use super::run::RunInfo;

/// A run is merged once the newer ones are this many times its size.
const FANOUT: u64 = 4;

/// Whether merging everything would free half of the space and at least `min_bytes`. `freed` is the garbage outside of runs.
pub(super) fn is_mostly_garbage(runs: &[RunInfo], freed: u64, min_bytes: u64) -> bool {
    let garbage = freed + runs.iter().map(|run| run.garbage).sum::<u64>();
    garbage >= min_bytes.max(runs.iter().map(|run| run.bytes).sum::<u64>() / 2)
}

/// The oldest run that should be merged with all newer ones.
pub(super) fn first_to_merge(runs: &[RunInfo], min_garbage: u64) -> Option<usize> {
    if is_mostly_garbage(runs, 0, min_garbage) {
        return Some(0);
    }
    let mut newer: u64 = runs.iter().map(|run| run.bytes).sum();
    runs.iter().position(|run| {
        newer -= run.bytes;
        newer > 0 && newer >= run.bytes * FANOUT
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_stay_few_and_are_rewritten_a_few_times() {
        let (mut runs, mut rewritten) = (Vec::new(), 0);
        for id in 0..5000 {
            runs.push(RunInfo { id, bytes: 1, garbage: 0 });
            while let Some(first) = first_to_merge(&runs, 1) {
                let bytes = runs.drain(first..).map(|run| run.bytes).sum();
                rewritten += bytes;
                runs.push(RunInfo { id, bytes, garbage: 0 });
            }
            assert!(runs.len() <= 24, "{runs:?}");
        }
        assert!(rewritten <= 5 * 5000, "{rewritten}");
    }
}
