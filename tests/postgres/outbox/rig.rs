//! A database with an outbox, and brokers that relay it.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, Setup, run, wait};

use crate::cluster::setup;

pub(super) const VERSION_1: &str = include_str!("../../compat/fixtures/outbox/v1.sql");

pub(super) fn script() -> String {
    run(["outbox", "sql"], b"").text().to_owned()
}

/// The outbox belongs to an ordinary role.
pub(super) fn database() -> Postgres {
    let server = Postgres::start();
    server.sql(&format!("SET ROLE hqueue; {}", script()));
    server
}

pub(super) fn relay(server: &Postgres) -> Broker {
    Broker::with_flags(&["--outbox", &server.url()])
}

/// A broker of the cluster in `store`.
pub(super) fn member(store: &str, flags: &[&str]) -> Broker {
    Broker::with(Setup { flags: flags.iter().map(ToString::to_string).collect(), ..setup(store, "3s") })
}

/// Puts the numbers from 1 to `count` with one key.
pub(super) fn put_numbers(server: &Postgres, queue: &str, count: usize) {
    server.sql(&format!("SELECT count(hqueue_outbox.put('{queue}', 't', n::text, 'k')) FROM generate_series(1, {count}) n"));
}

pub(super) fn numbers(count: usize) -> Vec<String> {
    (1..=count).map(|n| n.to_string()).collect()
}

pub(super) fn values(broker: &Broker, queue: &str) -> Vec<String> {
    let messages = broker.run(&["scan", queue, "--format", "json"]).json_lines();
    messages.iter().map(|message| message["value"].as_str().unwrap().to_owned()).collect()
}

#[track_caller]
pub(super) fn wait_until_relayed(server: &Postgres) {
    server.wait_until(
        "SELECT count(*) FROM (SELECT FROM hqueue_outbox.messages UNION ALL SELECT FROM hqueue_outbox.claims) s",
        "0",
    );
}

#[track_caller]
pub(super) fn wait_for_status(broker: &Broker, text: &str) {
    wait(&format!("the status has {text:?}"), PATIENCE, || broker.run(&["status"]).text().contains(text));
}

#[track_caller]
pub(super) fn wait_for_state(broker: &Broker, state: &str) {
    let label = format!("state=\"{state}\"");
    wait(&format!("the relay is {state}"), PATIENCE, || broker.metrics().sum("hqueue_outbox_state", &[&label]) > 0.0);
}

/// A connection that stays open between statements.
pub(super) struct Psql(Child);

impl Psql {
    pub(super) fn open(server: &Postgres) -> Self {
        let mut psql = server.command(Postgres::program("psql"));
        psql.args(["-XqAt", "-v", "ON_ERROR_STOP=1", &server.url()]).stdin(Stdio::piped()).stdout(Stdio::piped());
        Self(psql.spawn().unwrap())
    }

    pub(super) fn run(&mut self, sql: &str) {
        writeln!(self.0.stdin.as_mut().unwrap(), "{sql}; SELECT 'done';").unwrap();
        assert!(BufReader::new(self.0.stdout.as_mut().unwrap()).lines().any(|line| line.unwrap() == "done"), "{sql}");
    }
}

impl Drop for Psql {
    fn drop(&mut self) {
        let _ = self.0.wait();
    }
}
