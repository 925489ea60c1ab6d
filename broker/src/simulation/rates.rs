//! `--rate-messages` holds for the cluster. Each broker owns one partition.

use std::time::Duration;

use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};

use super::cluster::{BROKERS, Broker, Cluster};
use super::evidence::{self, put, state};
use super::seeds::{seeds, simulate};

const PER_SECOND: f64 = 10.0;
const BACKLOG: usize = 1000;
const MEASURED: Duration = Duration::from_secs(20);

async fn start() -> (Cluster, Vec<Broker>) {
    let (cluster, brokers) = evidence::start("none").await;
    let options = [("rate-messages".to_owned(), PER_SECOND.to_string())].into();
    cluster.call::<rpc::SetSubscriber>(rpc::SetSubscriberArgs { queue_name: "q".into(), subscriber: "s".into(), options }).await;
    (cluster, brokers)
}

async fn fill_all(cluster: &Cluster) {
    for partition in 0..BROKERS {
        put(cluster, partition.into(), 200, BACKLOG).await;
    }
}

/// Allows for the burst of one second.
async fn assert_full_rate(cluster: &Cluster) {
    let began = Instant::now();
    let before = state(cluster).await.1;
    sleep(MEASURED).await;
    let delivered = (before - state(cluster).await.1) as f64;
    let allowed = PER_SECOND * (began.elapsed().as_secs_f64() + 1.0);
    assert!((0.85 * allowed..=allowed).contains(&delivered), "{delivered} of {allowed}");
}

#[test]
fn three_busy_brokers_share_the_rate_also_after_one_has_crashed() {
    simulate(seeds(3), async || {
        let (cluster, mut brokers) = start().await;
        fill_all(&cluster).await;
        assert_full_rate(&cluster).await;
        let _crashed = brokers.remove(0).crash(&cluster, Duration::from_secs(fastrand::u64(0..8))).await;
        sleep(MEASURED).await;
        assert_full_rate(&cluster).await;
    });
}

#[test]
fn the_broker_that_has_the_only_backlog_gets_the_whole_rate() {
    simulate(seeds(1), async || {
        let (cluster, _brokers) = start().await;
        for partition in 0..BROKERS {
            put(&cluster, partition.into(), 200, 250).await;
            assert_full_rate(&cluster).await;
            cluster.drained("q").await;
        }
    });
}
