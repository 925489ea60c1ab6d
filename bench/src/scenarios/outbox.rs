//! The outbox: the relay's rate and latency with and without an open dump, and what it costs the application's database.

use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use hqueue::{HQueue, Listeners, Message, Subscription};
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

use super::Bench;
use super::postgres::connect;
use super::rounds::Rounds;
use crate::driver::{Admin, Latencies};
use crate::failure::{Doing, Failure, Outcome};
use crate::host::Usage;
use crate::report::{Bound, Figures, Goal, ScenarioReport};
use crate::sides::{Process, free_port, wait_for_port};

const RELAYED: &str = "outbox";
const DUMPED: &str = "outbox, dump open";
const UNRELAYED: &str = "put, no relay";
const PLAIN: &str = "plain insert";

const DATABASE: &str = "hqueue_bench_outbox";
const BACKLOG_ROWS: u64 = 300_000;
const WRITERS: u32 = 4;
static VALUE: [u8; 256] = [b'v'; 256];
/// After this long without rows, the relay polls at its lowest rate.
const IDLE_AFTER: Duration = Duration::from_secs(5);
const GIVE_UP_AFTER: Duration = Duration::from_secs(120);

const PUT: &str = "SELECT hqueue_outbox.put('q', 't', $1::bytea, $2)";
const TABLE: &str = "CREATE TABLE public.events (id bigserial PRIMARY KEY, queue text, topic text, value bytea, key text)";
const INSERT: &str = "INSERT INTO public.events (queue, topic, value, key) VALUES ('q', 't', $1, $2)";

/// `url` is as for the `postgres` scenario. The database `hqueue_bench_outbox` is dropped before each round.
pub(super) async fn run(bench: &Bench, url: Option<&str>) -> Outcome<Vec<ScenarioReport>> {
    let url = url.ok_or_else(|| Failure::Usage("outbox needs --postgres URL; bench/postgres starts a server".to_owned()))?;
    let script =
        Command::new(&bench.places.hqueue).args(["outbox", "sql"]).output().doing(|| "printing the schema".to_owned())?;
    let script = String::from_utf8_lossy(&script.stdout);
    let (server, url, mut rounds) = (connect(url).await?, format!("{url}?dbname={DATABASE}"), Rounds::of("outbox"));
    let drop_database = format!("DROP DATABASE IF EXISTS {DATABASE} WITH (FORCE)");
    for _ in 0..bench.rounds {
        rounds.begin();
        server.batch_execute(&drop_database).await?;
        server.batch_execute(&format!("CREATE DATABASE {DATABASE}")).await?;
        let client = connect(&url).await?;
        client.batch_execute(&format!("{script}; {TABLE}")).await?;
        for (side, sql) in [(PLAIN, INSERT), (UNRELAYED, PUT)] {
            rounds.add(side, commit_rate(bench, &url, sql).await.map(|rate| Figures::default().with("commits/s", rate)))?;
        }
        for side in [RELAYED, DUMPED] {
            // Each side has a new broker, which would refuse the outbox of the previous one.
            client.batch_execute(&format!("DROP SCHEMA hqueue_outbox CASCADE; {script}")).await?;
            if side == DUMPED {
                client.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM hqueue_outbox.messages").await?;
            }
            rounds.add(side, with_relay(bench, &url).await)?;
        }
    }
    server.batch_execute(&drop_database).await?;
    let goal = |side, figure, over: Option<&'static str>, bound| Goal { side, figure, over: over.zip(Some(figure)), bound };
    let goals = [
        goal(RELAYED, "rows/s", None, Bound::AtLeast(50_000.0)),
        goal(RELAYED, "listener p50 us", None, Bound::AtMost(20_000.0)),
        goal(RELAYED, "commits/s", Some(PLAIN), Bound::AtLeast(0.9)),
        goal(UNRELAYED, "commits/s", Some(PLAIN), Bound::AtLeast(0.9)),
        goal(DUMPED, "rows/s", Some(RELAYED), Bound::AtLeast(0.9)),
    ];
    let settings = json!({ "backlog": bench.puts.unwrap_or(BACKLOG_ROWS), "writers": WRITERS, "value_bytes": VALUE.len() });
    Ok(vec![ScenarioReport::new("outbox", settings, rounds.rounds, rounds.failures, &goals)])
}

async fn with_relay(bench: &Bench, url: &str) -> Outcome<Figures> {
    let directory = tempfile::tempdir_in(&bench.places.data).doing(|| "creating a data directory".to_owned())?;
    let (address, mut command) = (free_port()?, Command::new(&bench.places.hqueue));
    command.args(["standalone", "--outbox", url, "--listen", &address.to_string(), "--http", &free_port()?.to_string()]);
    command.arg("--data").arg(directory.path().join("data"));
    let mut process = Process::start_command(command, directory.path().join("hqueue.out"))?;
    wait_for_port(&mut process, address).await?;
    Admin::connect(address).await?.create_queue("q", 8).await?;
    let client = connect(url).await?;
    let commits = commit_rate(bench, url, PUT).await?;
    let rows = timeout(GIVE_UP_AFTER, drain_rate(&client, bench.puts.unwrap_or(BACKLOG_ROWS))).await.map_err(failed)??;
    let mut latencies = latencies(bench, &client, address).await?;
    Ok(Figures::default()
        .with("commits/s", commits)
        .with("rows/s", rows)
        .maybe("listener p50 us", latencies.percentile_us(50.0))
        .maybe("listener p99 us", latencies.percentile_us(99.0))
        .maybe("idle CPU %", idle_cpu(bench, &client).await.ok()))
}

/// Each transaction has only this statement, which is the worst case for `put`.
async fn commit_rate(bench: &Bench, url: &str, sql: &str) -> Outcome<f64> {
    let began = Instant::now() + bench.warm_up;
    let write = async |_| {
        let (client, mut commits) = (connect(url).await?, 0);
        let statement = client.prepare(sql).await?;
        while Instant::now() < began + bench.time {
            client.execute(&statement, &[&VALUE.as_slice(), &fastrand::u16(..).to_string()]).await?;
            commits += u32::from(Instant::now() >= began);
        }
        Ok::<_, Failure>(f64::from(commits))
    };
    Ok(try_join_all((0..WRITERS).map(write)).await?.iter().sum::<f64>() / bench.time.as_secs_f64())
}

/// From the commit of a backlog until its last row is deleted.
async fn drain_rate(client: &Client, rows: u64) -> Outcome<f64> {
    let fill = format!("SELECT max(hqueue_outbox.put('q', 't', $1::bytea, n::text)) FROM generate_series(1, {rows}) n");
    let last: i64 = client.query_one(&fill, &[&VALUE.as_slice()]).await?.get(0);
    let began = Instant::now();
    while client.execute("SELECT FROM hqueue_outbox.messages WHERE id = $1", &[&last]).await? > 0 {
        sleep(Duration::from_millis(20)).await;
    }
    Ok(rows as f64 / began.elapsed().as_secs_f64())
}

/// Puts one message at a time, after a random pause.
async fn latencies(bench: &Bench, client: &Client, broker: SocketAddr) -> Outcome<Latencies> {
    let queue = HQueue::connect(&format!("hqueue://{broker}")).await.map_err(failed)?.queue("q").map_err(failed)?;
    let (arrived, mut arrivals) = mpsc::channel(1);
    let listener = Listeners::blocking(move |_: &Message| arrived.try_send(Instant::now()));
    let mut subscriber = queue.create_subscriber(Subscription::new("s").from(hqueue::Position::Latest), listener).attach();
    subscriber.start().await.map_err(failed)?;
    let (mut latencies, began) = (Latencies::default(), Instant::now());
    while began.elapsed() < bench.time {
        sleep(Duration::from_millis(fastrand::u64(..40))).await;
        client.execute(PUT, &[&VALUE.as_slice(), &"k"]).await?;
        let committed = Instant::now();
        if let Some(arrival) = timeout(GIVE_UP_AFTER, arrivals.recv()).await.map_err(failed)? {
            latencies.note(u64::try_from((arrival - committed).as_nanos()).unwrap_or(u64::MAX));
        }
    }
    Ok(latencies)
}

/// The share of one core that the database's backends use. The server must run on this machine.
async fn idle_cpu(bench: &Bench, client: &Client) -> Outcome<f64> {
    sleep(IDLE_AFTER).await;
    let sql = "SELECT pid::oid FROM pg_stat_activity WHERE datname = current_database() AND backend_type = 'client backend'";
    let backends = client.query(sql, &[]).await?;
    let used = || backends.iter().map(|row| Ok(Usage::of(row.get(0))?.cpu)).sum::<Outcome<Duration>>();
    let before = used()?;
    sleep(bench.time).await;
    Ok(100.0 * used()?.saturating_sub(before).div_duration_f64(bench.time))
}

fn failed(error: impl ToString) -> Failure {
    Failure::Side(error.to_string())
}
