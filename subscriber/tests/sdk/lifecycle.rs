//! Clients that outlive their queue, meet another cluster, or shut down.

use hqueue::{DeliveryOrder, ErrorCode, HQueue, Listeners, QueueSpec, SubscriberState, Subscription};
use hqueue_metadata::{MemberRecord, MetadataStore, Record, paths};
use hqueue_protocol::rpc::{ListSubscribers, ListSubscribersArgs};

use crate::support::cluster::Cluster;
use crate::support::{Broker, Seen, eventually};

async fn outlive_a_queue(hqueue: HQueue, name: &str, attach: bool) {
    let (admin, queue, seen) = (hqueue.admin(), hqueue.queue(name).unwrap(), Seen::default());
    let spec = |partitions| QueueSpec { name: name.to_owned(), partitions, ttl_seconds: 3600, ..QueueSpec::default() };
    assert_eq!([admin.ensure_queue(&spec(2)).await, admin.ensure_queue(&spec(3)).await], [Ok(true), Ok(false)]);
    let subscriber =
        queue.create_subscriber(Subscription::new("s"), Listeners::one(seen.listener())).ordering(DeliveryOrder::Key);
    let mut subscriber = if attach { subscriber.attach() } else { subscriber };
    let health = subscriber.health();
    subscriber.start().await.unwrap();
    assert_eq!(health.state(), SubscriberState::Active);

    admin.disable_queue(name).await.unwrap();
    admin.drop_queue(name).await.unwrap();
    eventually(name, || async { health.last_error().and_then(|error| error.code()) == Some(ErrorCode::NotFound) }).await;
    assert_eq!(health.state(), SubscriberState::Connecting);
    admin.create_queue(&spec(1)).await.unwrap();
    queue.put("t", name.to_owned()).await.unwrap();
    seen.wait_for(&[name]).await;
    eventually(name, || async { health.state() == SubscriberState::Active }).await;
    let status = admin.call::<ListSubscribers>(&ListSubscribersArgs { queue_name: name.into() }).await.unwrap().remove(0);
    assert_eq!(status.options.unwrap()["ordering"], "key");

    hqueue.run(async {}).await.unwrap();
    assert_eq!((health.state(), subscriber.address()), (SubscriberState::Stopped, None));
    subscriber.start().await.unwrap();
    assert_eq!((health.state(), health.last_error()), (SubscriberState::Active, None));
    subscriber.stop("test").await;
}

#[tokio::test]
#[ignore = "needs ZooKeeper"]
async fn every_kind_of_subscriber_reads_a_recreated_queue_from_its_start() {
    let cluster = Cluster::start(1).await;
    tokio::join!(
        Box::pin(outlive_a_queue(cluster.brokers[0].connect().await, "attached", true)),
        Box::pin(outlive_a_queue(cluster.brokers[0].connect().await, "listening", false)),
        Box::pin(outlive_a_queue(cluster.connect().await, "zookeeper", false)),
    );
    cluster.stop().await;
}

#[tokio::test]
#[ignore = "needs ZooKeeper"]
async fn an_address_in_zookeeper_that_leads_to_another_cluster_is_not_used() {
    let (mut cluster, mut foreign) = (Cluster::start(1).await, Broker::start().await);
    foreign.queue("q", 1).await;
    let queue = cluster.create_queue(&cluster.connect().await, 1).await;
    cluster.brokers[0].stop().await;
    let record = MemberRecord::new(foreign.address(), 0).to_payload();
    MetadataStore::new(cluster.nodes.clone()).create_node(&paths::broker("moved"), &record).await.unwrap();
    eventually("the check", || async { queue.put("t", "v").await.unwrap_err().to_string().contains("another cluster") }).await;
    foreign.stop().await;
    cluster.stop().await;
}
