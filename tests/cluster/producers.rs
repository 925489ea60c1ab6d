//! Idempotent puts and retrying producers across brokers.

use hqueue::{HQueue, NewMessage, ProducerOptions, Target};
use hqueue_protocol::generated::{THQueueServiceSyncClient, TPublishRequest};
use hqueue_tests::cluster::SESSION;
use hqueue_tests::message::to_put;
use hqueue_tests::streaming::{self, StreamingPut};
use hqueue_tests::zookeeper::{Proxy, Way};
use hqueue_tests::{Broker, Cluster, Dialect, Meeting, PATIENCE, Setup, wait};

fn cluster() -> Cluster {
    let cluster = Cluster::start(2);
    cluster.brokers[0].create("q", 2);
    cluster.wait_until_even("q", 2, &[0, 1]);
    cluster
}

/// Puts 20 keys through one broker, and returns where they are.
fn put_keys(cluster: &Cluster, broker: usize, duplicate: bool) -> Vec<String> {
    let mut gateway = cluster.brokers[broker].try_gateway(Dialect { framed: true, compact: broker == 1 }).unwrap();
    let put = |n: u8| {
        let (messages, key) = (Some(vec![to_put("t", "v")]), (n < 10).then(|| vec![n, 7]));
        let request =
            TPublishRequest { messages, key, partition_i_d: None, idempotency_key: Some(vec![n]), ..Default::default() };
        let result = gateway.publish("q".into(), request).unwrap();
        assert_eq!(result.duplicate, Some(duplicate), "key {n}");
        format!("{:?} {:?}", result.partition_i_d, result.ids)
    };
    (0..20).map(put).collect()
}

#[test]
fn any_broker_recognizes_a_repeat_even_after_partitions_are_added() {
    let cluster = cluster();
    let original = put_keys(&cluster, 0, false);
    assert_eq!(put_keys(&cluster, 1, true), original);
    for (broker, partitions) in ["3", "7"].into_iter().enumerate() {
        cluster.brokers[0].run(&["alter", "q", "--partitions", partitions, "--yes"]).text();
        assert_eq!(put_keys(&cluster, broker, true), original);
    }
}

#[test]
fn a_running_producer_uses_new_partitions() {
    let cluster = cluster();
    let broker = &cluster.brokers[0];
    let puts = streaming::of_every_kind(&broker.url());
    puts.iter().for_each(StreamingPut::wait_for_progress);
    broker.run(&["alter", "q", "--partitions", "8", "--yes"]).text();
    for topic in ["any", "keyed"] {
        wait(topic, PATIENCE, || broker.scan("q", 4).iter().any(|message| message.topic == topic.as_bytes()));
    }
    StreamingPut::verify_all(puts, broker, 8);
}

#[test]
fn producers_ride_out_the_restart_of_their_gateway_and_of_an_owner() {
    let mut cluster = cluster();
    let puts = streaming::of_every_kind(&cluster.brokers[0].url());
    for victim in [1, 0] {
        puts.iter().for_each(StreamingPut::wait_for_progress);
        cluster.brokers[victim].kill();
        cluster.brokers[victim].restart();
    }
    puts.iter().for_each(StreamingPut::wait_for_progress);
    StreamingPut::verify_all(puts, &cluster.brokers[0], 2);
}

#[test]
fn a_producer_sends_straight_to_the_owner() {
    let mut cluster = cluster();
    let put = StreamingPut::start(&cluster.brokers[0].url(), "t", &["--partition", &cluster.partition_of("q", 1).to_string()]);
    (0..10).for_each(|_| put.wait_for_progress());
    cluster.brokers[0].kill();
    put.wait_for_progress();
}

#[test]
fn a_put_to_any_partition_avoids_a_dead_owner() {
    let mut cluster = cluster();
    cluster.brokers[1].kill();
    for _ in 0..8 {
        cluster.brokers[0].run_with(&["put", "q", "--topic", "t", "--retry-for", "1s", "-"], b"v\n").text();
    }
}

#[test]
fn puts_are_forwarded_to_an_owner_that_the_producer_cannot_reach() {
    let (mut cluster, mut proxy) = (Cluster::start(1), None);
    let meeting = Some(Meeting { zookeeper: cluster.zookeeper().to_owned(), session_timeout: SESSION.to_owned() });
    let advertise = |port| proxy.insert(Proxy::to(([127, 0, 0, 1], port).into())).address().to_string();
    cluster.brokers.push(Broker::advertising(Setup { meeting, ..Setup::default() }, advertise));
    cluster.wait_until_complete();
    let (gateway, proxy) = (&cluster.brokers[0], proxy.unwrap());
    gateway.create("q", 2);
    (0..2).for_each(|partition| drop(gateway.put("q", partition, &["connects the brokers"])));
    proxy.set(Way::Closing);
    let (before, puts) = (proxy.accepted(), streaming::of_every_kind(&gateway.url()));
    wait("a producer tries the owner", PATIENCE, || proxy.accepted() > before);
    puts.iter().for_each(StreamingPut::wait_for_progress);
    proxy.set(Way::Open);
    StreamingPut::verify_all(puts, gateway, 2);
}

#[test]
fn a_frozen_owner_does_not_stall_the_other_partitions() {
    let cluster = cluster();
    let [healthy, frozen] = [0, 1].map(|broker| Target::Partition(cluster.partition_of("q", broker)));
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let queue = HQueue::connect(&cluster.brokers[0].url()).await.unwrap().queue("q").unwrap();
        let producer = queue.producer(ProducerOptions { batch_messages: 1, ..ProducerOptions::default() }).unwrap();
        // Long enough for the direct connections to be made.
        for _ in 0..500 {
            producer.put(frozen.clone(), NewMessage::new("t", "v")).await.unwrap();
        }
        cluster.brokers[1].freeze();
        for _ in 0..10 {
            drop(producer.enqueue(frozen.clone(), NewMessage::new("t", "v")).await.unwrap());
        }
        producer.put(healthy, NewMessage::new("t", "v")).await.unwrap();
        assert_eq!(producer.retrying(), None, "no call has timed out yet");
    });
    cluster.brokers[1].thaw();
}
