//! The dead letters of a deleted subscriber, once another one has its name.

use hqueue_tests::clock::LateClock;
use hqueue_tests::http::Http;
use hqueue_tests::letters::{letters, values};
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, Setup, wait};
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
        run(&broker, &format!("put q --topic t.{customer} --key {customer} {customer}"));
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

/// Compares every list and count of the subscriber's letters.
fn assert_has_only(broker: &Broker, expected: &[&str]) {
    let http = Http::new(broker);
    let get = |route: &str| http.get(&format!("queues/q/subscribers/s{route}"));
    let length = |list: &serde_json::Value| json!(list.as_array().unwrap().len());
    let counts = [
        get("")["dead_letters"].clone(),
        get("/dead-letter-count")["count"].clone(),
        length(&get("/dead-letters")["dead_letters"]),
        length(&get("/job-list?state=dead")["jobs"]),
    ];
    assert_eq!(json!(counts), json!(vec![expected.len(); 4]));
    assert_eq!(values(&letters(broker, "q", "s")), expected);
}

#[test]
fn lists_counts_and_commands_leave_another_customers_letter_until_that_customer_returns() {
    for filter in ["--match hq-key=", "--topic t.", "--topic-prefix t."] {
        for command in ["dlq redrive q s --yes", "retry q --subscriber s --key globex --yes", "dlq drop q s --yes"] {
            let mut broker = start();
            let globex = recreate(&broker, &format!("{filter}globex"));
            assert_has_only(&broker, &["globex"]);
            run(&broker, command);
            run(&broker, "retry q --subscriber s --key acme --yes");
            if !command.contains("drop") {
                globex.wait_for(1);
                assert_eq!(globex.bodies(), ["globex"]);
            }
            broker.stop();
            broker.restart();
            assert_has_only(&broker, &[]);

            let acme = recreate(&broker, &format!("{filter}acme"));
            assert_has_only(&broker, &["acme"]);
            run(&broker, "dlq redrive q s --yes");
            assert_eq!(acme.bodies(), ["acme"]);
        }
    }
}

#[test]
fn another_customers_letter_is_not_found_by_its_id_and_an_operator_can_scan_it() {
    let broker = start();
    let line = broker.run(&words("dlq list q s --key acme --format json")).json();
    let globex = recreate(&broker, "--match hq-key=globex");
    let job = Http::new(&broker).get(&format!("queues/q/jobs/{}?subscriber=s", line["job_id"].as_str().unwrap()));
    assert_eq!(json!([job["state"], job["error"]]), json!(["skipped", null]));
    assert_eq!(broker.metrics().sum("hqueue_dead_letters", &[]), 1.0);
    let ids = json!({"ids": [{"partition": 0, "id": line["id"]}]});
    let http = Http::new(&broker);
    assert_eq!(http.post("queues/q/subscribers/s/dead-letters/redrive", &ids)["accepted"], 0);
    assert_eq!(http.post("queues/q/subscribers/s/dead-letters/drop", &ids)["dropped"], 0);
    assert_eq!(broker.run(&["retry", "q", line["job_id"].as_str().unwrap(), "--subscriber", "s"]).code, Some(1));
    assert!(globex.requests().is_empty());
    assert_eq!(values(&broker.run(&words("scan q.dlq --format json")).json_lines()), ["acme", "globex"]);
}

#[test]
fn another_customers_letter_is_left_out_although_the_clock_has_stepped_back() {
    let (clock, broker) = LateClock::start(Setup::default());
    let rejecting = Receiver::start(|_, _| status("422\r\nwebhook-delivery: abort-message"));
    run(&broker, &format!("add_subscriber q s --address {} --from latest", rejecting.url()));
    for customer in ["acme", "globex"] {
        run(&broker, &format!("put q --topic t --key {customer} {customer}"));
    }
    wait("both are dead", PATIENCE, || letters(&broker, "q", "s").len() == 2);
    clock.set("-490m");
    recreate(&broker, "--match hq-key=globex");
    assert_has_only(&broker, &["globex"]);
    run(&broker, "dlq drop q s --yes");
    assert_eq!(values(&broker.run(&words("scan q.dlq --format json")).json_lines()), ["acme"]);
}

#[test]
fn topics_that_are_set_later_leave_out_earlier_letters_although_the_clock_has_stepped_back() {
    let (clock, broker) = LateClock::start(Setup::default());
    let rejecting = Receiver::start(|_, _| status("422\r\nwebhook-delivery: abort-message"));
    let subscribe_and_fail = |customers: &[&str], count: usize| {
        run(&broker, &format!("add_subscriber q s --address {} --from latest", rejecting.url()));
        for customer in customers {
            run(&broker, &format!("put q --topic t.{customer} {customer}"));
        }
        wait("they are dead", PATIENCE, || letters(&broker, "q", "s").len() == count);
    };
    subscribe_and_fail(&["acme", "globex"], 2);
    clock.set("-490m");
    run(&broker, "delete_subscriber q s --yes");
    subscribe_and_fail(&["own"], 3);
    run(&broker, "set_subscriber q s --topic t.globex");
    assert_has_only(&broker, &["globex", "own"]);
}

#[test]
fn a_subscriber_keeps_the_letters_that_it_makes_after_the_clock_has_stepped_back() {
    let (clock, broker) = LateClock::start(Setup::default());
    let rejecting = Receiver::start(|_, _| status("422\r\nwebhook-delivery: abort-message"));
    run(&broker, &format!("add_subscriber q s --address {} --from latest", rejecting.url()));
    clock.set("-490m");
    run(&broker, "put q --topic a own");
    wait("it is dead", PATIENCE, || letters(&broker, "q", "s").len() == 1);
    run(&broker, "set_subscriber q s --topic b");
    assert_has_only(&broker, &["own"]);
}

#[test]
fn a_match_that_is_set_later_also_leaves_out_earlier_letters() {
    let broker = start();
    let globex = recreate(&broker, "");
    assert_has_only(&broker, &["acme", "globex"]);
    run(&broker, "set_subscriber q s --match hq-key=globex");
    assert_has_only(&broker, &["globex"]);
    run(&broker, "dlq redrive q s --yes");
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
    assert_has_only(&broker, &[]);
    run(&broker, "set_subscriber q s --match hq-key=acme");
    run(&broker, "dlq redrive q s --key acme --yes");
    run(&broker, "set_subscriber q s --match hq-key=acme-inc");
    run(&broker, "put q --topic t --key acme-inc later");
    acme.wait_for(2);
    assert_eq!(acme.bodies(), ["acme", "later"]);
    assert_has_only(&broker, &[]);
}
