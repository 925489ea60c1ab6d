//! Webhook endpoints through a deployment.

use std::sync::{Arc, OnceLock};

use hqueue_tests::attempts::attempts;
use hqueue_tests::cluster::SESSION;
use hqueue_tests::http::Http;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::json;

use crate::cluster::{start, wait_until_even};

/// From this number on, a new owner first starts the endpoints whose key belongs to the partition.
const CUSTOMERS: usize = 500;

#[test]
fn after_a_handover_an_endpoint_also_gets_its_events_from_the_partitions_of_other_keys() {
    let server = Postgres::start_with(&["fsync = off"]);
    let receiver = Receiver::start(|_, _| status("200"));
    let mut brokers = start([&server.url(), &server.url()], SESSION);
    brokers[0].create("q", 2);
    let http = Http::new(&brokers[1]);
    for customer in 0..CUSTOMERS {
        let name = format!("c{customer}");
        http.post(
            "queues/q/subscribers",
            json!({"name": name, "addresses": [receiver.url()], "match": {"hq-key": name}, "options": {"destinations": "any"}}),
        );
    }
    let mut expected = Vec::new();
    let mut deliver = |phase: &str| {
        for customer in (0..CUSTOMERS).step_by(50) {
            for partition in 0..2 {
                let value = format!("{phase}/{customer}/{partition}");
                let message = json!({"topic": "t", "value": value, "headers": {"hq-key": format!("c{customer}")}});
                http.post("queues/q/messages", json!({"partition": partition, "messages": [message]}));
                expected.push(value);
            }
        }
        receiver.wait_for(expected.len());
    };
    wait_until_even(&brokers, "q");
    deliver("before");
    brokers[0].stop();
    deliver("alone");
    brokers[0].restart();
    wait_until_even(&brokers, "q");
    deliver("after");

    let mut bodies = receiver.bodies();
    bodies.sort();
    expected.sort();
    assert_eq!(bodies, expected);
}

const FORMER_CALLS: &str = "SELECT count(*) FROM hqueue.nodes WHERE path LIKE '%/s/calls'";

/// Holds every request until it is given the status to answer with.
fn slow_receiver() -> (Receiver, Arc<OnceLock<&'static str>>) {
    let answer = Arc::new(OnceLock::<&str>::new());
    let awaited = Arc::clone(&answer);
    (Receiver::start(move |_, _| status(awaited.wait())), answer)
}

fn join(server: &Postgres) -> Broker {
    let mut broker = Broker::prepared(crate::cluster::setup(&server.url(), SESSION));
    broker.launch();
    broker.wait_until_it_serves();
    broker
}

#[test]
fn a_call_that_fails_while_its_broker_stops_is_listed_and_announced() {
    for (code, event) in [("500", "subscriber.failing"), ("410", "subscriber.paused")] {
        let server = Postgres::start_with(&["fsync = off"]);
        let (receiver, answer) = slow_receiver();
        let [mut old] = start([&server.url()], SESSION);
        old.create("q", 1);
        old.create("ops", 1);
        old.run(&["balancer", "off"]).text();
        let options = [("notify", "ops"), ("notify-after", "2s"), ("retry-min", "10m"), ("retry-max", "10m")];
        old.subscribe("q", "s", &receiver.url(), &options);
        let new = join(&server);
        old.put("q", 0, &["event"]);
        receiver.wait_for(1);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                server.wait_until("SELECT version FROM hqueue.nodes WHERE path = '/queues/q/0'", "2");
                answer.set(code).unwrap();
            });
            old.stop();
        });
        wait("it is listed", PATIENCE, || attempts(&new, &[]).iter().any(|one| one["status"].as_u64() == code.parse().ok()));
        new.put("ops", 0, &["the partition has its owner"]);
        wait("it is announced", PATIENCE, || new.run(&["scan", "ops"]).text().contains(event));
    }
}

#[test]
fn a_call_at_the_former_owner_outlasts_a_restart_of_the_database() {
    let server = Postgres::start_with(&["fsync = off"]);
    let (receiver, answer) = slow_receiver();
    let [old] = start([&server.url()], SESSION);
    old.create("q", 1);
    old.run(&["balancer", "off"]).text();
    old.subscribe("q", "s", &receiver.url(), &[("call-timeout", "5m")]);
    old.put("q", 0, &["event"]);
    receiver.wait_for(1);
    let brokers = [old, join(&server)];
    brokers[1].run(&["move", "q", "0", &brokers[1].address()]).text();
    server.wait_until(FORMER_CALLS, "1");
    let sessions = server.sql("SELECT string_agg(id::text, ',') FROM hqueue.sessions");
    server.restart();
    server.wait_until(&format!("{FORMER_CALLS} AND session NOT IN ({sessions})"), "1");
    answer.set("200").unwrap();
    wait_until_even(&brokers, "q");
    brokers[1].wait_for_no_lag("q", "s");
    assert_eq!(receiver.bodies(), ["event"]);
}

#[test]
fn deleting_an_endpoint_that_hangs_holds_up_no_other_command() {
    let server = Postgres::start_with(&["fsync = off"]);
    let (receiver, answer) = slow_receiver();
    let [broker] = start([&server.url()], SESSION);
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[]);
    broker.put("q", 0, &["event"]);
    receiver.wait_for(1);
    let count = |path: &str| format!("SELECT count(*) FROM hqueue.nodes WHERE path LIKE '{path}'");
    std::thread::scope(|scope| {
        scope.spawn(|| broker.run(&["delete_subscriber", "q", "s", "--yes"]).text().to_owned());
        server.wait_until(&count("%subscribers%/s"), "0");
        broker.subscribe("q", "other", &receiver.url(), &[]);
        assert_eq!(server.sql(&count("/queues/q/0/s")), "1", "the deletion has ended first");
        answer.set("200").unwrap();
    });
}
