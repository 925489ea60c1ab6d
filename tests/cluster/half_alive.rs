//! Clients that know two brokers leave the first when it is frozen or cut off from ZooKeeper.

use std::time::Duration;

use hqueue::{HQueue, NewMessage, Position, ProducerOptions, Target};
use hqueue_protocol::generated::{HQueueError, TErrorCode, TErrorReason, THQueueServiceSyncClient};
use hqueue_tests::cluster::{SHORT, fresh_root, shared_zookeeper};
use hqueue_tests::gateway::registration;
use hqueue_tests::streaming::StreamingPut;
use hqueue_tests::zookeeper::{Proxy, Way};
use hqueue_tests::{Cluster, Follower, PATIENCE, run, wait};

/// Shorter than the timeout of a call, which would also make a client reconnect.
const FOLLOW_WITHIN: Duration = Duration::from_secs(25);

/// Two brokers that share queue `q`. The first reaches ZooKeeper through the proxy.
fn cluster() -> (Cluster, Proxy) {
    let server = shared_zookeeper();
    let (way, root) = (Proxy::to(server.address()), fresh_root());
    let ways = vec![format!("{}{root}", way.host()), format!("{}{root}", server.host())];
    let cluster = Cluster::by(format!("{}{root}", server.host()), ways, SHORT);
    cluster.brokers[1].create("q", 2);
    cluster.wait_until_even("q", 2, &[0, 1]);
    (cluster, way)
}

/// Starts each kind of client at the first broker, calls `fail`, and expects them all to go on with the second broker's partition.
fn clients_follow(cluster: &Cluster, fail: impl FnOnce()) {
    let url = format!("hqueue://{},{}", cluster.brokers[0].address(), cluster.brokers[1].address());
    let (partition, runtime) = (cluster.partition_of("q", 1), tokio::runtime::Runtime::new().unwrap());
    let number = partition.to_string();
    let subscriber = Follower::start(["subscribe", "q", "--name", "s", "--topic", "t", "--from", "earliest", "--connect", &url]);
    let put = |value| run(["put", "q", "--topic", "t", "--partition", &number, "--connect", &url, value], b"").text().to_owned();
    put("before");
    assert!(subscriber.line().ends_with("\tbefore"));
    let options = ProducerOptions { retry_for: FOLLOW_WITHIN, ..ProducerOptions::default() };
    let (puller, producer, unused) = runtime.block_on(async {
        let connect = async || HQueue::connect(&url).await.unwrap().queue("q").unwrap();
        let puller = connect().await.pull_consumer("p").unwrap();
        puller.begin(Position::Earliest).await.unwrap();
        puller.poll(&[partition], 1, Duration::ZERO).await.unwrap();
        (puller, connect().await.producer(options.clone()).unwrap(), connect().await)
    });

    fail();
    runtime.block_on(async {
        let pulled = async {
            while puller.poll(&[partition], 1, Duration::ZERO).await.is_err() {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        // Its first call goes to the broker that has failed.
        let late = unused.producer(options.clone()).unwrap();
        let [early, late] = [&producer, &late].map(|p| p.put(Target::Partition(partition), NewMessage::new("other", "v")));
        let (early, late, ()) = tokio::time::timeout(FOLLOW_WITHIN, async { tokio::join!(early, late, pulled) }).await.unwrap();
        early.and(late).unwrap();
    });
    wait("the first broker's session has ended", PATIENCE, || cluster.hand.children("/brokers").len() == 1);
    put("after");
    while !subscriber.line().ends_with("\tafter") {}
    StreamingPut::start(&url, "stream", &["--partition", &number]).wait_for_progress();
    subscriber.kill();
}

#[test]
fn clients_leave_a_frozen_broker() {
    let (cluster, _way) = cluster();
    clients_follow(&cluster, || cluster.brokers[0].freeze());
    cluster.brokers[0].thaw();
}

#[test]
fn clients_leave_a_broker_that_is_cut_off() {
    let (cluster, way) = cluster();
    clients_follow(&cluster, || way.set(Way::Held));
}

#[test]
fn a_broker_without_a_session_neither_confirms_renewals_nor_reports_owners() {
    let (cluster, way) = cluster();
    let mut gateway = cluster.brokers[0].gateway();
    let id = gateway.subscribe("q".into(), registration("s", "127.0.0.1:1")).unwrap().registration_i_d.unwrap();
    gateway.ping().unwrap();
    way.set(Way::Held);
    wait("it has no session", PATIENCE, || gateway.ping().is_err());
    for result in [gateway.ping(), gateway.renew(id), gateway.get_queue_locations("q".into()).map(drop)] {
        let Err(thrift::Error::User(error)) = result else { panic!("not refused: {result:?}") };
        let error = error.downcast::<HQueueError>().unwrap();
        assert_eq!((error.code, error.reason), (Some(TErrorCode::OFFLINE.0), Some(TErrorReason::NO_SESSION.0)));
    }
    way.set(Way::Open);
    wait("it has a session again", PATIENCE, || gateway.ping().is_ok());
}

#[test]
fn a_put_that_was_forwarded_to_a_frozen_owner_fails_once_the_owner_has_left() {
    let (cluster, _way) = cluster();
    let partition = cluster.partition_of("q", 0).to_string();
    let put = || cluster.brokers[1].run(&["put", "q", "--topic", "t", "--partition", &partition, "v"]);
    put().text();
    cluster.brokers[0].freeze();
    put().refused(1, &["no reply from", "within 1s"]);
    cluster.brokers[0].thaw();
}
