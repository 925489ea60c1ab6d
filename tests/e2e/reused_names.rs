//! The dead letters of a deleted subscriber, once another one has its name.

use hqueue_tests::letters::{letters, place, values};
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::json;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn run(broker: &Broker, line: &str) {
    broker.run(&words(line)).text();
}

/// The subscriber `s` has no filter, and one dead letter of each of two customers.
fn start() -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    let rejecting = Receiver::start(|_, _| status("422\r\nwebhook-delivery: abort-message"));
    broker.subscribe("q", "s", &rejecting.url(), &[]);
    for customer in ["acme", "globex"] {
        run(&broker, &format!("put q --topic t --key {customer} {customer}"));
    }
    wait("both are dead", PATIENCE, || letters(&broker, "q", "s").len() == 2);
    broker.wait_for_no_lag("q", "s");
    broker
}

fn recreate(broker: &Broker, flags: &str) -> Receiver {
    let receiver = Receiver::start(|_, _| status("204"));
    run(broker, "delete_subscriber q s --yes");
    run(broker, format!("add_subscriber q s --address {} {flags}", receiver.url()).trim_end());
    receiver
}

#[test]
fn a_redrive_leaves_another_customers_letter_until_that_customer_returns() {
    let broker = start();
    let globex = recreate(&broker, "--match hq-key=globex");
    broker.run(&words("dlq redrive q s --yes")).refused(1, &["1 accepted, 1 failed and kept", "earlier subscriber"]);
    assert_eq!(globex.bodies(), ["globex"]);
    assert_eq!(values(&letters(&broker, "q", "s")), ["acme"]);
    let acme = recreate(&broker, "--match hq-key=acme");
    run(&broker, "dlq redrive q s --yes");
    assert_eq!(acme.bodies(), ["acme"]);
}

#[test]
fn a_retry_leaves_out_another_customers_letter() {
    let broker = start();
    let globex = recreate(&broker, "--match hq-key=globex");
    let job = broker.run(&words("dlq list q s --key acme --job-ids")).text().to_owned();
    let (_, id) = place(&letters(&broker, "q", "s")[0]);
    let job_id = job.split_whitespace().find(|word| word.contains(&id.timestamp.to_string())).unwrap();
    broker.run(&["retry", "q", job_id, "--subscriber", "s"]).refused(1, &["earlier subscriber"]);
    for flag in ["--dry-run", "--yes"] {
        let changed = broker.run(&words(&format!("retry q --subscriber s --topic t {flag} --format json"))).json_lines();
        assert_eq!(changed, [json!({"jobs": 1, "exact": true, "set_aside": 0, "left_out": 1})]);
    }
    globex.wait_for(1);
    assert_eq!(globex.bodies(), ["globex"]);
    assert_eq!(values(&letters(&broker, "q", "s")), ["acme"]);
}

#[test]
fn a_match_that_is_set_later_also_leaves_out_earlier_letters() {
    let broker = start();
    let globex = recreate(&broker, "");
    run(&broker, "set_subscriber q s --match hq-key=globex");
    broker.run(&words("dlq redrive q s --yes")).refused(1, &["1 accepted, 1 failed and kept", "earlier subscriber"]);
    assert_eq!(globex.bodies(), ["globex"]);
}

#[test]
fn a_subscriber_that_narrows_its_match_still_gets_its_own_letters() {
    let broker = start();
    let receiver = Receiver::start(|_, _| status("204"));
    run(&broker, &format!("set_subscriber q s --address {} --match hq-key=globex", receiver.url()));
    run(&broker, "dlq redrive q s --yes");
    assert_eq!(receiver.bodies(), ["acme", "globex"]);
}

#[test]
fn the_letters_of_a_renamed_key_are_redriven_under_the_earlier_match() {
    let broker = start();
    let acme = recreate(&broker, "--match hq-key=acme-inc");
    broker.run(&words("dlq redrive q s --key acme --yes")).refused(1, &["give it the earlier match"]);
    run(&broker, "set_subscriber q s --match hq-key=acme");
    run(&broker, "dlq redrive q s --key acme --yes");
    run(&broker, "set_subscriber q s --match hq-key=acme-inc");
    run(&broker, "put q --topic t --key acme-inc later");
    acme.wait_for(2);
    assert_eq!(acme.bodies(), ["acme", "later"]);
    assert_eq!(values(&letters(&broker, "q", "s")), ["globex"]);
}
