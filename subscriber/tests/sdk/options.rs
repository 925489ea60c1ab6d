//! Options in code change an existing subscriber, unless they loosen its order.

use std::collections::BTreeMap;

use hqueue::{DeliveryOrder, ErrorCode, HQueue, Listeners, QueueSpec, SubscriberState, Subscription};

use crate::support::cluster::Cluster;
use crate::support::log::Warnings;
use crate::support::{Broker, Seen, eventually};

async fn stored(client: &HQueue, queue: &str) -> BTreeMap<String, String> {
    client.admin().subscriber_status(queue, "s").await.unwrap().unwrap().options.unwrap()
}

async fn change_the_code(client: HQueue, name: &str, attach: bool) {
    let warnings = Warnings::of_queue(name);
    let spec = QueueSpec { name: name.to_owned(), partitions: 1, ttl_seconds: 3600, ..QueueSpec::default() };
    client.admin().create_queue(&spec).await.unwrap();
    let subscriber = |order, attempts: &str| {
        let subscriber = client.queue(name).unwrap().create_subscriber(Subscription::new("s"), Listeners::default());
        let subscriber = subscriber.ordering(order).option("max-attempts", attempts);
        if attach { subscriber.attach() } else { subscriber }
    };
    for (order, attempts) in [(DeliveryOrder::Key, "5"), (DeliveryOrder::None, "7")] {
        let mut version = subscriber(order, attempts);
        version.start().await.unwrap();
        version.stop("test").await;
        let options = stored(&client, name).await;
        assert_eq!([&options["ordering"], &options["max-attempts"]], ["key", attempts], "{name}");
    }
    assert_eq!(warnings.containing("--ordering none").len(), 1, "{name}");
    let error = subscriber(DeliveryOrder::Key, "many").start().await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::Invalid), "{name}");
}

#[tokio::test]
#[ignore = "needs ZooKeeper"]
async fn every_kind_of_subscriber_applies_its_options_or_reports_the_difference() {
    let cluster = Cluster::start(1).await;
    tokio::join!(
        Box::pin(change_the_code(cluster.brokers[0].connect().await, "options-attached", true)),
        Box::pin(change_the_code(cluster.brokers[0].connect().await, "options-listening", false)),
        Box::pin(change_the_code(cluster.connect().await, "options-zookeeper", false)),
    );
    cluster.stop().await;
}

#[tokio::test]
async fn a_reconnect_does_not_repeat_the_warning() {
    let warnings = Warnings::of_queue("options-once");
    let mut broker = Broker::start().await;
    let queue = broker.queue("options-once", 1).await;
    let seen = Seen::default();
    let subscriber = || queue.create_subscriber(Subscription::new("s"), Listeners::one(seen.listener())).attach();
    let mut first = subscriber();
    first.start().await.unwrap();
    first.stop("test").await;
    let mut second = subscriber().ordering(DeliveryOrder::Key);
    second.start().await.unwrap();
    broker.stop().await;
    eventually("the outage", || async { second.health().state() == SubscriberState::Connecting }).await;
    broker.start_again().await;
    eventually("the reconnect", || async { second.health().state() == SubscriberState::Active }).await;
    assert_eq!(warnings.containing("ordering").len(), 1);
    second.stop("test").await;
    broker.stop().await;
}
