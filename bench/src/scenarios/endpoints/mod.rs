//! What thousands of webhook subscribers on one queue cost, while some of their endpoints are dead and after a kill of the broker.

mod deployment;
mod fleet;
mod history;
mod load;
mod measure;
mod pair;
mod receiver;
mod status;
mod tally;

use serde_json::json;

use self::load::{RATE, VALUE_BYTES};
use self::measure::{DELIVERING, MISSING, P99, PARTITIONS, PEAK_MEMORY, STATUS_AFTER_KILL, measure};
use super::Bench;
use super::rounds::Rounds;
use crate::failure::{Failure, Outcome};
use crate::report::{Bound, Goal, ScenarioReport};
use crate::sides::Side;

/// The most subscribers that a queue can have, and a tenth of that to show the growth.
const SIZES: [u32; 2] = [1000, 10_000];
const GOALS: [(&str, f64); 5] =
    [(P99, 100.0), (MISSING, 0.0), (PEAK_MEMORY, 512.0), (STATUS_AFTER_KILL, 10.0), (DELIVERING, 10.0)];

/// `--case` gives another number of endpoints, and `--puts` the number of messages before and after the kill.
pub(super) async fn run(bench: &Bench) -> Outcome<Vec<ScenarioReport>> {
    if let Some(size) = bench.case.strip_prefix("history") {
        return compare_history(bench, size.trim_start_matches([',', ' '])).await;
    }
    if let Some(url) = &bench.postgres {
        return run_on_postgres(bench, url).await;
    }
    let goals = GOALS.map(|(figure, most)| Goal { side: Side::Sdk.name(), figure, over: None, bound: Bound::AtMost(most) });
    let mut reports = Vec::new();
    for endpoints in sizes(&bench.case)? {
        let name = format!("endpoints, {endpoints}");
        let mut rounds = Rounds::of(&name);
        for _ in 0..bench.rounds {
            for side in rounds.begin_with(bench.places.sdk_sides()) {
                rounds.add(side.name(), measure(bench, side, endpoints).await)?;
            }
        }
        let settings = json!({"endpoints": endpoints, "partitions": PARTITIONS, "rate": RATE, "value_bytes": VALUE_BYTES});
        reports.push(ScenarioReport::new(&name, settings, rounds.rounds, rounds.failures, &goals));
    }
    Ok(reports)
}

async fn compare_history(bench: &Bench, size: &str) -> Outcome<Vec<ScenarioReport>> {
    if bench.postgres.is_some() {
        return Err(Failure::Usage("the case `history` of `endpoints` runs only on the local log".to_owned()));
    }
    let mut reports = Vec::new();
    for endpoints in sizes(size)? {
        reports.push(history::run(bench, endpoints).await?);
    }
    Ok(reports)
}

async fn run_on_postgres(bench: &Bench, url: &str) -> Outcome<Vec<ScenarioReport>> {
    let side = Side::Sdk.name();
    let goals = deployment::GOALS.map(|(figure, most)| Goal { side, figure, over: None, bound: Bound::AtMost(most) });
    let mut reports = Vec::new();
    for endpoints in sizes(&bench.case)? {
        let name = format!("endpoints on PostgreSQL, {endpoints}");
        let mut rounds = Rounds::of(&name);
        for _ in 0..bench.rounds {
            rounds.begin();
            rounds.add(side, deployment::measure(bench, url, endpoints).await)?;
        }
        let settings =
            json!({"endpoints": endpoints, "brokers": 2, "partitions": PARTITIONS, "rate": RATE, "value_bytes": VALUE_BYTES});
        reports.push(ScenarioReport::new(&name, settings, rounds.rounds, rounds.failures, &goals));
    }
    Ok(reports)
}

fn sizes(case: &str) -> Outcome<Vec<u32>> {
    match case.parse() {
        _ if case.is_empty() => Ok(SIZES.into()),
        Ok(endpoints @ 1..) => Ok(vec![endpoints]),
        _ => Err(Failure::Usage(format!("the --case of `endpoints` is a number of endpoints, not {case:?}"))),
    }
}

fn failed(error: hqueue::Error) -> Failure {
    Failure::Side(error.to_string())
}
