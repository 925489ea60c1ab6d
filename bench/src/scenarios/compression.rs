//! Throughput and size on disk for batches of JSON with zstd. HQueue compresses in the broker, and Kafka in the producer.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde_json::json;

use super::Bench;
use super::comparison::WarmUp;
use super::flow::{self, Flow};
use super::rounds::Rounds;
use crate::driver::{Admin, Load, Producers, queue_name};
use crate::failure::{Failure, Outcome};
use crate::messages::{BareValues, PutShape};
use crate::peers::Peer;
use crate::report::{Bound, Figures, Goal, ScenarioReport};
use crate::setting::Durability;
use crate::sides::{Live, Side};

const NAME: &str = "compression, sync";
const LOAD: Load =
    Load { queues: 1, partitions: 8, producers: 4, in_flight: 4, shape: PutShape { messages: 100, value_bytes: 700 } };
const KAFKA: Side = Side::Peer(Peer::Kafka);
/// The level is HQueue's, which is faster than Kafka's default.
const KAFKA_SETTINGS: &str = "compression.type=zstd,compression.level=1,linger.ms=1";

pub(super) async fn run(bench: &Bench) -> Outcome<Vec<ScenarioReport>> {
    let mut sides = vec![Side::Sdk];
    let mut goals = vec![Goal { side: Side::Sdk.name(), ..Goal::alone("times smaller", Bound::AtLeast(3.0)) }];
    if bench.places.peers.contains(&Peer::Kafka) {
        sides.push(KAFKA);
        goals.push(Goal {
            side: Side::Sdk.name(),
            figure: "msgs/s",
            over: Some((KAFKA.name(), "msgs/s")),
            bound: Bound::AtLeast(2.0),
        });
    }
    let mut rounds = Rounds::of(NAME);
    for _ in 0..bench.rounds {
        for side in rounds.begin_with(sides.clone()) {
            rounds.add(side.name(), measure(bench, side).await)?;
        }
    }
    let settings = json!({
        "partitions": LOAD.partitions, "producers": LOAD.producers, "in_flight": LOAD.in_flight, "kafka": KAFKA_SETTINGS,
        "messages_a_put": LOAD.shape.messages, "value_bytes": LOAD.shape.value_bytes, "seconds": bench.time.as_secs_f64(),
    });
    Ok(vec![ScenarioReport::new(NAME, settings, rounds.rounds, rounds.failures, &goals)])
}

async fn measure(bench: &Bench, side: Side) -> Outcome<Figures> {
    let flow = Flow::closed(bench, LOAD, Durability::Sync);
    let mut live = Live::start(side, &bench.places, &flow.plan()).await?;
    if side == Side::Sdk {
        Admin::connect(live.running.address).await?.compress(&queue_name(0)).await?;
    }
    let mut links = live.links(&LOAD, (side == KAFKA).then_some(KAFKA_SETTINGS)).await?;
    for (seed, link) in (0..).zip(&mut links) {
        let values = link.values().ok_or_else(|| Failure::Usage(format!("{} cannot send JSON", side.name())))?;
        *values = BareValues::orders(LOAD.shape, seed);
    }
    let mut producers = Producers::over(links, &LOAD, live.clock());
    WarmUp { live: &mut live, producers: &mut producers, bench, flow: &flow }.until_stable(side, true).await?;
    let (before, bytes_before) = (live.taken(), disk_usage(&live.running.data));
    let figures = flow::steady(&mut live, &mut producers, bench, &flow, before).await?;
    let original = (live.taken() - before) as f64 * LOAD.shape.value_bytes as f64;
    let stored = disk_usage(&live.running.data).saturating_sub(bytes_before);
    Ok(figures.maybe("times smaller", (stored > 0).then(|| original / stored as f64)))
}

/// Counts allocated blocks, because Kafka's index files are sparse.
fn disk_usage(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| disk_usage(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len().min(file.blocks() * 512)),
    }
}
