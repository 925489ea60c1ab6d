//! How long the webhooks of healthy customers wait while other customers hang, also right after a restart of the broker.

mod measure;
mod producer;
mod receiver;
mod tally;

use std::time::Duration;

use serde_json::json;

use self::measure::{P99_ONSET, P99_RESTART, P99_STEADY, PARTITIONS, measure};
use self::producer::{BURST, RATE};
use self::receiver::HANDLER;
use super::Bench;
use super::rounds::Rounds;
use crate::failure::{Failure, Outcome};
use crate::report::{Bound, Goal, ScenarioReport};
use crate::sides::Side;

const NAME: &str = "customers";
/// Messages are numbered, and go to the customers in turn.
const CUSTOMERS: u64 = 3000;
const HANGING: u64 = 100;
/// The goal for the p99. It is far above the receiver's own time, and far below the call timeout that a hanging request lasts.
const LATE: Duration = Duration::from_secs(1);

/// With `--puts`, this is a smoke test with that many messages in each phase.
pub(super) async fn run(bench: &Bench) -> Outcome<Vec<ScenarioReport>> {
    let mut rounds = Rounds::of(NAME);
    for _ in 0..bench.rounds {
        for side in rounds.begin_with(bench.places.sdk_sides()) {
            rounds.add(side.name(), measure(bench, side).await)?;
        }
    }
    let settings = json!({
        "customers": CUSTOMERS, "hanging": HANGING, "partitions": PARTITIONS, "rate": RATE, "burst": BURST,
        "handler_seconds": HANDLER.as_secs_f64(),
    });
    let bound = Bound::AtMost(LATE.as_secs_f64() * 1e3);
    let goals = [P99_ONSET, P99_STEADY, P99_RESTART].map(|figure| Goal { side: Side::Sdk.name(), figure, over: None, bound });
    Ok(vec![ScenarioReport::new(NAME, settings, rounds.rounds, rounds.failures, &goals)])
}

/// Whether the message with this number belongs to a hanging customer. Those are evenly spaced, and the first customer is healthy.
const fn hangs(number: u64) -> bool {
    (number % CUSTOMERS + 1).is_multiple_of(CUSTOMERS / HANGING)
}

fn failed(error: hqueue::Error) -> Failure {
    Failure::Side(error.to_string())
}
