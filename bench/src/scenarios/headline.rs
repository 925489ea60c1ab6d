//! The published comparison: the SDK with default options against warm, tuned peers.

use std::time::Duration;

use super::comparison::{self, Case, Measure};
use super::flow::Flow;
use super::{Bench, Progress, goals};
use crate::driver::{Load, Pace};
use crate::failure::{Failure, Outcome};
use crate::messages::PutShape;
use crate::peers::Peer;
use crate::report::{Bound, Goal, ScenarioReport};
use crate::setting::Durability;
use crate::sides::Side;

/// Runs the cases whose name starts with `--case`.
pub(super) async fn run(bench: &Bench, progress: Progress<'_>) -> Outcome<Vec<ScenarioReport>> {
    let mut cases = cases(bench);
    cases.retain(|case| case.name.starts_with(&bench.case));
    if cases.is_empty() {
        return Err(Failure::Usage(format!("no headline case starts with {:?}", bench.case)));
    }
    comparison::run(bench, &cases, progress).await
}

fn cases(bench: &Bench) -> Vec<Case> {
    let load = |producers, in_flight, messages, value_bytes| Load {
        queues: 1,
        partitions: 8,
        producers,
        in_flight,
        shape: PutShape { messages, value_bytes },
    };
    let case = |name: &str, load, pace, figures: &[&'static str]| Case {
        name: format!("{name}, sync"),
        flow: Flow { load, durability: Durability::Sync, pace, subscribers: 1, endpoints: 1 },
        is_keyed: false,
        measure: Measure::Flow,
        goals: goals::of_sdk(bench, figures),
    };
    let small = case("tput-100b", load(4, 4, 500, 100), Pace::Closed, &["msgs/s"]);
    let mut medium = case("tput-1k", load(4, 4, 100, 1024), Pace::Closed, &["msgs/s"]);
    goals::bound(&mut medium.goals, Peer::Kafka, "msgs/s", Bound::AtLeast(7.0));
    let over_floor = |bound| Goal { side: Side::Sdk.name(), ..Goal::over_floor("msgs/s", bound) };
    medium.goals.push(over_floor(Bound::None));
    let mut recycled =
        Case { measure: Measure::Retention, ..case("tput-1k, retention", medium.flow.load.clone(), Pace::Closed, &["msgs/s"]) };
    recycled.goals.push(over_floor(Bound::AtLeast(0.85)));
    let mut puts = case("put-lat, 64 clients", load(64, 1, 1, 1024), Pace::Closed, &["put p50 us", "put p99 us"]);
    goals::bound(&mut puts.goals, Peer::Redis, "put p50 us", Bound::AtMost(0.9));
    let fixed = [1_000, 5_000, 20_000].map(|rate| {
        let mut case =
            case(&format!("e2e-fixed, {rate}/s"), load(4, 1, 1, 1024), Pace::Open(rate), &["age p50 us", "age p99 us"]);
        goals::bound_median_latency(&mut case.goals, rate);
        case
    });
    let backlog = Load { partitions: 32, ..load(4, 4, 500, 100) };
    let handlers = Case {
        measure: Measure::Backlog(Duration::from_millis(5)),
        ..case("handlers, 5 ms", backlog, Pace::Closed, &["msgs/s"])
    };
    [small, medium, recycled, puts].into_iter().chain(fixed).chain([handlers]).collect()
}
