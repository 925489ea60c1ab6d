//! Memory, restart time and lateness with a million delayed messages pending.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue::{HQueue, Listeners, Message, Subscription};
use hqueue_protocol::generated::{TMessage, TPublishRequest};
use hqueue_protocol::rpc::{Publish, PublishArgs};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::Bench;
use super::rounds::Rounds;
use crate::driver::Latencies;
use crate::failure::{Failure, Outcome};
use crate::report::{Bound, Figures, Goal, ScenarioReport};
use crate::setting::Durability;
use crate::sides::{Running, Setup, Side, queue_name, wait_for_port};

const PENDING: u64 = 1_000_000;
const PARTITIONS: u16 = 8;
const VALUE_BYTES: usize = 256;
const CONNECTIONS: usize = 8;
const IN_FLIGHT: usize = 512;
const HOUR_MS: i64 = 3_600_000;

/// Each message is its own put, with a random due time. `--puts` replaces the million.
pub(super) async fn run(bench: &Bench) -> Outcome<Vec<ScenarioReport>> {
    let (mut rounds, pending) = (Rounds::of("delayed"), bench.puts.unwrap_or(PENDING));
    for _ in 0..bench.rounds {
        rounds.begin();
        rounds.add("hqueue", measure(bench, pending).await)?;
    }
    let settings = json!({ "pending": pending, "partitions": PARTITIONS, "value_bytes": VALUE_BYTES, "due_per_second": 1000 });
    let restart =
        |figure| Goal { side: "hqueue", figure, over: Some(("hqueue", "2x empty + 1 s ms")), bound: Bound::AtMost(1.0) };
    let goals = [
        Goal::alone("RSS growth MiB", Bound::AtMost(100.0)),
        Goal::alone("p99 late ms", Bound::AtMost(50.0)),
        restart("restart after kill ms"),
        restart("restart ms"),
    ];
    Ok(vec![ScenarioReport::new("delayed", settings, rounds.rounds, rounds.failures, &goals)])
}

async fn measure(bench: &Bench, pending: u64) -> Outcome<Figures> {
    let setup = Setup { durability: Durability::Sync, queues: 1, partitions: PARTITIONS, subscribers: Vec::new() };
    let mut running = Side::HQueue.start(&bench.places, &setup).await?;
    running.restart_in_order(&bench.places, Durability::Sync).await?;
    let empty_ms = time_to_serve(&mut running, 0).await?;
    let empty_bytes = running.usage()?.resident_bytes;

    let (began, mut rng, now_ms) = (Instant::now(), fastrand::Rng::with_seed(1), now_us() / 1000);
    schedule(&running, (0..pending).map(|_| now_ms + rng.i64(HOUR_MS..720 * HOUR_MS))).await?;
    let put_rate = pending as f64 / began.elapsed().as_secs_f64();
    let filled_bytes = running.usage()?.resident_bytes;

    running.restart(&bench.places, Durability::Sync)?;
    let killed_ms = time_to_serve(&mut running, pending).await?;
    running.restart_in_order(&bench.places, Durability::Sync).await?;
    let stopped_ms = time_to_serve(&mut running, pending).await?;
    let mut lateness = lateness(&running, bench.time).await?;
    let growth = filled_bytes.max(running.usage()?.resident_bytes).saturating_sub(empty_bytes);
    let mut late_ms = |percent| lateness.percentile_us(percent).unwrap_or(f64::NAN) / 1000.0;
    Ok(Figures::default()
        .with("RSS growth MiB", growth as f64 / f64::from(1 << 20))
        .with("restart after kill ms", killed_ms)
        .with("p99 late ms", late_ms(99.0))
        .with("p50 late ms", late_ms(50.0))
        .with("restart ms", stopped_ms)
        .with("2x empty + 1 s ms", 2.0 * empty_ms + 1000.0)
        .with("puts/s", put_rate))
}

/// Milliseconds from the start of the process until every partition has loaded its delayed messages.
async fn time_to_serve(running: &mut Running, pending: u64) -> Outcome<f64> {
    wait_for_port(&mut running.process, running.address).await?;
    let hqueue = connect(running).await?;
    hqueue.admin().list_delayed(&queue_name(0), None, 1).await.map_err(failed)?;
    let elapsed = running.process.started.elapsed();
    let found = hqueue.admin().queue_status(&queue_name(0)).await.map_err(failed)?.delayed_messages;
    if u64::try_from(found) != Ok(pending) {
        return Err(Failure::Invalid(format!("{found} of {pending} delayed messages are pending")));
    }
    Ok(elapsed.as_secs_f64() * 1000.0)
}

/// The time from due to arrival at a subscriber, with one message due every millisecond.
async fn lateness(running: &Running, time: Duration) -> Outcome<Latencies> {
    let arrivals = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&arrivals);
    let listener = Listeners::blocking(move |message: &Message| {
        let due_ms = i64::from_be_bytes(*message.value.first_chunk().ok_or("no due time")?);
        recorded.lock().push((due_ms, now_us()));
        Ok::<_, &'static str>(())
    });
    let queue = connect(running).await?.queue(&queue_name(0)).map_err(failed)?;
    let mut subscriber = queue.create_subscriber(Subscription::new("receiver"), listener).listen(([127, 0, 0, 1], 0).into());
    subscriber.start().await.map_err(failed)?;
    let first_ms = now_us() / 1000 + 2000;
    let due_times = || (first_ms..).take(time.as_millis() as usize);
    schedule(running, due_times()).await?;
    let (deadline, expected) = (Instant::now() + time + Duration::from_secs(30), due_times().count());
    while arrivals.lock().len() < expected && Instant::now() < deadline {
        sleep(Duration::from_millis(200)).await;
    }
    subscriber.stop("the measurement is over").await;
    let mut arrivals = arrivals.lock();
    arrivals.sort_unstable();
    if !arrivals.iter().map(|(due_ms, _)| *due_ms).eq(due_times()) {
        return Err(Failure::Invalid(format!("{expected} messages should arrive once each, and {} did", arrivals.len())));
    }
    let mut lateness = Latencies::default();
    for (due_ms, arrived_us) in arrivals.iter() {
        let late_us =
            u64::try_from(arrived_us - due_ms * 1000).map_err(|_| Failure::Invalid("a message was early".to_owned()))?;
        lateness.note(late_us * 1000);
    }
    Ok(lateness)
}

async fn schedule(running: &Running, due_times: impl Iterator<Item = i64>) -> Outcome<()> {
    let clients: Vec<HQueue> = stream::iter(0..CONNECTIONS).then(|_| connect(running)).try_collect().await?;
    let puts = due_times.zip(clients.iter().cycle()).map(|(due_ms, client)| put(client, due_ms));
    stream::iter(puts).buffer_unordered(IN_FLIGHT).try_collect().await
}

async fn put(client: &HQueue, due_ms: i64) -> Outcome<()> {
    let mut value = due_ms.to_be_bytes().to_vec();
    value.resize(VALUE_BYTES, b'x');
    let message = TMessage { topic: Some(b"t".to_vec()), value: Some(value), ..TMessage::default() };
    let request = TPublishRequest { messages: Some(vec![message]), deliver_at_ms: Some(due_ms), ..TPublishRequest::default() };
    client.admin().call::<Publish>(&PublishArgs { queue_name: queue_name(0).into(), request }).await.map(drop).map_err(failed)
}

async fn connect(running: &Running) -> Outcome<HQueue> {
    HQueue::connect(&format!("hqueue://{}", running.address)).await.map_err(failed)
}

fn failed(error: hqueue::Error) -> Failure {
    Failure::Side(error.to_string())
}

fn now_us() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros().try_into().unwrap_or(i64::MAX)
}
