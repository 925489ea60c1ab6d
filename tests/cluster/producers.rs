//! Idempotent puts and retrying producers across brokers.

use hqueue::{HQueue, NewMessage, ProducerOptions, Target};
use hqueue_protocol::client::{ClientOptions, RpcClient};
use hqueue_protocol::generated::{HQueueError, TErrorReason, THQueueServiceSyncClient, TMessage, TNaming, TPublishRequest};
use hqueue_protocol::key::partition_of_key;
use hqueue_protocol::rpc::{Method, Publish, PublishArgs, PublishMany, PublishManyArgs};
use hqueue_protocol::wire::Protocol;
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
fn a_put_with_a_key_header_needs_only_the_partition_of_that_key() {
    let mut cluster = cluster();
    cluster.brokers[0].create("short", 2);
    cluster.brokers[0].run(&["alter", "short", "--dedup-window", "1s", "--yes"]).text();
    cluster.wait_until_even("short", 2, &[0, 1]);
    let online = ["q", "short"].map(|queue| cluster.partition_of(queue, 0));
    cluster.brokers[1].stop();
    let put = |broker: &Broker, queue: &str, online: i16| {
        let key_of = |partition| (0..=u8::MAX).map(|n| vec![n]).find(|key| partition_of_key(key, 2) == partition).unwrap();
        let message = TMessage { headers: Some([("hq-key".into(), key_of(online))].into()), ..to_put("t", "v") };
        let (messages, idempotency_key) = (Some(vec![message]), Some(key_of(1 - online)));
        let request = TPublishRequest { messages, idempotency_key, partition_i_d: None, ..Default::default() };
        broker.gateway().publish(queue.into(), request).map(|result| result.partition_i_d)
    };
    assert_eq!(put(&cluster.brokers[0], "q", online[0]).unwrap(), Some(online[0]));

    // The broker cannot tell a restart from an upgrade, so for one more window it also looks in the partition of the idempotency key.
    cluster.brokers[0].stop();
    cluster.brokers[0].restart();
    wait("the window has passed", PATIENCE, || put(&cluster.brokers[0], "short", online[1]).is_ok());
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
        cluster.brokers[0].run_with(&["put", "q", "--topic", "t", "--retry-for", "4s", "-"], b"v\n").text();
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

#[test]
fn pipelined_calls_keep_their_order_on_both_brokers() {
    let cluster = cluster();
    // The idempotency keys split each partition's requests into several steps.
    let request = |n: u32| TPublishRequest {
        messages: Some(vec![to_put("t", n.to_string())]),
        partition_i_d: None,
        key: Some((n % 2).to_string().into()),
        idempotency_key: n.is_multiple_of(3).then(|| n.to_string().into()),
        ..Default::default()
    };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (client, mut calls) = (RpcClient::new(ClientOptions::new(vec![cluster.brokers[0].address()])), Vec::new());
        for first in (0..220).step_by(11) {
            let many = PublishManyArgs { queue_name: "q".into(), requests: (first..first + 10).map(request).collect() };
            calls.push(client.start(PublishMany::NAME, PublishMany::encode_args(Protocol::Binary, &many).into()).await);
            let one = PublishArgs { queue_name: "q".into(), request: request(first + 10) };
            calls.push(client.start(Publish::NAME, Publish::encode_args(Protocol::Binary, &one).into()).await);
        }
        for call in calls {
            call.unwrap().reply().await.unwrap();
        }
    });
    for partition in 0..2 {
        let stored = cluster.brokers[0].scan("q", partition).into_iter();
        let numbers: Vec<u32> = stored.map(|message| String::from_utf8(message.value).unwrap().parse().unwrap()).collect();
        assert_eq!(numbers, (numbers[0] % 2..220).step_by(2).collect::<Vec<_>>());
    }
}

#[test]
fn requests_that_are_ordered_by_key_are_stored_once_and_in_order_on_both_brokers() {
    let cluster = cluster();
    // More keys than the broker runs at once.
    let request = |n: u32| TPublishRequest {
        messages: Some(vec![to_put("t", n.to_string())]),
        partition_i_d: None,
        key: Some((n % 300).to_string().into()),
        idempotency_key: Some(n.to_string().into()),
        delay_ms: n.is_multiple_of(3).then_some(1),
        ordered_by_key: Some(true),
        ..Default::default()
    };
    for (broker, is_repeat) in cluster.brokers.iter().zip([false, true]) {
        let outcomes = broker.gateway().publish_many("q".into(), (0..900).map(request).collect()).unwrap();
        let duplicates: Vec<_> = outcomes.into_iter().map(|outcome| outcome.result.unwrap().duplicate).collect();
        assert_eq!(duplicates, [Some(is_repeat); 900]);
    }
    let stored = || (0..2).flat_map(|partition| cluster.brokers[0].scan("q", partition));
    wait("the delayed requests are released", PATIENCE, || stored().count() >= 900);
    let mut numbers: Vec<u32> = stored().map(|message| message.text().parse().unwrap()).collect();
    numbers.sort_by_key(|n| n % 300);
    assert_eq!(numbers, (0..300).flat_map(|n| [n, n + 300, n + 600]).collect::<Vec<_>>());
}

#[test]
fn requests_for_a_dead_owner_say_that_they_were_not_stored() {
    let mut cluster = cluster();
    let partition = cluster.partition_of("q", 1);
    let key = (0..=u8::MAX).map(|n| vec![n]).find(|key| partition_of_key(key, 2) == partition).unwrap();
    let messages = Some(vec![to_put("t", "v")]);
    let plain = TPublishRequest { messages, key: Some(key.clone()), partition_i_d: None, ..Default::default() };
    let delayed = TPublishRequest { delay_ms: Some(3_600_000), ..plain.clone() };
    let naming = TNaming { name: Some("n".into()), ..Default::default() };
    let mut gateway = cluster.brokers[0].gateway();
    let handle = gateway.publish("q".into(), delayed.clone()).unwrap().handle.unwrap();
    cluster.brokers[1].kill();
    let reason = |result: thrift::Result<()>| match result {
        Err(thrift::Error::User(error)) => error.downcast_ref::<HQueueError>().unwrap().typed_reason(),
        other => panic!("{other:?}"),
    };
    let not_stored = Some(TErrorReason::NOT_STORED);
    // This one may still be written to the old connection, and then its outcome is unknown.
    gateway.publish("q".into(), plain.clone()).unwrap_err();
    assert_eq!(reason(gateway.publish("q".into(), plain.clone()).map(drop)), not_stored);
    assert_eq!(reason(gateway.publish_named("q".into(), delayed, naming).map(drop)), not_stored);
    assert_eq!(reason(gateway.cancel_named("q".into(), "n".into(), key).map(drop)), not_stored);
    assert_eq!(reason(gateway.cancel_delayed("q".into(), handle)), not_stored);
    let outcome = gateway.publish_many("q".into(), vec![plain]).unwrap().remove(0);
    assert_eq!(outcome.error.unwrap().typed_reason(), not_stored);
}

#[test]
fn a_dead_owner_fails_only_its_own_requests() {
    let mut cluster = cluster();
    let request = |broker| TPublishRequest {
        messages: Some(vec![to_put("t", "v")]),
        partition_i_d: Some(cluster.partition_of("q", broker)),
        ..Default::default()
    };
    let requests = vec![request(1), request(0), request(1)];
    let forwarded = |cluster: &Cluster| -> Vec<_> {
        let outcomes = cluster.brokers[0].gateway().publish_many("q".into(), requests.clone()).unwrap();
        outcomes.into_iter().map(|outcome| outcome.result.map(|result| result.forwarded == Some(true))).collect()
    };
    assert_eq!(forwarded(&cluster), [Some(true), Some(false), Some(true)]);
    cluster.brokers[1].kill();
    assert_eq!(forwarded(&cluster), [None, Some(false), None]);
}

#[test]
fn shared_calls_survive_the_restart_of_an_owner_without_duplicates() {
    let mut cluster = Cluster::start(2);
    cluster.brokers[0].create("q", 16);
    cluster.wait_until_even("q", 16, &[0, 1]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let queue = runtime.block_on(HQueue::connect(&cluster.brokers[0].url())).unwrap().queue("q").unwrap();
    let producer =
        runtime.block_on(async { queue.producer(ProducerOptions { batch_messages: 5, ..Default::default() }).unwrap() });
    let enqueue = |n: i16| runtime.block_on(producer.enqueue(Target::Partition(n % 16), NewMessage::new("t", n.to_string())));
    let mut pending: Vec<_> = (0..1600).map(enqueue).collect();
    wait("the first put is stored", PATIENCE, || pending[0].as_ref().unwrap().is_settled());
    cluster.brokers[1].kill();
    pending.extend((1600..3200).map(enqueue));
    cluster.brokers[1].restart();
    let placed: Vec<_> = pending.into_iter().map(|put| runtime.block_on(put.unwrap().placed()).unwrap()).collect();
    for partition in 0..16 {
        let stored = cluster.brokers[0].scan("q", partition).into_iter().map(|m| (m.text().parse().unwrap(), m.id.to_string()));
        let expected = (usize::try_from(partition).unwrap()..3200).step_by(16).map(|n| (n, placed[n].id.to_string()));
        assert!(stored.eq(expected), "partition {partition}");
    }
}

#[test]
fn forwarded_requests_are_stored_as_far_as_the_size_limit_admits_them() {
    let cluster = Cluster::start(2);
    hqueue_tests::size_limit::check_publish_many(&cluster.brokers[0], "reject", 2);
}
