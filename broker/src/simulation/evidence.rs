//! The brokers judge a subscriber's failures together. Each of them owns one partition.

use std::net::SocketAddr;
use std::time::Duration;

use hqueue_protocol::generated::{TMessage, TPublishRequest, TSubscriberChanges};
use hqueue_protocol::rpc;
use hqueue_protocol::tls::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;

use super::cluster::{Broker, Cluster};
use super::seeds::{seeds, simulate};
use super::world::host::Host;

const SETTLE_TIME: Duration = Duration::from_secs(20);

#[test]
fn a_success_on_another_broker_is_evidence() {
    simulate(seeds(1), async || {
        let (cluster, _brokers) = start("partition").await;
        put(&cluster, 0, 404, 1).await;
        for _ in 0..2 {
            sleep(SETTLE_TIME).await;
            assert_eq!(state(&cluster).await, ("retrying".to_owned(), 1), "each attempt needs a success of its own");
            put(&cluster, 1, 200, 1).await;
        }
        cluster.drained("q").await;
        assert_eq!(cluster.stored("q.dlq").await.len(), 1);
    });
}

#[test]
fn an_outage_costs_the_cluster_ten_dead_letters_whatever_restarts() {
    simulate(seeds(2), async || {
        let (cluster, mut brokers) = start(if fastrand::bool() { "partition" } else { "none" }).await;
        tokio::join!(put(&cluster, 0, 500, 30), put(&cluster, 1, 500, 30), put(&cluster, 2, 500, 30));
        sleep(SETTLE_TIME).await;
        assert_eq!(state(&cluster).await, ("failing".to_owned(), 80));
        let _restarted = brokers.remove(0).restart(&cluster, Duration::from_secs(5)).await;
        sleep(SETTLE_TIME).await;
        let _crashed = brokers.remove(0).crash(&cluster, Duration::from_secs(fastrand::u64(0..8))).await;
        sleep(SETTLE_TIME).await;
        assert_eq!(state(&cluster).await, ("failing".to_owned(), 80));
    });
}

#[test]
fn a_success_on_another_broker_ends_the_failing_state_of_an_idle_one() {
    simulate(seeds(1), async || {
        let (cluster, _brokers) = start("partition").await;
        put(&cluster, 0, 500, 10).await;
        sleep(SETTLE_TIME).await;
        assert_eq!(state(&cluster).await, ("failing".to_owned(), 0));
        put(&cluster, 1, 200, 1).await;
        sleep(Duration::from_secs(3)).await;
        assert_eq!(state(&cluster).await, ("active".to_owned(), 0));
    });
}

pub(super) async fn start(ordering: &str) -> (Cluster, Vec<Broker>) {
    let ((cluster, brokers), host) = (Cluster::start().await, Host::new(10));
    let address = SocketAddr::new(host.ip, 8080);
    let mut arrivals = cluster.switch.listen(&host, address);
    tokio::spawn(async move {
        while let Some((stream, _)) = arrivals.recv().await {
            tokio::spawn(serve_webhook(stream));
        }
    });
    cluster
        .create("q", 3, &[("ordering", ordering), ("max-attempts", "2"), ("retry-min", "100ms"), ("retry-max", "500ms")])
        .await;
    let changes = TSubscriberChanges { addresses: Some(vec![format!("http://{address}/")]), ..Default::default() };
    cluster
        .call::<rpc::UpdateSubscriber>(rpc::UpdateSubscriberArgs { queue_name: "q".into(), subscriber: "s".into(), changes })
        .await;
    sleep(SETTLE_TIME).await;
    let owners = cluster.call::<rpc::GetQueueLocations>(rpc::GetQueueLocationsArgs { queue_name: "q".into() }).await;
    assert!(owners[0] != owners[1] && owners[1] != owners[2], "{owners:?}");
    (cluster, brokers)
}

/// Answers each request with the status in its body.
async fn serve_webhook(mut stream: Stream) -> std::io::Result<()> {
    loop {
        let (mut head, mut status) = (Vec::new(), [0; 3]);
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await?);
        }
        stream.read_exact(&mut status).await?;
        stream.write_all(&[b"HTTP/1.1 ".as_slice(), &status, b" \r\ncontent-length: 0\r\n\r\n"].concat()).await?;
    }
}

pub(super) async fn put(cluster: &Cluster, partition: i16, status: u16, count: usize) {
    let message = TMessage::new(None, None, b"t".to_vec(), status.to_string().into_bytes(), None);
    let request = TPublishRequest::new(vec![message; count], partition, None, None, None, None, None, None, None, None, None);
    cluster.call::<rpc::Publish>(rpc::PublishArgs { queue_name: "q".into(), request }).await;
}

/// The subscriber's state and lag.
pub(super) async fn state(cluster: &Cluster) -> (String, i64) {
    let status = cluster.call::<rpc::ListSubscribers>(rpc::ListSubscribersArgs { queue_name: "q".into() }).await.remove(0);
    (status.state.unwrap(), status.lag_messages.unwrap())
}
