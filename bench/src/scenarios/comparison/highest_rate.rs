//! Finds the highest rate at which the time from put to listener stays under 5 ms at the median and 20 ms at the p99.

use std::time::Duration;

use crate::driver::{Pace, Producers};
use crate::failure::Outcome;
use crate::scenarios::Bench;
use crate::scenarios::flow::{Flow, wait_all_taken};
use crate::sides::Live;

/// A loaded virtual machine pauses for about 13 ms at a time, so the p99 alone would mostly measure the host.
const MAX_P50_US: f64 = 5_000.0;
const MAX_P99_US: f64 = 20_000.0;
const WINDOW: Duration = Duration::from_millis(300);
/// A window ends early once a put has waited this long, which keeps the backlog short.
const MAX_WAIT: Duration = Duration::from_millis(60);
/// Below this rate a window has too few messages for a p99.
const MIN_RATE: f64 = 500.0;
const MAX_RATE: f64 = 2_000_000.0;
/// The search ends when a rate that failed is within this factor of one that passed.
const PRECISION: f64 = 1.06;

/// Searches from `guess`, in messages per second. Returns 0 if even the lowest rate fails.
pub(super) async fn find(live: &mut Live, producers: &mut Producers, bench: &Bench, flow: &Flow, guess: f64) -> Outcome<f64> {
    let mut search = Search::starting_at(guess);
    producers.limit_wait(MAX_WAIT);
    while let Some(rate) = search.next {
        // Two windows of three decide, so that one pause of the machine does not.
        let first = passes(live, producers, bench, flow, rate).await?;
        let second = passes(live, producers, bench, flow, rate).await?;
        let verdict = if first == second { first } else { passes(live, producers, bench, flow, rate).await? };
        search.record(rate, verdict);
        // A smoke test tries one rate.
        if bench.puts.is_some() {
            break;
        }
    }
    Ok(search.passed.unwrap_or(0.0))
}

async fn passes(live: &mut Live, producers: &mut Producers, bench: &Bench, flow: &Flow, rate: f64) -> Outcome<bool> {
    let ages = |live: &Live| live.intakes.first().map(|intake| intake.ages()).unwrap_or_default();
    drop(ages(live));
    let before = live.taken();
    let puts = producers.run_at(Pace::Open(rate as u32), flow.until(bench, WINDOW)).await;
    let messages = live.explained(puts)?.messages;
    wait_all_taken(live, before + messages).await?;
    // Puts that were due but never sent have no latency, so they must be few.
    let kept_schedule = bench.puts.is_some() || messages as f64 >= 0.95 * rate * WINDOW.as_secs_f64();
    let mut ages = ages(live);
    let mut is_under = |percentile, limit| ages.percentile_us(percentile).is_some_and(|age| age < limit);
    Ok(kept_schedule && !producers.fell_behind() && is_under(50.0, MAX_P50_US) && is_under(99.0, MAX_P99_US))
}

/// Takes growing steps until one rate has passed and one has failed, and then bisects.
#[derive(Debug)]
struct Search {
    next: Option<f64>,
    passed: Option<f64>,
    failed: Option<f64>,
    step: f64,
}

impl Search {
    fn starting_at(guess: f64) -> Self {
        Self { next: Some(guess.clamp(MIN_RATE, MAX_RATE)), passed: None, failed: None, step: 1.25 }
    }

    fn record(&mut self, rate: f64, has_passed: bool) {
        if has_passed {
            self.passed = Some(rate);
        } else {
            self.failed = Some(rate);
        }
        self.next = match self.passed.zip(self.failed) {
            Some((passed, failed)) => (failed > passed * PRECISION).then(|| (passed * failed).sqrt()),
            None if has_passed => (rate < MAX_RATE).then(|| (rate * self.step).min(MAX_RATE)),
            None => (rate > MIN_RATE).then(|| (rate / self.step).max(MIN_RATE)),
        };
        self.step = (self.step * self.step).min(2.4);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(guess: f64, capacity: f64) -> Option<f64> {
        let mut search = Search::starting_at(guess);
        for _ in 0..20 {
            let Some(rate) = search.next else { return search.passed };
            search.record(rate, rate <= capacity);
        }
        panic!("the search does not end: {search:?}");
    }

    #[test]
    fn the_capacity_is_found_from_any_guess() {
        for guess in [0.0, 20_000.0, 1e9] {
            for capacity in [500.0, 7_000.0, 20_000.0, 345_000.0] {
                let found = search(guess, capacity).unwrap();
                assert!(found <= capacity && capacity < found * PRECISION, "{found} for {capacity}");
            }
            assert_eq!(search(guess, 100.0), None);
            assert_eq!(search(guess, 1e9), Some(MAX_RATE));
        }
    }
}
