//! How old messages are when they arrive, while they come by a schedule.

use serde_json::json;

use super::flow::{self, Flow};
use super::rounds::Rounds;
use super::{Bench, goals};
use crate::driver::{Load, Pace};
use crate::failure::{Failure, Outcome};
use crate::messages::PutShape;
use crate::report::{Bound, Figures, Goal, ScenarioReport};
use crate::setting::Durability;
use crate::sides::{Live, Side};

const PARTITIONS: u16 = 8;
const PRODUCERS: u32 = 4;
const SHAPE: PutShape = PutShape { messages: 1, value_bytes: 1024 };
const RATES: [u32; 3] = [1_000, 5_000, 20_000];

pub(super) async fn run(bench: &Bench) -> Outcome<Vec<ScenarioReport>> {
    let mut reports = Vec::new();
    for durability in [Durability::Sync, Durability::Async] {
        reports.extend(measure(bench, durability).await?);
    }
    Ok(reports)
}

async fn measure(bench: &Bench, durability: Durability) -> Outcome<Vec<ScenarioReport>> {
    let names = RATES.map(|rate| format!("e2e-fixed, {rate}/s, {}", durability.name()));
    let mut of_rates = names.each_ref().map(|name| Rounds::of(name));
    for _ in 0..bench.rounds {
        let mut sides = Vec::new();
        for rounds in &mut of_rates {
            sides = rounds.begin_with(bench.places.sides_with(durability));
        }
        for side in sides {
            for (rounds, figures) in of_rates.iter_mut().zip(of_side(bench, side, durability).await) {
                rounds.add(side.name(), figures)?;
            }
        }
    }
    let reports = RATES.iter().zip(names).zip(of_rates);
    Ok(reports.map(|((rate, name), rounds)| report(bench, *rate, durability, &name, rounds)).collect())
}

/// The figures at each rate.
async fn of_side(bench: &Bench, side: Side, durability: Durability) -> Vec<Outcome<Figures>> {
    let mut all = Vec::new();
    if let Err(failure) = at_rates(bench, side, durability, &mut all).await {
        all.push(Err(failure));
    }
    all.resize_with(RATES.len(), || Err(Failure::Side("it has failed at a lower rate".to_owned())));
    all
}

/// One rate after the other, through the same processes: most of them take longer to start than to be measured.
async fn at_rates(bench: &Bench, side: Side, durability: Durability, all: &mut Vec<Outcome<Figures>>) -> Outcome<()> {
    let load = Load { queues: 1, partitions: PARTITIONS, producers: PRODUCERS, in_flight: 1, shape: SHAPE };
    let flow = |rate| Flow { load: load.clone(), durability, pace: Pace::Open(rate), subscribers: 1, endpoints: bench.endpoints };
    let mut live = Live::start(side, &bench.places, &flow(RATES[0]).plan()).await?;
    let mut producers = live.producers(&load).await?;
    for rate in RATES {
        all.push(Ok(flow::measure_running(&mut live, &mut producers, bench, &flow(rate)).await?));
    }
    Ok(())
}

fn report(bench: &Bench, rate: u32, durability: Durability, name: &str, rounds: Rounds) -> ScenarioReport {
    let settings = json!({
        "durability": durability, "partitions": PARTITIONS, "producers": PRODUCERS, "messages_per_second": rate,
        "value_bytes": SHAPE.value_bytes, "seconds": bench.time.as_secs_f64(), "endpoints": bench.endpoints,
    });
    let bound = match durability {
        Durability::Sync => Bound::AtMost(0.5),
        Durability::Async => Bound::AtMost(1.0),
    };
    let mut wanted = vec![Goal::over_floor("age p99 us", Bound::AtMost(2.0)), Goal::over_floor("age p50 us", Bound::None)];
    wanted.extend(goals::over_peers(bench, &[("age p99 us", bound), ("age p50 us", Bound::None), ("age p99.9 us", Bound::None)]));
    if bench.places.sdk && durability == Durability::Sync {
        goals::bound_median_latency(&mut wanted, rate);
    }
    ScenarioReport::new(name, settings, rounds.rounds, rounds.failures, &wanted)
}
