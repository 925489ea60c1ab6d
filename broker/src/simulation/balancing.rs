//! Partitions move off a broker that has more than its share of the traffic.

use std::collections::BTreeSet;
use std::time::Duration;

use hqueue_metadata::paths;
use hqueue_protocol::generated::TPublishRequest;
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, name};
use super::history::Label;
use super::seeds::{seeds, simulate};

const PARTITIONS: i16 = 24;
/// The balancer needs about a minute. The rest shows that a steady load causes no further moves.
const LOAD_TIME: Duration = Duration::from_secs(180);

fn owner(cluster: &Cluster, partition: i16) -> String {
    let node = cluster.ensemble.lock().unwrap().get(&paths::owner("q", partition)).unwrap();
    serde_json::from_slice::<serde_json::Value>(&node.payload).unwrap()["broker"].as_str().unwrap().to_owned()
}

#[test]
fn hot_partitions_are_spread() {
    simulate(seeds(1), async || {
        let (cluster, _brokers) = Cluster::start().await;
        cluster.create("q", PARTITIONS.into(), &[]).await;
        sleep(Duration::from_secs(5)).await;
        let before: Vec<_> = (0..PARTITIONS).map(|partition| (partition, owner(&cluster, partition))).collect();
        let hot: Vec<_> = before.iter().filter(|(_, owner)| *owner == name(0)).map(|(partition, _)| *partition).take(4).collect();

        let client = cluster.client_of(1);
        let until = Instant::now() + LOAD_TIME;
        let mut puts = 0;
        while Instant::now() < until {
            for partition in &hot {
                let messages = vec![Label { key: 0, number: puts }.message(32_000)];
                let request = TPublishRequest::new(messages, *partition, None, None, None, None, None, None, None, None, None);
                client.call::<rpc::Publish>(&rpc::PublishArgs { queue_name: "q".into(), request }).await.unwrap();
                puts += 1;
            }
            sleep(Duration::from_secs(1)).await;
        }

        let owners: BTreeSet<_> = hot.iter().map(|partition| owner(&cluster, *partition)).collect();
        assert_eq!(owners.len(), 3, "every broker has a hot partition");
        assert_eq!(before.iter().filter(|(partition, former)| owner(&cluster, *partition) != *former).count(), 2);
        let mut stored: Vec<_> = cluster.stored("q").await.iter().map(|message| Label::of(message).number).collect();
        stored.sort_unstable();
        assert!(stored.into_iter().eq(0..puts));
    });
}
