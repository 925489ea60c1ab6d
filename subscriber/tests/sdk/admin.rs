//! The settings that `Admin` sends, and the results that it returns.

use std::time::Duration;

use hqueue::{Compression, Position, QueueSpec, SubscriberChanges, SubscriberSpec};
use hqueue_protocol::rpc::{DescribeQueue, DescribeQueueArgs};

use crate::support::{Broker, eventually};

#[tokio::test]
async fn a_spec_sets_the_compression_and_the_deduplication_window() {
    let mut broker = Broker::start().await;
    let admin = broker.connect().await.admin();
    let spec = QueueSpec {
        name: "q".to_owned(),
        partitions: 1,
        ttl_seconds: 3600,
        dedup_window: Some(Duration::from_secs(600)),
        compression: Some(Compression::Zstd),
        ..QueueSpec::default()
    };
    assert!(admin.ensure_queue(&spec).await.unwrap());
    let created = admin.call::<DescribeQueue>(&DescribeQueueArgs { queue_name: "q".into() }).await.unwrap();
    assert_eq!((created.dedup_window_ms, created.compression.as_deref()), (Some(600_000), Some("zstd")));
    broker.stop().await;
}

#[tokio::test]
async fn commands_count_what_they_skip_and_the_status_shows_it() {
    let mut broker = Broker::start().await;
    let queue = broker.queue("q", 1).await;
    let admin = broker.connect().await.admin();
    admin.add_subscriber("q", &SubscriberSpec { name: "s".to_owned(), ..SubscriberSpec::default() }).await.unwrap();
    for value in ["a", "b"] {
        queue.put("t", value).await.unwrap();
    }

    let mut changes = SubscriberChanges::default();
    changes.options.insert("call-timeout".to_owned(), "10m".to_owned());
    let skipped = admin.change_subscriber("q", "s", &changes).await.unwrap();
    assert_eq!((skipped.messages, skipped.is_exact), (0, true));
    assert_eq!(admin.resume_subscriber("q", "s").await.unwrap().waits, 0);
    assert_eq!(admin.seek_subscriber("q", "s", Position::Latest, &[]).await.unwrap().messages, 2);

    eventually("the seek is counted", || async { admin.subscription_status("q", "s").await.unwrap().total_skipped == 2 }).await;
    assert_eq!(admin.queue_status("q").await.unwrap().subscriptions[0].total_skipped, 2);
    let cluster = admin.cluster_status().await.unwrap();
    assert_eq!(cluster.brokers[0].version.as_deref(), Some(env!("CARGO_PKG_VERSION")));
    assert!(!cluster.is_partial && !cluster.queues[0].lag_partial, "{cluster:?}");
    broker.stop().await;
}
