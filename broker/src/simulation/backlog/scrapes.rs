//! A scrape shows what has expired, and costs neither writes nor memory.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::Coordinator;
use hqueue_metadata::paths;
use hqueue_protocol::generated::{TMessage, TPushFailure, TQueueChanges, TQueueSpec, TSubscriberSpec};
use hqueue_protocol::rpc;
use tokio::time::sleep;

use crate::simulation::clients::consumer::Consumer;
use crate::simulation::clients::worker::Worker;
use crate::simulation::cluster::{Broker, Cluster};
use crate::simulation::history::Label;
use crate::simulation::seeds::{seeds, simulate};
use crate::simulation::world::host::Host;
use crate::subscription::STATES_BUILT;

const SECOND: Duration = Duration::from_secs(1);
const TTL_SECONDS: i64 = 10;

/// Creates a queue whose subscriber wants one topic, and has no consumer.
async fn create(cluster: &Cluster, options: &[(&str, &str)]) {
    let client = cluster.client_of(0);
    let spec = TQueueSpec { name: Some("q".into()), partitions: Some(1), ttl_seconds: Some(TTL_SECONDS), ..Default::default() };
    client.call::<rpc::CreateQueue>(&rpc::CreateQueueArgs { spec }).await.unwrap();
    let spec = TSubscriberSpec {
        name: Some("s".into()),
        topics: Some(vec!["wanted".into()]),
        start_position: Some("earliest".into()),
        options: Some(options.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()),
        ..Default::default()
    };
    client.call::<rpc::AddSubscriber>(&rpc::AddSubscriberArgs { queue_name: "q".into(), spec }).await.unwrap();
}

async fn put(cluster: &Cluster, topic: &str) {
    let messages = vec![TMessage { topic: Some(topic.into()), ..Label { key: 0, number: 0 }.message(0) }];
    let args = rpc::PutMessagesWithPidArgs { queue_name: "q".into(), partition: 0, messages };
    cluster.client_of(0).call::<rpc::PutMessagesWithPid>(&args).await.unwrap();
}

async fn set_ttl(cluster: &Cluster, seconds: i64) {
    let changes = TQueueChanges::new(None, seconds, None, None, None, None, None);
    let args = rpc::AlterQueueArgs { queue_name: "q".into(), changes, dry_run: false };
    cluster.client_of(0).call::<rpc::AlterQueue>(&args).await.unwrap();
}

async fn figure(broker: &Broker, name: &str) -> i64 {
    let scrape = broker.metrics().await;
    let series = scrape.lines().find(|line| line.starts_with(name)).unwrap();
    series.rsplit(' ').next().unwrap().parse().unwrap()
}

#[test]
fn scrapes_show_every_expiry_and_add_no_writes() {
    simulate(seeds(1), async || {
        let cluster = Cluster::default();
        let broker = Broker::start_alone(&cluster).await;
        create(&cluster, &[]).await;
        let writes = async || broker.session.get(&paths::checkpoint("q", 0, "s")).await.unwrap().unwrap().version;
        let mut puts = 0;
        let mut writes_by_phase = Vec::new();
        for is_scraped in [false, true] {
            let before = writes().await;
            for _ in 0..120 {
                put(&cluster, "wanted").await;
                puts += 1;
                if is_scraped {
                    let expired = figure(&broker, "hqueue_expired_unread_messages_total{").await;
                    assert!((puts - TTL_SECONDS - 1..=puts - TTL_SECONDS + 1).contains(&expired), "{expired} of {puts}");
                }
                sleep(SECOND).await;
            }
            writes_by_phase.push(writes().await - before);
        }
        // A visit of the watchdog can fall on either side.
        assert!(writes_by_phase[1] <= writes_by_phase[0] + 1, "{writes_by_phase:?}");
        sleep(20 * SECOND).await;
        assert_eq!(figure(&broker, "hqueue_expired_unread_messages_total{").await, puts);
        let _broker = broker.restart(&cluster, SECOND).await;
        let args = rpc::SubscriberStatusArgs { queue_name: "q".into(), subscriber: "s".into() };
        let status = cluster.client_of(0).call::<rpc::SubscriberStatus>(&args).await.unwrap();
        assert_eq!(status.subscriptions.unwrap()[0].total_expired, Some(puts));
    });
}

#[test]
fn a_scrape_does_not_wake_a_resting_partition() {
    simulate(seeds(1), async || {
        let cluster = Cluster::default();
        let broker = Broker::start_alone(&cluster).await;
        create(&cluster, &[]).await;
        let consumer = Consumer { queue: "q", history: Arc::default(), handler: Arc::new(|_| (Duration::ZERO, None)) };
        let _consumer = consumer.start(&cluster, &Host::new(10));
        sleep(5 * SECOND).await;
        let args = rpc::PauseSubscriberArgs { queue_name: "q".into(), subscriber: "s".into() };
        cluster.client_of(0).call::<rpc::PauseSubscriber>(&args).await.unwrap();
        // The checkpoint of a paused subscriber stays before this message.
        put(&cluster, "other").await;
        sleep(2 * SECOND).await;
        let before = STATES_BUILT.get();
        assert_eq!(figure(&broker, "hqueue_lag_messages{").await, 0);
        assert_eq!(STATES_BUILT.get(), before);
        put(&cluster, "wanted").await;
        assert_eq!(STATES_BUILT.get(), before + 1, "the partition was resting");
    });
}

#[test]
fn a_job_that_expired_under_a_former_ttl_is_not_in_the_lag() {
    simulate(seeds(1), async || {
        let cluster = Cluster::default();
        let broker = Broker::start_alone(&cluster).await;
        create(&cluster, &[("ordering", "key"), ("retry-min", "1m")]).await;
        set_ttl(&cluster, 3600).await;
        let handler = Arc::new(|_| (Duration::ZERO, Some(TPushFailure::FAILED)));
        let consumer = Consumer { queue: "q", history: Arc::default(), handler };
        let _worker = Worker::start(&consumer, 1, &cluster, &Host::new(10));
        put(&cluster, "wanted").await;
        sleep(5 * SECOND).await;
        assert_eq!(figure(&broker, "hqueue_lag_messages{").await, 1);

        set_ttl(&cluster, 1).await;
        set_ttl(&cluster, 3600).await;
        put(&cluster, "wanted").await;
        let args = rpc::ListSubscribersArgs { queue_name: "q".into() };
        let subscribers = cluster.client_of(0).call::<rpc::ListSubscribers>(&args).await.unwrap();
        assert_eq!(subscribers[0].lag_messages, Some(1));
    });
}

#[test]
fn jobs_that_expire_behind_a_running_one_are_counted() {
    simulate(seeds(1), async || {
        for ordering in ["key", "partition"] {
            let cluster = Cluster::default();
            let broker = Broker::start_alone(&cluster).await;
            create(&cluster, &[("ordering", ordering)]).await;
            let consumer = Consumer { queue: "q", history: Arc::default(), handler: Arc::new(|_| (100 * SECOND, None)) };
            let _worker = Worker::start(&consumer, 2, &cluster, &Host::new(10));
            sleep(5 * SECOND).await;
            for _ in 0..50 {
                put(&cluster, "wanted").await;
            }
            sleep(20 * SECOND).await;
            assert_eq!(figure(&broker, "hqueue_expired_unread_messages_total{").await, 49, "{ordering}");
            put(&cluster, "wanted").await;
            sleep(5 * SECOND).await;
            assert_eq!(consumer.history.lock().begun.values().flatten().count(), 1, "the running job still holds its key");
            sleep(100 * SECOND).await;
            assert_eq!(figure(&broker, "hqueue_expired_unread_messages_total{").await, 50, "{ordering}");
        }
    });
}
