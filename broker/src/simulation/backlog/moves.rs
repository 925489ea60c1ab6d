//! While partitions move and open, a lag is either whole or marked as partial.

use std::time::Duration;

use hqueue_protocol::rpc;
use tokio::time::sleep;

use crate::simulation::clients::producer::Producer;
use crate::simulation::cluster::{BROKERS, Broker, Cluster, SESSION_TIMEOUT, name};
use crate::simulation::history::SharedHistory;
use crate::simulation::seeds::{seeds, simulate};
use crate::simulation::world::host::millis;

const PARTITIONS: u8 = 3;
const MESSAGES: u8 = 12;
const WHOLE: Option<i64> = Some(MESSAGES as i64);

async fn with_backlog() -> (Cluster, Vec<Broker>) {
    let (cluster, brokers) = Cluster::start().await;
    cluster.create("q", PARTITIONS.into(), &[]).await;
    let history = SharedHistory::default();
    for key in 0..MESSAGES {
        Producer::new(&cluster, "q", &history, key, 0).put_with_retries().await;
    }
    (cluster, brokers)
}

async fn move_partitions(cluster: &Cluster) {
    for broker in 0..BROKERS {
        for partition in 0..PARTITIONS.into() {
            cluster
                .call::<rpc::MovePartition>(rpc::MovePartitionArgs { queue_name: "q".into(), partition, broker: name(broker) })
                .await;
            sleep(Duration::from_secs(1)).await;
        }
    }
}

#[test]
fn the_lag_of_one_subscriber_waits_for_a_partition_that_moves() {
    simulate(seeds(1), async || {
        let (cluster, _brokers) = with_backlog().await;
        let client = cluster.client();
        let args = rpc::SubscriberStatusArgs { queue_name: "q".into(), subscriber: "s".into() };
        let watch = async {
            loop {
                let status = client.call::<rpc::SubscriberStatus>(&args).await.unwrap();
                // The former owner and the next one may both count a partition.
                assert!(status.subscriptions.as_ref().unwrap()[0].lag_messages >= WHOLE, "{status:?}");
                sleep(millis(1..20)).await;
            }
        };
        tokio::select! {
            () = move_partitions(&cluster) => {}
            () = watch => {}
        }
    });
}

#[test]
fn a_lag_that_is_too_low_is_marked_as_partial() {
    simulate(seeds(1), async || {
        let (cluster, mut brokers) = with_backlog().await;
        let client = cluster.client_of(0);
        let mut too_low = 0;
        let watch = async {
            loop {
                let status = client.call::<rpc::ClusterStatus>(&rpc::ClusterStatusArgs {}).await.unwrap();
                let queue = &status.queues.unwrap()[0];
                assert!(queue.lag_messages >= WHOLE || queue.lag_partial == Some(true), "{queue:?}");
                let listed =
                    client.call::<rpc::ListSubscribers>(&rpc::ListSubscribersArgs { queue_name: "q".into() }).await.unwrap();
                if listed[0].lag_messages < WHOLE {
                    assert_eq!((listed[0].lag_partial, listed[0].lag_exact), (Some(true), Some(false)), "{listed:?}");
                    too_low += 1;
                }
                sleep(millis(1..20)).await;
            }
        };
        let disturb = async {
            move_partitions(&cluster).await;
            brokers.pop().unwrap().crash(&cluster, 2 * SESSION_TIMEOUT).await;
        };
        tokio::select! {
            () = disturb => {}
            () = watch => {}
        }
        assert!(too_low > 0);
    });
}

#[test]
fn a_scrape_omits_the_lag_while_a_partition_opens() {
    simulate(seeds(1), async || {
        let (cluster, brokers) = Cluster::start().await;
        cluster.create("q", 1, &[]).await;
        Producer::new(&cluster, "q", &SharedHistory::default(), 0, 0).put_with_retries().await;
        let move_to = |broker| {
            cluster.call::<rpc::MovePartition>(rpc::MovePartitionArgs {
                queue_name: "q".into(),
                partition: 0,
                broker: name(broker),
            })
        };
        move_to(0).await;
        sleep(Duration::from_secs(1)).await;
        let mut lags = Vec::new();
        let watch = async {
            while lags.last() != Some(&Some(1)) {
                let scrape = brokers[1].metrics().await;
                let series = scrape.lines().find(|line| line.contains("_lag_messages{"));
                lags.push(series.map(|line| line.rsplit(' ').next().unwrap().parse::<u8>().unwrap()));
                sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::join!(move_to(1), watch);
        lags.dedup();
        assert_eq!(lags, [Some(0), None, Some(1)], "before the claim, while the partition opens, and afterwards");
    });
}
