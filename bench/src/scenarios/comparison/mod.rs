//! Compares the SDK with warm, tuned peers in many short rounds, for `headline` and `spread`.
//!
//! HQueue, the floor, Kafka and Redis take turns within each round, which gives ratios. Every other peer then has the machine to
//! itself for a few rounds, so that its background work never disturbs another side.

mod backlog;
mod case;
mod contender;
mod highest_rate;
mod retention;
mod warm_up;

use serde_json::json;

pub(super) use self::case::{Case, Measure};
use self::contender::Contender;
pub(super) use self::warm_up::WarmUp;
use super::rounds::Rounds;
use super::{Bench, Progress};
use crate::driver::Pace;
use crate::failure::Outcome;
use crate::peers::Peer;
use crate::report::{Goal, OVERLOADED, ScenarioReport};
use crate::sides::Side;

const PAIRED_PEERS: [Peer; 2] = [Peer::Kafka, Peer::Redis];
const MAX_UNPAIRED_ROUNDS: usize = 3;

/// Runs the cases in their order, and calls `progress` after each.
pub(super) async fn run(bench: &Bench, cases: &[Case], progress: Progress<'_>) -> Outcome<Vec<ScenarioReport>> {
    let (paired, unpaired): (Vec<Peer>, Vec<Peer>) =
        bench.places.peers.iter().copied().partition(|peer| PAIRED_PEERS.contains(peer));
    let mut together = vec![Side::Floor, Side::Sdk];
    together.extend(bench.places.other.is_some().then_some(Side::Other));
    together.extend(paired.into_iter().map(Side::Peer));
    let mut passes = vec![(together, bench.rounds)];
    passes.extend(unpaired.into_iter().map(|peer| (vec![Side::Peer(peer)], bench.rounds.min(MAX_UNPAIRED_ROUNDS))));

    let mut results: Vec<_> =
        cases.iter().map(|case| Results { case, rounds: Rounds::of(&case.name), settings: Vec::new() }).collect();
    for (sides, rounds) in passes {
        let mut contenders: Vec<_> = sides.into_iter().map(|side| Contender::new(side, bench)).collect();
        for (index, case) in cases.iter().enumerate() {
            if let Some(result) = results.get_mut(index) {
                // Handlers that sleep give the same rate every time.
                result.measure(bench, &mut contenders, if case.handler().is_some() { 1 } else { rounds }).await?;
            }
            progress(&reports(bench, &results))?;
            if let Some(next) = cases.get(index + 1) {
                contenders.iter_mut().for_each(|contender| contender.change_case(case, next));
            }
        }
    }
    Ok(reports(bench, &results))
}

fn reports(bench: &Bench, results: &[Results<'_>]) -> Vec<ScenarioReport> {
    results.iter().filter(|result| !result.rounds.rounds.is_empty()).map(|result| result.report(bench)).collect()
}

/// What has been measured for one case.
#[derive(Debug)]
struct Results<'a> {
    case: &'a Case,
    rounds: Rounds,
    settings: Vec<String>,
}

impl Results<'_> {
    /// A side sits out the remaining rounds after a failure, or if it is overloaded in its first two.
    async fn measure(&mut self, bench: &Bench, contenders: &mut [Contender], rounds: usize) -> Outcome<()> {
        let (case, mut sides) = (self.case, Vec::new());
        for contender in contenders.iter_mut().filter(|contender| case.includes(contender.side)) {
            let side = contender.side;
            match contender.prepare(bench, case).await {
                Ok(()) => sides.push(side),
                Err(failure) => self.rounds.add(side.name(), Err(failure))?,
            }
            self.settings.extend(contender.setting.map(|setting| format!("{}: {setting}", side.name())));
        }
        if sides.is_empty() {
            return Ok(());
        }
        for _ in 0..rounds {
            for side in self.rounds.begin_with(sides.clone()) {
                let Some(contender) = contenders.iter_mut().find(|contender| contender.side == side) else { continue };
                let figures = contender.measure(bench, case).await;
                let has_failed = figures.is_err();
                self.rounds.add(side.name(), figures)?;
                if has_failed || self.rounds.rounds.iter().filter_map(|round| round.get(side.name(), OVERLOADED)).eq([1.0_f64; 2])
                {
                    sides.retain(|other| *other != side);
                }
            }
        }
        Ok(())
    }

    fn report(&self, bench: &Bench) -> ScenarioReport {
        let Case { name, flow, measure, goals, .. } = self.case;
        let rate = if let (Measure::Flow, Pace::Open(rate)) = (*measure, flow.pace) { Some(rate) } else { None };
        let load = &flow.load;
        let settings = json!({
            "durability": flow.durability, "queues": load.queues, "partitions": load.partitions, "producers": load.producers,
            "in_flight": load.in_flight, "messages_a_put": load.shape.messages, "value_bytes": load.shape.value_bytes,
            "messages_per_second": rate, "seconds": bench.time.as_secs_f64(), "best_settings": self.settings,
        });
        let is_unpaired = |side: &str| bench.places.peers.iter().any(|peer| peer.name() == side && !PAIRED_PEERS.contains(peer));
        let goals: Vec<Goal> =
            goals.iter().filter(|goal| goal.over.is_none_or(|(side, _)| !is_unpaired(side))).cloned().collect();
        ScenarioReport::new(name, settings, self.rounds.rounds.clone(), self.rounds.failures.clone(), &goals)
    }
}
