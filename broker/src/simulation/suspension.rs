//! A broker that loses its session and then gets its partitions back repeats nothing.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::clients::consumer::Consumer;
use super::clients::producer::Producer;
use super::clients::worker::Worker;
use super::cluster::{Cluster, SESSION_TIMEOUT};
use super::history::{Label, SharedHistory};
use super::seeds::{seeds, simulate};
use super::world::host::{Host, millis};

const KEYS: u8 = 8;
const JOBS_PER_KEY: usize = 40;

#[test]
fn an_outage_of_the_metadata_store_repeats_no_job() {
    simulate(seeds(4), async || {
        let (cluster, brokers) = Cluster::start().await;
        cluster.create("q", 3, &[("ordering", "key")]).await;
        let history = SharedHistory::default();
        for key in 0..KEYS {
            let mut producer = Producer::new(&cluster, "q", &history, key, 0);
            for _ in 0..JOBS_PER_KEY {
                producer.put_with_retries().await;
            }
        }
        // Short jobs end on the stream that is about to close, and long ones are released.
        let handler = |_: Label| (if fastrand::u8(..20) == 0 { millis(1000..5000) } else { millis(50..150) }, None);
        let consumer = Consumer { queue: "q", history: history.clone(), handler: Arc::new(handler) };
        let _worker = Worker::start(&consumer, KEYS, &cluster, &Host::new(10));
        sleep(Duration::from_secs(2)).await;
        for broker in &brokers {
            broker.session.stall.begin(2 * SESSION_TIMEOUT);
        }
        sleep(4 * SESSION_TIMEOUT).await;
        cluster.drained("q").await;
        let runs: Vec<usize> = history.lock().begun.values().map(Vec::len).collect();
        assert_eq!(runs, [1; KEYS as usize * JOBS_PER_KEY]);
    });
}
