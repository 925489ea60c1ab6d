//! Filters by topic prefix and header.

use std::time::Duration;

use hqueue::{ErrorCode, Filter, Listeners, NewMessage, Position, Queue, Subscription};

use crate::support::cluster::Cluster;
use crate::support::{Broker, Seen};

/// Reads the queue as a listening, an attached and a pulling consumer.
async fn check_consumers(queue: &Queue) {
    let samples = [("order.paid", "us", "a"), ("order.paid", "eu", "b"), ("orders", "eu", "c"), ("refund", "eu", "d")];
    let messages = samples.map(|(topic, region, value)| NewMessage::new(topic, value).header("region", region));
    let filter = Filter::default().topic_prefix("order.").header("region", "eu");
    let consumer = queue.pull_consumer("pulled").unwrap().topic("refund").filter(filter.clone());
    consumer.begin(Position::Earliest).await.unwrap();
    for partition in consumer.partitions().await.unwrap() {
        queue.put_batch_to(partition, &messages).await.unwrap();
        let fetched = consumer.fetch(partition, None, 10, Duration::from_secs(30)).await.unwrap();
        assert_eq!(fetched.messages.into_iter().map(|message| message.value).collect::<Vec<_>>(), ["b", "d"]);
    }
    for name in ["listening", "attached"] {
        let seen = Seen::default();
        let create = |filter| {
            let wanted = Subscription::new(name).topic("refund").partition(0).from(Position::Earliest);
            let subscriber = queue.create_subscriber(wanted, Listeners::one(seen.listener())).filter(filter);
            if name == "attached" { subscriber.attach() } else { subscriber }
        };
        let mut subscriber = create(filter.clone());
        subscriber.start().await.unwrap();
        seen.wait_for(&["b", "d"]).await;
        let error = create(filter.clone().header("region", "us")).start().await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::WrongState), "{error}");
        subscriber.stop("the test is over").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_create_subscribers_with_their_filter() {
    let mut broker = Broker::start().await;
    check_consumers(&broker.queue("q", 1).await).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs ZooKeeper"]
async fn filters_apply_across_brokers_and_through_zookeeper() {
    let cluster = Cluster::start(2).await;
    let queue = cluster.create_queue(&cluster.connect().await, 2).await;
    check_consumers(&queue).await;
    assert_eq!(queue.lag("pulled").await.unwrap(), 4);
    cluster.stop().await;
}
