//! The case in which some jobs always fail, and workers are killed and replaced while the backlog lasts.

use std::num::NonZeroU16;
use std::time::Duration;

use hqueue::{DeliveryOrder, Queue};
use serde_json::json;
use tokio::time::sleep;

use super::backlog::{LONGEST, SHORTEST, backlog, put};
use super::crew::Crew;
use super::tally::busy_seconds;
use super::worker::{Job, SUBSCRIBER, now};
use super::{BUSY, BUSY_GOAL, SDK, failed, start};
use crate::failure::Outcome;
use crate::report::{Bound, Figures, Goal, ScenarioReport};
use crate::scenarios::Bench;
use crate::scenarios::rounds::Rounds;
use crate::sides::Side;

pub(super) const NAME: &str = "jobs, with failures";
const HEALTHY_DEAD: &str = "healthy dead";
/// One worker survives each kill. More of them would hide a slow successor in the average.
const WORKERS: u32 = 2;
/// Several slots show whether a worker is held to one job at a time.
const SLOTS: NonZeroU16 = NonZeroU16::new(8).unwrap();
/// This is twice what the slots can finish during the measurement, so there is always a backlog.
const JOBS: u32 = 1400;
/// One job in this many fails, which is 5%.
const FAILING_ONE_IN: usize = 20;
/// Each kill is in the middle of a period of this length.
const KILL_PERIOD: Duration = Duration::from_secs(20);
/// This many periods take a minute.
const KILLS: u32 = 3;
/// A smoke test only has to reach each kill.
const SMOKE_KILL_PERIOD: Duration = Duration::from_millis(200);

pub(super) async fn run(bench: &Bench, smoke_jobs: Option<u32>) -> Outcome<ScenarioReport> {
    let longest = if smoke_jobs.is_some() { SHORTEST } else { LONGEST };
    let period = if smoke_jobs.is_some() { SMOKE_KILL_PERIOD } else { KILL_PERIOD };
    let mut jobs = backlog(smoke_jobs.unwrap_or(JOBS), longest);
    // A failing job is short, so that a broker cannot keep slots busy by retrying it.
    for job in jobs.iter_mut().step_by(FAILING_ONE_IN) {
        job.fails = true;
        job.duration = SHORTEST;
    }
    let mut random = fastrand::Rng::with_seed(1);
    let mut rounds = Rounds::of(NAME);
    for _ in 0..bench.rounds {
        random.shuffle(&mut jobs);
        for side in rounds.begin_with(bench.places.sdk_sides()) {
            rounds.add(side.name(), measure(bench, side, &jobs, period).await)?;
        }
    }
    let settings = json!({
        "workers": WORKERS, "slots": SLOTS, "partitions": 1, "jobs": jobs.len(), "failing_one_in": FAILING_ONE_IN,
        "shortest_seconds": SHORTEST.as_secs_f64(), "longest_seconds": longest.as_secs_f64(),
        "kills": KILLS, "seconds": (period * KILLS).as_secs_f64(),
    });
    let goals = [BUSY_GOAL, Goal { side: SDK, figure: HEALTHY_DEAD, over: None, bound: Bound::AtMost(0.0) }];
    Ok(ScenarioReport::new(NAME, settings, rounds.rounds, rounds.failures, &goals))
}

async fn measure(bench: &Bench, side: Side, jobs: &[Job], period: Duration) -> Outcome<Figures> {
    let (mut running, queue) = start(bench, side).await?;
    let mut crew = Crew::new(&bench.places, DeliveryOrder::None, SLOTS);
    (0..WORKERS).try_for_each(|_| crew.add(&mut running))?;
    crew.wait_for(&mut running, |tally| tally.attached == WORKERS).await?;

    let began = now();
    put(&queue, jobs).await.map_err(failed)?;
    // The oldest worker is killed each time, so these times are in the order in which the workers started.
    let mut killed = Vec::new();
    for _ in 0..KILLS {
        sleep(period / 2).await;
        running.check()?;
        killed.push(now());
        running.clients.remove(0).kill()?;
        crew.add(&mut running)?;
        sleep(period / 2).await;
    }
    let ended = now();
    running.check()?;

    let ends = killed.into_iter().chain(std::iter::repeat(ended));
    let busy: f64 = crew.events()?.iter().zip(ends).map(|(events, end)| busy_seconds(events, end)).sum();
    // A successor's slots count from the kill, so the number of slots never changes.
    let available = (ended - began) * f64::from(WORKERS) * f64::from(SLOTS.get());
    let tally = crew.tally()?;
    Ok(Figures::default()
        .with(BUSY, busy / available * 100.0)
        .with(HEALTHY_DEAD, healthy_dead_letters(&queue).await.map_err(failed)? as f64)
        .with("finished", tally.finished() as f64)
        .with("failed runs", tally.failed.into())
        .with("finished again", tally.finished_again.into()))
}

async fn healthy_dead_letters(queue: &Queue) -> Result<usize, hqueue::Error> {
    let is_failing = |value: &[u8]| serde_json::from_slice(value).is_ok_and(|job: Job| job.fails);
    let mut letters = queue.dead_letters(SUBSCRIBER).await?;
    let mut count = 0;
    loop {
        let batch = letters.next_batch(JOBS as usize).await?;
        if batch.is_empty() {
            return Ok(count);
        }
        count += batch.iter().filter(|letter| !is_failing(&letter.message.value)).count();
    }
}
