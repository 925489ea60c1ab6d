//! Failed attempts are kept in the database.

use hqueue_tests::attempts::{attempts, rejection};
use hqueue_tests::cluster::{SESSION, SHORT};
use hqueue_tests::postgres::Postgres;
use hqueue_tests::webhook::Receiver;
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::{Value, json};

use crate::cluster::{setup, start, wait_until_even};

const FORMER_ROWS: &str = r"SELECT count(*) FROM hqueue.delayed WHERE substr(key, 1, 9) = '\x000000000000000046'";

fn listed(broker: &Broker) -> Vec<Value> {
    attempts(broker, &["--outcome", "rejected"])
}

fn reject_in_both_partitions(broker: &Broker) -> Vec<Value> {
    let before = listed(broker).len();
    for partition in 0..2 {
        broker.put("q", partition, &["bad"]);
    }
    wait("both are rejected", PATIENCE, || listed(broker).len() >= before + 2);
    broker.wait_for_no_lag("q", "s");
    listed(broker)
}

#[test]
fn failures_outlast_their_brokers_and_are_listed_once() {
    let server = Postgres::start_with(&["fsync = off"]);
    let receiver = Receiver::start(|_, _| rejection("no stock"));
    let [mut killed] = start([&server.url()], SHORT);
    killed.create("q", 2);
    killed.subscribe("q", "s", &receiver.url(), &[("history", "none")]);
    let first = reject_in_both_partitions(&killed);
    // Until the checkpoints are stored, a successor would repeat the calls. The history is stored before them.
    server
        .wait_until(r#"SELECT count(*) FROM hqueue.nodes WHERE path LIKE '%/s' AND position('"number":1' IN payload) > 0"#, "2");
    killed.kill();

    let [successor] = start([&server.url()], SESSION);
    wait("they are loaded", PATIENCE, || listed(&successor) == first);
    let mut joining = Broker::prepared(setup(&server.url(), SESSION));
    joining.launch();
    joining.wait_until_it_serves();
    let mut brokers = [successor, joining];
    wait_until_even(&brokers, "q");
    reject_in_both_partitions(&brokers[0]);
    assert_eq!(listed(&brokers[1]).len(), first.len() + 2);

    let all = reject_in_both_partitions(&brokers[0]);
    brokers[0].stop();
    wait("a handover loses none", PATIENCE, || listed(&brokers[1]) == all);
}

#[test]
fn former_rows_are_moved_into_the_history() {
    let server = Postgres::start_with(&["fsync = off"]);
    let receiver = Receiver::start(|_, _| rejection("no stock"));
    let [mut broker] = start([&server.url()], SESSION);
    broker.create("q", 2);
    broker.subscribe("q", "s", &receiver.url(), &[]);
    let rejected = reject_in_both_partitions(&broker);
    broker.stop();
    server.sql(include_str!("../compat/fixtures/failures/v1.sql"));

    broker.restart();
    server.wait_until(FORMER_ROWS, "0");
    broker.stop();
    broker.restart();
    wait_until_even(std::slice::from_ref(&broker), "q");
    assert_eq!(listed(&broker), rejected);
    let failed = attempts(&broker, &["--outcome", "failed"]);
    let shown: Vec<_> = failed.iter().map(|one| json!([one["id"], one["attempt"], one["status"], one["error"]])).collect();
    assert_eq!(shown, [json!(["1699999999000:3", 2, 500, "out of stock"])]);
    assert_eq!(failed[0]["trace"], "at line 7");
}

#[test]
fn a_new_subscriber_does_not_inherit_the_failures_that_a_deletion_could_not_reach() {
    let url = Postgres::shared_url();
    let receiver = Receiver::start(|_, _| rejection("no stock"));
    let mut brokers = start([&url, &url], SESSION);
    brokers[0].create("q", 2);
    wait_until_even(&brokers, "q");
    brokers[0].subscribe("q", "s", &receiver.url(), &[]);
    reject_in_both_partitions(&brokers[0]);
    brokers[1].stop();
    brokers[0].run(&["delete_subscriber", "q", "s", "--yes"]).text();
    brokers[0].run(&["add_subscriber", "q", "s"]).text();
    brokers[1].restart();
    wait_until_even(&brokers, "q");
    assert_eq!(listed(&brokers[1]), [] as [Value; 0]);
}
