//! How long the messages of quiet keys wait while other keys are flooded.

mod case;
mod handler;
#[cfg(feature = "kafka")]
mod kafka;
mod measure;
mod sdk;
mod traffic;

use std::sync::Arc;

use serde_json::json;

use self::case::{CASES, Case, FLOOD_RATE, HANDLERS, QUIET_KEYS, QUIET_RATE};
use self::handler::Handler;
use self::measure::{COMPARED, SLOWDOWN, THROUGHPUT, measure};
use super::Bench;
use super::goals::of_side_over_peers;
use super::rounds::Rounds;
use crate::driver::{Ages, Load, Plan};
use crate::failure::{Failure, Outcome};
use crate::peers::Peer;
use crate::report::{Bound, Figures, Goal, ScenarioReport};
use crate::setting::Durability;
use crate::sides::{Live, Side};

const SDK: &str = Side::Sdk.name();

/// Runs the cases whose name starts with `prefix`. With `--puts`, this is a smoke test with a flood of that many messages.
pub(super) async fn run(bench: &Bench, prefix: &str) -> Outcome<Vec<ScenarioReport>> {
    if bench.places.peers.iter().any(|peer| *peer != Peer::Kafka) {
        return Err(Failure::Usage("floods runs only beside kafka: choose it with --peers".to_owned()));
    }
    let mut reports = Vec::new();
    for case in CASES.into_iter().filter(|case| case.name.starts_with(prefix)) {
        let mut rounds = Rounds::of(case.name);
        for _ in 0..bench.rounds {
            for side in rounds.begin_with(sides(bench, case)) {
                rounds.add(side.name(), run_side(bench, case, side).await)?;
            }
        }
        let settings = json!({
            "partitions": case.partitions, "handlers": HANDLERS, "handler_ns": case.handler_ns(), "value_bytes": case.value_bytes,
            "flooded_keys": case.flooded_keys, "flood_messages": bench.puts.unwrap_or(case.flood_messages), "flood_rate": FLOOD_RATE,
            "quiet_keys": QUIET_KEYS, "quiet_rate": QUIET_RATE,
        });
        reports.push(ScenarioReport::new(case.name, settings, rounds.rounds, rounds.failures, &goals(bench)));
    }
    if reports.is_empty() { Err(Failure::Usage(format!("no floods case starts with {prefix:?}"))) } else { Ok(reports) }
}

/// Kafka takes part where each handler can have its own partition.
fn sides(bench: &Bench, case: Case) -> Vec<Side> {
    let peers = bench.places.peers.iter().copied().map(Side::Peer).filter(|_| case.partitions == HANDLERS.get());
    bench.places.sdk_sides().into_iter().chain(peers).collect()
}

fn goals(bench: &Bench) -> Vec<Goal> {
    let mut goals = vec![Goal { side: SDK, figure: SLOWDOWN, over: None, bound: Bound::AtMost(2.0) }];
    if bench.places.other.is_some() {
        goals.push(Goal { side: SDK, bound: Bound::AtLeast(0.9), ..Goal::over_other(THROUGHPUT) });
    }
    goals.extend(of_side_over_peers(bench, SDK, &COMPARED.map(|figure| (figure, Bound::None))));
    goals
}

async fn run_side(bench: &Bench, case: Case, side: Side) -> Outcome<Figures> {
    let load = Load { queues: 1, partitions: case.partitions, producers: 0, in_flight: 0, shape: case.shape() };
    let plan = Plan { durability: Durability::Sync, load, subscribers: 0, endpoints: 0, ages: Ages::Every };
    let mut live = Live::start(side, &bench.places, &plan).await?;
    let (address, handler) = (live.running.address, Arc::new(Handler::new(case)));
    let figures = match side {
        #[cfg(feature = "kafka")]
        Side::Peer(Peer::Kafka) => {
            let _consumers = kafka::Consumers::start(address, case.partitions, &handler);
            measure(bench, case, &mut live.running, &handler, kafka::senders(address, &handler)?).await
        }
        _ => {
            let _subscriber = sdk::subscribe(address, &handler).await?;
            measure(bench, case, &mut live.running, &handler, sdk::senders(address).await?).await
        }
    };
    live.explained(figures)
}
