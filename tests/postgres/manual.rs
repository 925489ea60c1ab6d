//! Runs the commands of `docs/postgres.md`: the failover, the backup and the move.

use std::path::Path;
use std::process::Command;

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, Consumer, PATIENCE, Setup, free_port, hqueue, wait};

use crate::cluster::{owners, setup};

/// The shell block that contains `word`.
fn block(word: &str) -> &'static str {
    let blocks = include_str!("../../docs/postgres.md").split("```sh\n").skip(1);
    blocks.filter_map(|rest| rest.split("```").next()).find(|block| block.contains(word)).expect("the block exists")
}

/// Returns standard output. Background jobs end with the script.
fn run(script: &str, directory: &Path, url: &str) -> String {
    let programs = [hqueue().to_owned(), Postgres::program("pg_dump")].map(|path| path.parent().unwrap().display().to_string());
    let script = format!("trap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT\n{script}");
    let mut bash = Command::new("timeout");
    bash.args(["120", "bash", "-e", "-c", &script]).current_dir(directory).env_clear();
    let output = bash.env("PATH", programs.join(":") + ":/usr/bin:/bin").env("HQUEUE_POSTGRES", url).output().unwrap();
    assert!(output.status.success(), "{script}\n{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn broker_on(server: &Postgres) -> Broker {
    Broker::with(setup(&server.url(), "10s"))
}

fn stored(broker: &Broker, partition: i16) -> Vec<String> {
    broker.scan("orders", partition).iter().map(|message| message.text().to_owned()).collect()
}

fn poll(broker: &Broker, name: &str, max: &str) -> Vec<String> {
    let polled = broker.run(&["poll", "orders", "--name", name, "--from", "earliest", "--max", max, "--format", "json"]);
    polled.json_lines().iter().map(|message| message["value"].as_str().unwrap().to_owned()).collect()
}

/// Runs a block on an empty database, changing only its addresses. Returns the values of the `paid` messages that it prints.
pub(crate) fn paste(block: &str) -> Vec<String> {
    let (server, directory) = (Postgres::start(), tempfile::tempdir().unwrap());
    let mut script = block.replace("localhost:5432", &format!("127.0.0.1:{}", server.port()));
    for port in [":9190", ":9191", ":9290", ":9291"] {
        script = script.replace(port, &format!(":{}", free_port()));
    }
    let printed = run(&script, directory.path(), "");
    printed.lines().filter_map(|line| line.split_once("\tpaid\t")).map(|(_, value)| value.to_owned()).collect()
}

#[test]
fn the_failover_works_when_it_is_pasted_whole() {
    assert_eq!(paste(block("kill -9")), ["before", "after"]);
}

#[test]
fn a_dump_under_load_restores_messages_and_checkpoints_of_one_moment() {
    let (server, directory) = (Postgres::start(), tempfile::tempdir().unwrap());
    let broker = broker_on(&server);
    broker.create("orders", 1);
    broker.put("orders", 0, &["0", "1", "2"]);
    assert_eq!(poll(&broker, "audit", "2"), ["0", "1"]);
    broker.run(&["put", "orders", "--topic", "t", "--idempotency-key", "k", "3"]).text();
    let delayed = broker.run(&["put", "orders", "--topic", "t", "--delay", "1h", "later", "--format", "json"]).json();
    let consumer = Consumer::start();
    broker.run(&["add_subscriber", "orders", "billing", "--address", &consumer.address(), "--from", "earliest"]).text();
    for name in ["audit", "billing"] {
        server.wait_until(&format!("SELECT version > 0 FROM hqueue.nodes WHERE path LIKE '/queues/orders/0/{name}'"), "t");
    }
    std::thread::scope(|scope| {
        let dump = scope.spawn(|| run(block("pg_dump"), directory.path(), &server.url()));
        for n in (4..).take_while(|_| !dump.is_finished()) {
            broker.put("orders", 0, &[n.to_string()]);
        }
    });
    broker.put("orders", 0, &["after the dump"]);
    drop((broker, server));

    let server = Postgres::start();
    run(block("pg_restore"), directory.path(), &server.url());
    let broker = broker_on(&server);
    broker.run(&["put", "orders", "--topic", "t", "--retry-for", "1m", "after the restore"]).text();
    let mut messages = stored(&broker, 0);
    assert_eq!(poll(&broker, "audit", "2"), ["2", "3"]);
    wait("delivery continues", PATIENCE, || consumer.has("after the restore"));
    assert_eq!(consumer.values().iter().filter(|value| *value == "0").count(), 1, "the checkpoint is restored");
    assert_eq!(messages.pop().unwrap(), "after the restore");
    assert_eq!(messages, (0..messages.len().max(4)).map(|n| n.to_string()).collect::<Vec<_>>());
    let repeated = broker.run(&["put", "orders", "--topic", "t", "--idempotency-key", "k", "3", "--format", "json"]);
    assert_eq!(repeated.json()["duplicate"], true);
    assert!(broker.run(&["delayed", "list", "orders"]).text().contains(delayed["handle"].as_str().unwrap()));
}

#[test]
fn subscribers_of_a_standalone_broker_continue_where_they_were() {
    let (server, directory) = (Postgres::start(), tempfile::tempdir().unwrap());
    let mut old = Broker::with(Setup { data: Some(directory.path().join("hqueue-data")), ..Setup::default() });
    let consumer = Consumer::start();
    old.create("orders", 3);
    old.run(&["add_subscriber", "orders", "billing", "--address", &consumer.address()]).text();
    old.run(&["add_subscriber", "orders", "audit"]).text();
    old.put("orders", 0, &["a", "b"]);
    assert_eq!(poll(&old, "audit", "1"), ["a"]);
    old.put("orders", 1, &["c"]);
    old.wait_for_no_lag("orders", "billing");
    old.run(&["pause", "orders", "billing"]).text();
    old.put("orders", 0, &["d"]);
    old.stop();

    run(block("hqueue migrate"), directory.path(), &server.url());
    let new = broker_on(&server);
    wait("the queue is online", PATIENCE, || owners(&new, "orders").is_some());
    new.run(&["resume", "orders", "billing"]).text();
    new.put("orders", 1, &["e"]);
    new.put("orders", 2, &["f"]);
    wait("the backlog and the new messages arrive", PATIENCE, || ["d", "e", "f"].iter().all(|value| consumer.has(value)));
    assert_eq!(sorted(consumer.values()), ["a", "b", "c", "d", "e", "f"]);
    assert_eq!(sorted(poll(&new, "audit", "100")), ["b", "c", "d", "e", "f"]);
    assert_eq!(stored(&new, 0), ["a", "b", "d"]);
}

fn sorted(mut values: Vec<String>) -> Vec<String> {
    values.sort();
    values
}
