//! `alter` on a cluster with local logs.

use std::thread;

use hqueue_protocol::generated::{THQueueServiceSyncClient, TPublishRequest};
use hqueue_tests::alter::{expire_and_extend, grow_under_load, stored};
use hqueue_tests::message::to_put;
use hqueue_tests::{Cluster, Consumer, Follower, PATIENCE, run, wait};

#[test]
fn added_partitions_are_spread_under_load() {
    let cluster = Cluster::start(3);
    grow_under_load(&cluster.brokers);
    cluster.wait_until_even("q", 9, &[0, 1, 2]);
    assert!(cluster.session().json("/queues/q").get("growing_from").is_none());
}

#[test]
fn a_broker_that_missed_every_change_keeps_its_partitions_and_revives_nothing() {
    let mut cluster = Cluster::start(2);
    cluster.brokers[0].create("q", 2);
    let (before, partition) = (cluster.assigned("q"), cluster.partition_of("q", 1));
    cluster.brokers[0].put("q", partition, &["old"]);
    cluster.brokers[1].stop();
    expire_and_extend(&cluster.brokers[0]);
    cluster.brokers[0].run(&["alter", "q", "--partitions", "4", "--yes"]).text();
    cluster.brokers[1].restart();
    cluster.wait_until_owned("q", 4);
    assert_eq!(cluster.assigned("q")[..2], before);
    cluster.brokers[1].put("q", partition, &["new"]);
    assert_eq!(stored(&cluster.brokers[1], partition), ["new"]);
}

/// The command died after writing the record, and the owner died between the first put and the first checkpoint.
#[test]
fn an_interrupted_growth_skips_nothing() {
    let mut cluster = Cluster::start(1);
    let (hand, mut consumer, broker) = (cluster.session(), Consumer::start(), &mut cluster.brokers[0]);
    broker.create("q", 1);
    consumer.stop();
    broker.subscribe("q", "s", &consumer.address(), &[]);
    let mut record = hand.json("/queues/q");
    (record["partitions"], record["growing_from"]) = (2.into(), 1.into());
    hand.set("/queues/q", record.to_string());
    broker.put("q", 1, &["first"]);
    wait("a checkpoint", PATIENCE, || hand.get("/queues/q/1/s").is_some());
    broker.kill();
    hand.delete("/queues/q/1/s");
    consumer.resume();
    broker.restart();
    wait("the first message arrives", PATIENCE, || consumer.has("first"));
    broker.run(&["alter", "q", "--partitions", "2"]).text();
    assert!(hand.json("/queues/q").get("growing_from").is_none());
}

#[test]
fn a_subscriber_in_zookeeper_registers_in_added_partitions() {
    let cluster = Cluster::start(2);
    let (broker, url) = (&cluster.brokers[0], format!("zk://{}", cluster.zookeeper()));
    broker.create("q", 1);
    let subscriber =
        Follower::start(["subscribe", "q", "--name", "s", "--from", "earliest", "--format", "json", "--connect", &url]);
    broker.put("q", 0, &["before"]);
    assert_eq!(subscriber.json()["value"], "before");
    broker.run(&["alter", "q", "--partitions", "4", "--yes"]).text();
    for partition in 1..4 {
        broker.put("q", partition, &["first"]);
        assert_eq!(subscriber.json()["partition"], partition);
    }
}

/// A key selects a new partition as soon as one broker knows of it, before it has an owner.
#[test]
fn no_keyed_put_fails_while_partitions_are_added() {
    let cluster = Cluster::start(3);
    let admin = &cluster.brokers[0];
    admin.create("q", 1);
    let mut gateways: Vec<_> = cluster.brokers.iter().map(|broker| broker.gateway()).collect();
    let commands = ["2", "4", "8", "16", "32", "64"].map(|count| admin.words(&["alter", "q", "--partitions", count, "--yes"]));
    let growth = thread::spawn(move || commands.iter().for_each(|words| _ = run(words, b"").text()));
    let mut count = 0_usize;
    while !growth.is_finished() {
        let key = count.to_string().into_bytes();
        let request = TPublishRequest {
            messages: Some(vec![to_put("t", "v")]),
            partition_i_d: None,
            key: Some(key.clone()),
            idempotency_key: count.is_multiple_of(2).then_some(key),
            deliver_at_ms: None,
            delay_ms: None,
            producer_i_d: None,
            sequence_number: None,
            pipelined: None,
            lookup_only: None,
            ordered_by_key: Some(false),
        };
        gateways[count % 3].publish("q".into(), request).unwrap();
        count += 1;
    }
    growth.join().unwrap();
    assert_eq!(cluster.scan_all("q", 64).len(), count);
}

#[test]
fn a_topic_change_that_a_broker_has_not_confirmed_is_reported() {
    let mut cluster = Cluster::with_session(2, "30s");
    cluster.brokers[0].create("q", 2);
    cluster.brokers[0].run(&["add_subscriber", "q", "s", "--topic", "a"]).text();
    cluster.brokers[1].kill();
    let change = ["set_subscriber", "q", "s", "--topic", "b"];
    cluster.brokers[0].run(&change).refused(1, &["is changed, but not every broker has confirmed it"]);
    cluster.brokers[1].restart();
    wait("a repeat succeeds", PATIENCE, || cluster.brokers[0].run(&change).code == Some(0));
}
