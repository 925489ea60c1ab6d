//! A worker with more slots than `connections` can express.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::generated::TPublishRequest;
use hqueue_protocol::rpc;
use tokio::time::sleep;

use super::clients::consumer::ConsumerWith;
use super::clients::worker::{JobHandler, Sdk, Worker};
use super::cluster::Cluster;
use super::history::{Label, SharedHistory};
use super::seeds::{seeds, simulate};
use super::world::host::{Host, millis};

/// More jobs than a checkpoint lists.
const SLOTS: u16 = 1100;
const WAITING: u16 = 10;

#[test]
fn one_partition_fills_every_slot_and_no_job_is_repeated_after_a_broken_stream_or_a_crash() {
    simulate(seeds(1), async || {
        let (cluster, brokers) = Cluster::start_with_memory(1 << 30).await;
        cluster.create("q", 1, &[("ordering", "key"), ("keyless", "parallel"), ("connections", "4")]).await;
        let messages: Vec<_> = (0..SLOTS + WAITING).map(|number| Label { key: 0, number: number.into() }.message(0)).collect();
        let request = TPublishRequest::new(messages, None, None, None, None, None, None, None, None, None, None);
        cluster.call::<rpc::Publish>(rpc::PublishArgs { queue_name: "q".into(), request }).await;

        let history = SharedHistory::default();
        let runs = || history.lock().begun.values().map(Vec::len).sum::<usize>();
        let handler: JobHandler = Box::new(|_, _| (millis(20_000..25_000), None));
        let consumer = ConsumerWith { queue: "q", history: Arc::clone(&history), handler };
        let host = Host::new(10);
        let _worker = Worker::with_sdk(Sdk::Current, consumer, SLOTS, None).spawn(&cluster, &host);
        sleep(Duration::from_secs(4)).await;
        assert_eq!(runs(), usize::from(SLOTS));

        host.reset_connections();
        sleep(Duration::from_secs(5)).await;
        let _brokers = join_all(brokers.into_iter().map(|broker| broker.crash(&cluster, millis(0..500)))).await;
        cluster.drained("q").await;
        assert_eq!(history.lock().consumed.len(), usize::from(SLOTS + WAITING));
        assert_eq!(runs(), usize::from(SLOTS + WAITING));
    });
}
