//! Keyed single messages against the number of partitions and queues: latency at a fixed rate, and the highest rate.

use super::comparison::{self, Case, Measure};
use super::flow::Flow;
use super::{Bench, Progress, goals};
use crate::driver::{Load, Pace};
use crate::failure::{Failure, Outcome};
use crate::messages::PutShape;
use crate::peers::Peer;
use crate::report::{Bound, Goal, HIGHEST_RATE, ScenarioReport};
use crate::setting::Durability;

/// Queues, and partitions of each.
const SIZES: [(&str, (u16, u16)); 4] =
    [("1 partition", (1, 1)), ("32 partitions", (1, 32)), ("256 partitions", (1, 256)), ("128 queues", (128, 1))];
const MEASURES: [(&str, Measure); 2] = [("fixed-rate", Measure::Flow), ("highest-rate", Measure::HighestRate)];
const CLASSES: [(&str, Durability); 2] = [("sync", Durability::Sync), ("async", Durability::Async)];
const SHAPE: PutShape = PutShape { messages: 1, value_bytes: 1024 };

/// Runs the cases that `--case` selects, such as `128,highest,sync`.
pub(super) async fn run(bench: &Bench, progress: Progress<'_>) -> Outcome<Vec<ScenarioReport>> {
    let mut terms: Vec<&str> = bench.case.split(',').map(str::trim).filter(|term| !term.is_empty()).collect();
    let (sizes, measures, classes) = (select(&SIZES, &mut terms), select(&MEASURES, &mut terms), select(&CLASSES, &mut terms));
    if let Some(term) = terms.first() {
        return Err(Failure::Usage(format!(
            "spread has no case {term:?}: combine a size (1, 32, 256, 128), fixed or highest, and sync or async with commas"
        )));
    }
    let mut cases = Vec::new();
    for &(class, durability) in &classes {
        for &(size, (queues, partitions)) in &sizes {
            for &(_, measure) in &measures {
                let (name, goals) = match measure {
                    // This search runs only on request.
                    Measure::HighestRate if partitions == 32 && sizes.len() == SIZES.len() => continue,
                    Measure::HighestRate => (format!("spread, {size}, highest rate, {class}"), rate_goals(bench, queues)),
                    _ => (format!("spread, {size}, {class}"), goals::of_sdk(bench, &["age p50 us", "age p99 us"])),
                };
                let load = Load { queues, partitions, producers: 1, in_flight: 1, shape: SHAPE };
                let flow = Flow { load, durability, pace: Pace::Open(bench.spread_rate), subscribers: 1, endpoints: 1 };
                cases.push(Case { name, flow, is_keyed: true, measure, goals });
            }
        }
    }
    comparison::run(bench, &cases, progress).await
}

/// Returns the choices that a term names in full or by their first word, and removes those terms. Without any, returns all.
fn select<T: Copy>(choices: &[(&'static str, T)], terms: &mut Vec<&str>) -> Vec<(&'static str, T)> {
    let names = |term: &str, name: &str| name == term || name.split([' ', '-']).next() == Some(term);
    let chosen: Vec<_> = choices.iter().copied().filter(|(name, _)| terms.iter().any(|term| names(term, name))).collect();
    terms.retain(|term| !choices.iter().any(|(name, _)| names(term, name)));
    if chosen.is_empty() { choices.to_vec() } else { chosen }
}

fn rate_goals(bench: &Bench, queues: u16) -> Vec<Goal> {
    let mut wanted = goals::of_sdk(bench, &[HIGHEST_RATE]);
    if queues > 1 {
        goals::bound(&mut wanted, Peer::Redis, HIGHEST_RATE, Bound::AtLeast(1.0));
    }
    wanted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_select_by_whole_words() {
        let mut terms = vec!["1", "highest", "12"];
        assert_eq!(select(&SIZES, &mut terms), [SIZES[0]]);
        assert_eq!(select(&MEASURES, &mut terms), [MEASURES[1]]);
        assert_eq!(select(&CLASSES, &mut terms), CLASSES);
        assert_eq!(terms, ["12"]);
    }
}
