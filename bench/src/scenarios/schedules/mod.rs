//! Schedules that are due together, and the cost of naming a delayed put.

mod burst;
mod cost;

use std::ffi::OsString;
use std::ops::Range;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue::{HQueue, NewMessage, PublishOptions, Queue, Target};
use serde_json::json;

use super::Bench;
use super::rounds::Rounds;
use crate::failure::{Failure, Outcome};
use crate::report::{Bound, Goal, ScenarioReport};
use crate::setting::Durability;
use crate::sides::{Running, Setup, broker_with_flags, queue_name};

const MEMORY_LIMIT_MIB: u16 = 256;
const PARTITIONS: u16 = 8;
const VALUE_BYTES: usize = 256;
const SCHEDULES: u64 = 100_000;
const PENDING: [u64; 2] = [1000, 1_000_000];
/// The load of the `delayed` scenario, which keeps the broker busy.
const CONNECTIONS: usize = 8;
const IN_FLIGHT: usize = 512;

/// `--case` selects by name, and `--puts` limits every number of puts.
pub(super) async fn run(bench: &Bench) -> Outcome<Vec<ScenarioReport>> {
    let limited = |puts: u64| bench.puts.map_or(puts, |limit| limit.min(puts));
    let cases =
        [("due together".to_owned(), None)].into_iter().chain(PENDING.map(|puts| (format!("{puts} pending"), Some(puts))));
    let mut reports = Vec::new();
    for (case, pending) in cases.filter(|(case, _)| case.contains(&bench.case)) {
        let name = format!("schedules, {case}");
        let puts = limited(pending.unwrap_or(SCHEDULES));
        let mut rounds = Rounds::of(&name);
        for _ in 0..bench.rounds {
            rounds.begin();
            rounds.add(
                "hqueue",
                if pending.is_some() { cost::measure(bench, puts).await } else { burst::measure(bench, puts).await },
            )?;
        }
        let goals = match pending {
            Some(_) => cost::RATIOS.map(|figure| Goal::alone(figure, Bound::AtMost(2.0))).into(),
            None => vec![Goal::alone(burst::RELEASED, Bound::AtMost(10.0))],
        };
        let settings =
            json!({"puts": puts, "partitions": PARTITIONS, "value_bytes": VALUE_BYTES, "memory_limit_mib": MEMORY_LIMIT_MIB});
        reports.push(ScenarioReport::new(&name, settings, rounds.rounds, rounds.failures, &goals));
    }
    Ok(reports)
}

/// A broker with two queues, and connections to the first.
struct Rig {
    running: Running,
    queues: Vec<Queue>,
}

impl Rig {
    async fn start(bench: &Bench) -> Outcome<Self> {
        let setup = Setup { durability: Durability::Sync, queues: 2, partitions: PARTITIONS, subscribers: Vec::new() };
        let flags: [OsString; 2] = ["--memory-limit".into(), format!("{MEMORY_LIMIT_MIB}MiB").into()];
        let mut rig = Self { running: broker_with_flags(&bench.places, &setup, &flags).await?, queues: Vec::new() };
        for _ in 0..CONNECTIONS {
            let queue = rig.connect().await?.queue(&queue_name(0)).map_err(failed)?;
            rig.queues.push(queue);
        }
        Ok(rig)
    }

    async fn connect(&self) -> Outcome<HQueue> {
        HQueue::connect(&format!("hqueue://{}", self.running.address)).await.map_err(failed)
    }

    /// Puts one message for each customer, with the customer as its key.
    async fn put_all(&self, customers: Range<u64>, in_flight: usize, options: impl Fn(u64) -> PublishOptions) -> Outcome<()> {
        let message = &[NewMessage::new("t", vec![b'x'; VALUE_BYTES])];
        let puts = customers.zip(self.queues.iter().cycle()).map(|(customer, queue)| {
            let options = options(customer);
            async move { queue.publish(Target::Key(format!("customer-{customer}").into()), message, &options).await.map(drop) }
        });
        stream::iter(puts).buffer_unordered(in_flight).try_collect().await.map_err(failed)
    }
}

fn failed(error: hqueue::Error) -> Failure {
    Failure::Side(error.to_string())
}
