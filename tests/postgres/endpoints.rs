//! Hundreds of endpoints through a deployment.

use hqueue_tests::cluster::SESSION;
use hqueue_tests::http::Http;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::webhook::{Receiver, status};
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
        http.post("queues/q/subscribers", json!({"name": name, "addresses": [receiver.url()], "match": {"hq-key": name}}));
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
