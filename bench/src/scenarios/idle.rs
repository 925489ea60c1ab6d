//! What a broker costs that has nothing to do.

use std::time::{Duration, Instant};

use serde_json::json;

use super::flow::{self, Flow, PATIENCE};
use super::rounds::Rounds;
use super::{Bench, goals};
use crate::driver::{Admin, Clock, Load, Producers, Receiver, Until};
use crate::failure::{Failure, Outcome};
use crate::messages::{Ledger, PutShape};
use crate::peers::Peer;
use crate::report::{Bound, Figures, Goal, ScenarioReport};
use crate::setting::Durability;
use crate::sides::{Live, Running, Side, Usage, bare_broker, queue_name};

const PARTITIONS: u16 = 1000;
const SHAPE: PutShape = PutShape { messages: 1, value_bytes: 100 };
/// For checkpoints to be written and connections to come to rest.
const SETTLE: Duration = Duration::from_secs(5);

/// All sides are there at the same time: next to nothing runs, so they do not disturb each other, and a round is the same time for all.
pub(super) async fn run(bench: &Bench) -> Outcome<Vec<ScenarioReport>> {
    let mut rounds = Rounds::of("idle-1000");
    let mut idle = Vec::new();
    let mut failed = Vec::new();
    let peers = bench.places.peers.iter().copied().map(Side::Peer);
    for side in std::iter::once(Side::HQueue).chain(bench.places.other.as_ref().map(|_| Side::Other)).chain(peers) {
        let set_up = match side {
            Side::Peer(peer) => Idle::of_peer(bench, peer).await,
            _ => Idle::of_hqueue(bench, side).await,
        };
        match set_up {
            Ok(set_up) => idle.push((side, set_up)),
            Err(failure @ Failure::Usage(_)) => return Err(failure),
            Err(failure) => failed.push((side, failure)),
        }
    }
    tokio::time::sleep(SETTLE).await;
    let window = bench.idle / u32::try_from(bench.rounds.max(1)).unwrap_or(1);
    for _ in 0..bench.rounds {
        rounds.begin();
        let before: Vec<_> = idle.iter_mut().map(|(_, idle)| idle.running().usage()).collect::<Outcome<_>>()?;
        tokio::time::sleep(window).await;
        for ((side, idle), before) in idle.iter_mut().zip(before) {
            rounds.add(side.name(), idle.figures(before, window))?;
        }
    }
    rounds.failures.extend(failed.into_iter().map(|(side, failure)| format!("{}: {failure}", side.name())));
    let settings = json!({
        "partitions": PARTITIONS, "subscriptions": PARTITIONS, "partitions_a_subscription": bench.idle_partitions, "seconds": bench.idle.as_secs_f64(),
    });
    let mut goals =
        vec![Goal::alone("CPU %", Bound::AtMost(1.0)), Goal::alone("sleeps/s", Bound::None), Goal::alone("RSS MiB", Bound::None)];
    goals.extend(["CPU %", "RSS MiB"].map(Goal::over_other));
    goals.extend(goals::of_side_over_peers(
        bench,
        Side::HQueue.name(),
        &[("CPU %", Bound::AtMost(0.1)), ("RSS MiB", Bound::None)],
    ));
    Ok(vec![ScenarioReport::new("idle-1000", settings, rounds.rounds, rounds.failures, &goals)])
}

/// A side that was used and has nothing to do now.
struct Idle {
    serving: Serving,
    set_up: Duration,
}

/// With its subscribers, held so that they go on.
enum Serving {
    HQueue { running: Running, _receiver: Receiver },
    Peer(Live),
}

impl Idle {
    /// Every subscription gets a message of each of its partitions first, so that it has its connection and its checkpoints.
    async fn of_hqueue(bench: &Bench, side: Side) -> Outcome<Self> {
        let (clock, dialect) = (Clock::start(), Side::HQueue.dialect());
        let load = Load { queues: 1, partitions: PARTITIONS, producers: 1, in_flight: 16, shape: SHAPE };
        let receiver = Receiver::listen(1, dialect.clone(), Ledger::new(1, usize::from(PARTITIONS)), clock).await?;
        let mut places = bench.places.clone();
        if let (Side::Other, Some(other)) = (side, &bench.places.other) {
            (places.hqueue, places.data) = (other.clone(), places.data.join("other"));
        }
        let running = bare_broker(&places, Durability::Sync).await?;
        let mut admin = Admin::connect(running.address).await?;
        let began = Instant::now();
        admin.create_queue(&queue_name(0), PARTITIONS).await?;
        for number in 0..PARTITIONS {
            let partitions = (number..number + bench.idle_partitions).map(|partition| (partition % PARTITIONS).cast_signed());
            admin.subscribe(&queue_name(0), &format!("s{number}"), partitions.collect(), receiver.addresses(), &[]).await?;
        }
        let set_up = began.elapsed();
        let mut producers = Producers::connect(running.address, &dialect, &load, clock).await?;
        producers.run(Until::Puts(u64::from(PARTITIONS))).await?;
        receiver.wait_arrived(u64::from(PARTITIONS) * u64::from(bench.idle_partitions), PATIENCE).await?;
        Ok(Self { serving: Serving::HQueue { running, _receiver: receiver }, set_up })
    }

    /// One subscriber with a consumer a partition, since that is how a peer's subscriptions wait; Kafka's and RocketMQ's wait in one client.
    async fn of_peer(bench: &Bench, peer: Peer) -> Outcome<Self> {
        let load = Load { queues: 1, partitions: PARTITIONS, producers: 1, in_flight: 16, shape: SHAPE };
        let flow = Flow::closed(bench, load, Durability::Sync);
        let began = Instant::now();
        let live = Live::start(Side::Peer(peer), &bench.places, &flow.plan()).await?;
        let set_up = began.elapsed();
        let mut producers = live.producers(&flow.load).await?;
        producers.run(Until::Puts(u64::from(PARTITIONS))).await?;
        flow::wait_all_taken(&live, u64::from(PARTITIONS)).await?;
        Ok(Self { serving: Serving::Peer(live), set_up })
    }

    fn running(&mut self) -> &mut Running {
        match &mut self.serving {
            Serving::HQueue { running, .. } => running,
            Serving::Peer(live) => &mut live.running,
        }
    }

    /// What it has used since `before`, which is a window ago.
    fn figures(&mut self, before: Usage, window: Duration) -> Outcome<Figures> {
        let set_up = self.set_up;
        let running = self.running();
        let used = running.usage()?.since(before);
        running.check()?;
        Ok(Figures::default()
            .with("CPU %", used.ran.as_secs_f64() / window.as_secs_f64() * 100.0)
            .with("sleeps/s", used.sleeps as f64 / window.as_secs_f64())
            .with("RSS MiB", used.resident_bytes as f64 / f64::from(1 << 20))
            .with("set-up s", set_up.as_secs_f64()))
    }
}
