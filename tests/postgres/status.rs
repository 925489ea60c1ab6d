//! The status of several brokers is merged without hiding a problem.

use hqueue_protocol::generated::THQueueAdminServiceSyncClient;
use hqueue_tests::cluster::{SESSION, SHORT};
use hqueue_tests::postgres::Postgres;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{PATIENCE, wait};

use crate::cluster::{start, wait_until_even};

#[test]
fn an_outage_shows_every_offline_partition_and_that_dead_letters_are_not_counted() {
    let (server, receiver) = (Postgres::start(), Receiver::start(|_, _| status("422 Scripted")));
    let brokers = start([&server.url(), &server.url()], SHORT);
    brokers[0].create("q", 4);
    wait_until_even(&brokers, "q");
    brokers[0].subscribe("q", "s", &receiver.url(), &[("max-attempts", "1"), ("retry-min", "10ms")]);
    brokers[0].put("q", 0, &["poison"]);
    wait("the letter is counted", PATIENCE, || brokers[0].status("q").dead_letters.unwrap_or_default().contains_key("s"));

    server.stop();
    for broker in &brokers {
        wait("all partitions are offline", PATIENCE, || {
            broker.admin().cluster_status().unwrap().queues.unwrap()[0].offline == Some(4)
        });
        let warnings = broker.status("q").warnings.unwrap();
        assert!(warnings.iter().any(|warning| warning.contains("q.dlq is offline")), "{warnings:?}");
    }
}

#[test]
fn a_queue_is_nearly_full_if_one_brokers_share_is() {
    let server = Postgres::start();
    let brokers = start([&server.url(), &server.url()], SESSION);
    brokers[0].run(&["create", "q", "--partitions", "2", "--max-bytes", "200000"]).text();
    wait_until_even(&brokers, "q");
    brokers[0].put("q", 0, &[&"x".repeat(70_000)]);
    assert!(!brokers[0].run(&["status", "q"]).text().contains("--max-bytes"));
    brokers[0].put("q", 0, &[&"x".repeat(20_000)]);
    for broker in &brokers {
        wait("there is a notice", PATIENCE, || broker.run(&["status", "q"]).text().contains("is at 90% of its --max-bytes"));
    }
}
