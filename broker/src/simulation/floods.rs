//! Fair keys in a cluster. `subscription/delivery/tests/fairness.rs` adds seeks, expiry and memory limits.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::generated::TPushFailure;
use hqueue_protocol::key::KEY_HEADER;
use hqueue_protocol::rpc::{PutMessages, PutMessagesArgs};
use tokio::time::{Instant, sleep};

use super::clients::consumer::Consumer;
use super::clients::producer::Producer;
use super::clients::worker::Worker;
use super::cluster::Cluster;
use super::history::{Label, SharedHistory};
use super::seeds::{seeds, simulate};
use super::troubles::trouble_broker;
use super::world::host::{Host, millis};

const FLOODED_KEYS: u8 = 6;
const FAILING_KEY: u8 = 0;
const RECOVERY_TIME: Duration = Duration::from_secs(15);

#[test]
#[ignore = "slow"]
fn quiet_keys_pass_a_flood_before_and_after_failovers() {
    simulate(seeds(1), async || {
        let (cluster, brokers) = Cluster::start().await;
        cluster.create("q", 1, &[("ordering", "key"), ("max-attempts", "1000"), ("retry-max", "2s")]).await;
        sleep(RECOVERY_TIME).await;
        let (history, slow_until) = (SharedHistory::default(), Instant::now() + Duration::from_secs(90));
        flood(&cluster, &history).await;
        let handler = move |label: Label| match Instant::now() < slow_until {
            true => (millis(100..300), (label.key == FAILING_KEY).then_some(TPushFailure::FAILED)),
            false => (Duration::ZERO, None),
        };
        let consumer = Consumer { queue: "q", history: history.clone(), handler: Arc::new(handler) };
        let _running = Worker::start(&consumer, 3, &cluster, &Host::new(10));

        sleep(RECOVERY_TIME).await;
        check_quiet_key(&cluster, &history, 100).await;
        let until = Instant::now() + Duration::from_secs(20);
        let _brokers = join_all(brokers.into_iter().map(|broker| trouble_broker(&cluster, broker, until))).await;
        sleep(RECOVERY_TIME).await;
        check_quiet_key(&cluster, &history, 101).await;

        tokio::time::sleep_until(slow_until).await;
        cluster.drained("q").await;
        let stored = cluster.stored("q").await;
        history.lock().check_deliveries(&stored, "key");
        assert_eq!(history.lock().begun[&Label { key: 100, number: 1 }].len(), 1, "a failover repeated the quiet key");
    });
}

async fn flood(cluster: &Cluster, history: &SharedHistory) {
    for batch in 0..16 {
        let message = |number| {
            let label = Label { key: fastrand::u8(..FLOODED_KEYS), number };
            history.lock().sent.insert(label, Instant::now());
            let mut message = label.message(0);
            message.headers = Some([(KEY_HEADER.to_owned(), vec![b'a' + label.key])].into());
            message
        };
        let messages = (batch * 500..).take(500).map(message).collect();
        cluster.call::<PutMessages>(PutMessagesArgs { queue_name: "q".into(), messages }).await;
    }
}

async fn check_quiet_key(cluster: &Cluster, history: &SharedHistory, key: u8) {
    Producer::new(cluster, "q", history, key, 0).put_with_retries().await;
    sleep(Duration::from_secs(3)).await;
    let history = history.lock();
    assert!(history.consumed.contains_key(&Label { key, number: 1 }), "key {key} waits for the flood");
    assert!(history.consumed.len() < history.sent.len() / 2, "the flood ended too early to show anything");
}
