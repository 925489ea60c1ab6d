//! A broker on PostgreSQL, against the same data written to the same server directly.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use serde_json::json;
use tokio_postgres::{Client, NoTls};

use super::Bench;
use super::flow::{self, Flow};
use super::rounds::Rounds;
use crate::driver::{Latencies, Load};
use crate::failure::{Failure, Outcome};
use crate::messages::PutShape;
use crate::report::{Bound, Figures, Goal, ScenarioReport};
use crate::setting::Durability;
use crate::sides::Live;

const HQUEUE: &str = "hqueue on PostgreSQL";
const BLOCKS: &str = "blocks inserted directly";
const ROWS: &str = "SKIP LOCKED table";
const BARE: &str = "bare committed insert";

pub(super) const SCHEMA: &str = "hqueue_bench";
const PARTITIONS: u16 = 8;
const PRODUCERS: u32 = 4;
const IN_FLIGHT: usize = 4;
const BATCH: PutShape = PutShape { messages: 100, value_bytes: 1024 };
const SINGLE: PutShape = PutShape { messages: 1, value_bytes: 1024 };
/// Of the queue table.
const CONSUMERS: usize = 4;

/// `url` has no query, and names a superuser of a server without TLS. The schema `hqueue_bench` is dropped before each measurement.
pub(super) async fn run(bench: &Bench, url: Option<&str>) -> Outcome<Vec<ScenarioReport>> {
    let url = url.ok_or_else(|| Failure::Usage("postgres needs --postgres URL; bench/postgres starts a server".to_owned()))?;
    let (mut throughput, mut latency) = (Rounds::of("postgres, tput-1k"), Rounds::of("postgres, put-lat"));
    let load = |producers, in_flight, shape| Load { queues: 1, partitions: PARTITIONS, producers, in_flight, shape };
    for _ in 0..bench.rounds {
        throughput.begin();
        throughput.add(BLOCKS, insert_blocks(bench, url, PRODUCERS as usize * IN_FLIGHT, BATCH).await)?;
        throughput.add(HQUEUE, through_broker(bench, url, load(PRODUCERS, IN_FLIGHT, BATCH)).await)?;
        throughput.add(ROWS, queue_table(bench, url).await)?;
        latency.begin();
        latency.add(BARE, insert_blocks(bench, url, 1, SINGLE).await)?;
        latency.add(HQUEUE, through_broker(bench, url, load(1, 1, SINGLE)).await)?;
    }
    reset(url, "").await?;
    let over = |figure, other, bound| Goal { side: HQUEUE, figure, over: Some((other, figure)), bound };
    let report = |name, rounds: Rounds, shape: PutShape, goals: &[Goal]| {
        let settings = json!({
            "partitions": PARTITIONS, "messages a put": shape.messages, "value_bytes": shape.value_bytes, "seconds": bench.time.as_secs_f64(),
        });
        ScenarioReport::new(name, settings, rounds.rounds, rounds.failures, goals)
    };
    let rates = [over("msgs/s", BLOCKS, Bound::AtLeast(0.7)), over("msgs/s", ROWS, Bound::AtLeast(5.0))];
    Ok(vec![
        report("postgres, tput-1k", throughput, BATCH, &rates),
        report("postgres, put-lat", latency, SINGLE, &[over("put p50 us", BARE, Bound::AtMost(1.5))]),
    ])
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        Self::Side(error.as_db_error().map_or_else(|| error.to_string(), ToString::to_string))
    }
}

pub(super) async fn connect(url: &str) -> Outcome<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    // It ends with the client.
    tokio::spawn(connection);
    client.batch_execute(&format!("SET search_path = {SCHEMA}")).await?;
    Ok(client)
}

/// Every measurement starts with empty tables, right after a checkpoint.
pub(super) async fn reset(url: &str, tables: &str) -> Outcome<()> {
    let client = connect(url).await?;
    client.batch_execute(&format!("DROP SCHEMA IF EXISTS {SCHEMA} CASCADE; CREATE SCHEMA {SCHEMA}; {tables}")).await?;
    Ok(client.batch_execute("CHECKPOINT").await?)
}

/// Puts, and pushes to one subscriber.
async fn through_broker(bench: &Bench, url: &str, load: Load) -> Outcome<Figures> {
    reset(url, "").await?;
    let flow = Flow::closed(bench, load, Durability::Sync);
    let mut live = Live::start_on_postgres(&bench.places, &flow.plan(), &format!("{url}?schema={SCHEMA}")).await?;
    let mut producers = live.producers(&flow.load).await?;
    flow::measure_running(&mut live, &mut producers, bench, &flow).await
}

fn random(bytes: usize) -> Vec<u8> {
    std::iter::repeat_with(|| fastrand::u8(..)).take(bytes).collect()
}

/// Each connection commits one row per put, in a table that is compressed and indexed like a queue's. Nobody reads them.
async fn insert_blocks(bench: &Bench, url: &str, connections: usize, shape: PutShape) -> Outcome<Figures> {
    reset(url, "CREATE TABLE blocks (partition int2, id int8, body bytea COMPRESSION lz4, PRIMARY KEY (partition, id))").await?;
    let (clients, body) =
        (try_join_all((0..connections).map(|_| connect(url))).await?, random(shape.messages * shape.value_bytes));
    let began = Instant::now() + bench.warm_up;
    let write = async |(partition, client): (i16, &Client)| {
        let (insert, mut latencies) = (client.prepare("INSERT INTO blocks VALUES ($1, $2, $3)").await?, Latencies::default());
        for id in (0_i64..).take_while(|_| Instant::now() < began + bench.time) {
            let start = Instant::now();
            client.execute(&insert, &[&partition, &id, &body]).await?;
            if start >= began {
                latencies.note(u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX));
            }
        }
        Ok::<_, Failure>(latencies)
    };
    let mut all = Latencies::default();
    try_join_all((0..).zip(&clients).map(write)).await?.into_iter().for_each(|latencies| all.extend(latencies));
    let figures = rates(all.len() * shape.messages, began.elapsed())?;
    Ok(figures.maybe("put p50 us", all.percentile_us(50.0)).maybe("put p99 us", all.percentile_us(99.0)))
}

/// A row per message. Producers insert and consumers delete a whole batch per commit, which is the best case for such a table.
async fn queue_table(bench: &Bench, url: &str) -> Outcome<Figures> {
    const PUT: &str = "INSERT INTO jobs (body) SELECT unnest($1::bytea[])";
    const TAKE: &str =
        "DELETE FROM jobs WHERE id = ANY(ARRAY(SELECT id FROM jobs ORDER BY id LIMIT 100 FOR UPDATE SKIP LOCKED)) RETURNING body";
    reset(url, "CREATE TABLE jobs (id bigserial PRIMARY KEY, body bytea)").await?;
    let producers = try_join_all((0..PRODUCERS).map(|_| connect(url))).await?;
    let consumers = try_join_all((0..CONSUMERS).map(|_| connect(url))).await?;
    let values: Vec<Vec<u8>> = (0..BATCH.messages).map(|_| random(BATCH.value_bytes)).collect();
    let run = async |time: Duration| {
        let began = Instant::now();
        let produce = async |client: &Client| {
            let put = client.prepare(PUT).await?;
            while began.elapsed() < time {
                client.execute(&put, &[&values]).await?;
            }
            Ok::<_, Failure>(())
        };
        let consume = async |client: &Client| {
            // A plan that is made while the table is empty would scan it.
            client.batch_execute("SET enable_seqscan = off").await?;
            let (take, mut taken) = (client.prepare(TAKE).await?, 0);
            loop {
                match client.query(&take, &[]).await?.len() {
                    0 if began.elapsed() >= time => return Ok::<_, Failure>(taken),
                    0 => tokio::time::sleep(Duration::from_millis(1)).await,
                    rows => taken += rows,
                }
            }
        };
        let (_, taken) =
            tokio::try_join!(try_join_all(producers.iter().map(produce)), try_join_all(consumers.iter().map(consume)))?;
        Ok::<_, Failure>((taken.into_iter().sum(), began.elapsed()))
    };
    run(bench.warm_up).await?;
    let (messages, took) = run(bench.time).await?;
    rates(messages, took)
}

fn rates(messages: usize, took: Duration) -> Outcome<Figures> {
    if messages == 0 {
        return Err(Failure::Invalid("nothing was written".to_owned()));
    }
    let rate = messages as f64 / took.as_secs_f64();
    Ok(Figures::default().with("msgs/s", rate).with("MB/s", rate * BATCH.value_bytes as f64 / 1e6))
}
