//! The cases in which nothing fails: workers with one slot each drain the whole backlog.

use std::num::NonZeroU16;

use hqueue::DeliveryOrder;
use serde_json::json;

use super::backlog::{LONGEST, SHORTEST, backlog, put};
use super::crew::Crew;
use super::worker::{Job, now};
use super::{BUSY, BUSY_GOAL, SDK, failed, start};
use crate::failure::Outcome;
use crate::report::{Bound, Figures, Goal, ScenarioReport};
use crate::scenarios::Bench;
use crate::scenarios::rounds::Rounds;
use crate::sides::Side;

const WORKERS: u32 = 12;
/// This is about 22 s of work for each worker.
const JOBS: u32 = 180;

pub(super) async fn run(bench: &Bench, name: &str, ordering: DeliveryOrder, smoke_jobs: Option<u32>) -> Outcome<ScenarioReport> {
    let count = smoke_jobs.unwrap_or(JOBS);
    let longest = if smoke_jobs.is_some() { SHORTEST } else { LONGEST };
    let mut jobs = backlog(count, longest);
    let mut random = fastrand::Rng::with_seed(1);
    let mut rounds = Rounds::of(name);
    for _ in 0..bench.rounds {
        random.shuffle(&mut jobs);
        for side in rounds.begin_with(bench.places.sdk_sides()) {
            rounds.add(side.name(), measure(bench, side, &jobs, ordering).await)?;
        }
    }
    let settings = json!({
        "workers": WORKERS, "partitions": 1, "jobs": count,
        "shortest_seconds": SHORTEST.as_secs_f64(), "longest_seconds": longest.as_secs_f64(),
    });
    let goals = [BUSY_GOAL, Goal { side: SDK, figure: "repeated", over: None, bound: Bound::AtMost(0.0) }];
    Ok(ScenarioReport::new(name, settings, rounds.rounds, rounds.failures, &goals))
}

async fn measure(bench: &Bench, side: Side, jobs: &[Job], ordering: DeliveryOrder) -> Outcome<Figures> {
    let (mut running, queue) = start(bench, side).await?;
    let mut crew = Crew::new(&bench.places, ordering, NonZeroU16::MIN);
    (0..WORKERS).try_for_each(|_| crew.add(&mut running))?;
    crew.wait_for(&mut running, |tally| tally.attached == WORKERS).await?;
    let began = now();
    put(&queue, jobs).await.map_err(failed)?;
    let tally = crew.wait_for(&mut running, |tally| tally.finished() == jobs.len()).await?;
    Ok(Figures::default()
        .with(BUSY, tally.busy_share(began) * 100.0)
        .with("repeated", tally.repeated() as f64)
        .with("backlog s", tally.backlog_end() - began)
        .with("messages", tally.finished() as f64))
}
