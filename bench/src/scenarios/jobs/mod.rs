//! How busy worker processes stay while they share one partition's backlog of short and long jobs.

mod backlog;
mod crew;
mod failures;
mod healthy;
mod tally;
mod worker;

use hqueue::{DeliveryOrder, HQueue, Queue};

pub use self::worker::run_worker;
use super::Bench;
use crate::driver::queue_name;
use crate::failure::{Failure, Outcome};
use crate::host::Running;
use crate::report::{Bound, Goal, ScenarioReport};
use crate::setting::Durability;
use crate::sides::{Setup, Side};

const SDK: &str = Side::Sdk.name();
const BUSY: &str = "% busy";
/// The rest allows for the round trip between two jobs, and for starting a worker.
const BUSY_GOAL: Goal = Goal { side: SDK, figure: BUSY, over: None, bound: Bound::AtLeast(90.0) };

/// Runs the cases whose name starts with `prefix`. With `--puts`, this is a smoke test with that many jobs of the shortest duration.
pub(super) async fn run(bench: &Bench, prefix: &str) -> Outcome<Vec<ScenarioReport>> {
    let smoke_jobs = bench.puts.map(|puts| u32::try_from(puts).unwrap_or(u32::MAX));
    let mut reports = Vec::new();
    for (name, ordering) in [("jobs, unordered", DeliveryOrder::None), ("jobs, by key", DeliveryOrder::Key)] {
        if name.starts_with(prefix) {
            reports.push(healthy::run(bench, name, ordering, smoke_jobs).await?);
        }
    }
    if failures::NAME.starts_with(prefix) {
        reports.push(failures::run(bench, smoke_jobs).await?);
    }
    if reports.is_empty() { Err(Failure::Usage(format!("no jobs case starts with {prefix:?}"))) } else { Ok(reports) }
}

/// Starts a broker with one queue of one partition.
async fn start(bench: &Bench, side: Side) -> Outcome<(Running, Queue)> {
    let setup = Setup { durability: Durability::Sync, queues: 1, partitions: 1, subscribers: Vec::new() };
    let running = side.start(&bench.places, &setup).await?;
    let client = HQueue::connect(&format!("hqueue://{}", running.address)).await.map_err(failed)?;
    Ok((running, client.queue(&queue_name(0)).map_err(failed)?))
}

fn failed(error: hqueue::Error) -> Failure {
    Failure::Side(error.to_string())
}
