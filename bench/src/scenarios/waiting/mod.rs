//! What a large number of deferred jobs or keys costs new messages, a restart and the broker's memory.

mod measure;
mod producer;
mod tally;

use hqueue::DeliveryOrder;
use serde_json::json;

use self::measure::{EARLY, MEMORY_LIMIT_MIB, PEAK_RSS, QUIET, REPEATED, RESUMED, SLOWDOWN, measure};
use self::producer::{NEW_RATE, SHAPE};
use super::Bench;
use super::rounds::Rounds;
use crate::failure::{Failure, Outcome};
use crate::report::{Bound, Goal, ScenarioReport};
use crate::sides::Side;

const SDK: &str = Side::Sdk.name();
const MESSAGES: u64 = 1_000_000;

#[derive(Clone, Copy, Debug)]
struct Case {
    name: &'static str,
    ordering: DeliveryOrder,
    /// A lane is a key or, without ordering, a single job.
    messages_per_lane: u64,
    /// The case has one lane for this many messages of the large cases.
    divisor: u64,
    /// A key's later messages are put only once all keys are deferred.
    keeps_sending: bool,
}

const JOBS: Case =
    Case { name: "waiting, large, jobs", ordering: DeliveryOrder::None, messages_per_lane: 1, divisor: 1, keeps_sending: false };
const KEYS: Case =
    Case { name: "waiting, large, keys", ordering: DeliveryOrder::Key, messages_per_lane: 10, divisor: 10, ..JOBS };
const CASES: [Case; 5] = [
    Case { name: "waiting, small, jobs", divisor: 10, ..JOBS },
    Case { name: "waiting, small, keys", divisor: 100, ..KEYS },
    JOBS,
    KEYS,
    Case { name: "waiting, sending keys", messages_per_lane: 3, keeps_sending: true, ..KEYS },
];

/// Runs the cases whose name starts with `prefix`. `--puts` replaces the million messages of the large cases.
pub(super) async fn run(bench: &Bench, prefix: &str) -> Outcome<Vec<ScenarioReport>> {
    let mut reports = Vec::new();
    for case in CASES.into_iter().filter(|case| case.name.starts_with(prefix)) {
        let lanes = (bench.puts.unwrap_or(MESSAGES) / case.divisor).max(1);
        let lanes = u32::try_from(lanes).map_err(|_| Failure::Usage("--puts is too large for waiting".to_owned()))?;
        let mut rounds = Rounds::of(case.name);
        for _ in 0..bench.rounds {
            rounds.begin();
            rounds.add(SDK, measure(bench, case, lanes).await)?;
        }
        let settings = json!({
            "deferred": lanes, "messages_each": case.messages_per_lane, "value_bytes": SHAPE.value_bytes,
            "memory_limit_mib": MEMORY_LIMIT_MIB, "new_rate": NEW_RATE,
        });
        let mut limits =
            if case.keeps_sending { vec![(QUIET, 2000.0)] } else { vec![(SLOWDOWN, 2.0), (REPEATED, 2.0), (RESUMED, 5000.0)] };
        limits.extend([(PEAK_RSS, MEMORY_LIMIT_MIB.into()), (EARLY, 0.0)]);
        let goals: Vec<_> =
            limits.into_iter().map(|(figure, most)| Goal { side: SDK, figure, over: None, bound: Bound::AtMost(most) }).collect();
        reports.push(ScenarioReport::new(case.name, settings, rounds.rounds, rounds.failures, &goals));
    }
    if reports.is_empty() { Err(Failure::Usage(format!("no waiting case starts with {prefix:?}"))) } else { Ok(reports) }
}

fn failed(error: hqueue::Error) -> Failure {
    Failure::Side(error.to_string())
}
