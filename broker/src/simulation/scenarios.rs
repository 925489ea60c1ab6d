//! The guarantees of a cluster.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_metadata::{Checkpoint, paths};
use hqueue_protocol::generated::TPushFailure;
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};

use super::clients::consumer::Consumer;
use super::clients::producer::Producer;
use super::cluster::{Broker, Cluster};
use super::history::{Label, SharedHistory};
use super::seeds::{seeds, simulate};
use super::troubles::{operate, trouble_broker, trouble_consumer};
use super::world::host::{Host, millis};

const LOAD_TIME: Duration = Duration::from_secs(40);
/// After the last fault, the cluster has this long to serve every partition again.
const RECOVERY_TIME: Duration = Duration::from_secs(15);

#[test]
fn nothing_is_lost_repeated_or_reordered_under_faults() {
    simulate(seeds(8), everything_at_once);
}

#[test]
#[cfg(target_os = "linux")]
fn a_seed_gives_the_same_run_again() {
    let logs = simulate([100, 100, 101], everything_at_once);
    assert_eq!(logs[0].lines().zip(logs[1].lines()).find(|(first, second)| first != second), None);
    assert!(logs[0] != logs[2]);
}

#[test]
fn a_healthy_queue_is_not_delayed_by_a_locked_table_or_a_consumer_that_does_not_read() {
    simulate(seeds(2), async || {
        let (cluster, brokers) = Cluster::start().await;
        let queues = ["healthy", "locked", "unread"];
        join_all(queues.map(|queue| cluster.create(queue, 6, &[]))).await;
        let (consumers, hosts) = (queues.map(|queue| consumer(queue, reliable)), [10, 11, 12].map(Host::new));
        let running: Vec<_> =
            consumers.iter().zip(&hosts).map(|(consumer, host)| consumer.clone().start(&cluster, host)).collect();
        sleep(RECOVERY_TIME).await;
        let time = LOAD_TIME / 4;
        cluster.database.lock_of("locked").begin(time);
        hosts[2].receiving.begin(time);
        let until = Instant::now() + time;
        join_all(consumers.iter().zip([2, 20, 60]).map(|(consumer, large)| produce(&cluster, consumer, large, until))).await;
        sleep(RECOVERY_TIME).await;
        for consumer in &consumers {
            check_queue(&cluster, consumer, "partition").await;
        }
        let [healthy, locked, unread] = consumers.map(|consumer| consumer.history.lock().longest_delay());
        assert!(healthy < Duration::from_secs(1) && locked.min(unread) > time / 2, "{healthy:?}, {locked:?}, {unread:?}");
        drop(running);
        check_budgets(&cluster, &brokers, &queues).await;
    });
}

async fn everything_at_once() {
    let (cluster, brokers) = Cluster::start().await;
    let ordering = fastrand::choice(["partition", "key", "none"]).unwrap();
    let options = [("ordering", ordering), ("max-attempts", "1000"), ("retry-max", "2s"), ("call-timeout", "3s")];
    cluster.create("q", 4, &options).await;
    let (consumer, until) = (consumer("q", unreliable), Instant::now() + LOAD_TIME);
    tokio::spawn(record_checkpoints(cluster.clone(), "q", consumer.history.clone()));
    let (brokers, ..) = tokio::join!(
        join_all(brokers.into_iter().map(|broker| trouble_broker(&cluster, broker, until))),
        join_all([10, 11].map(|host| trouble_consumer(&cluster, &consumer, host, until))),
        operate(&cluster, "q", 4, &consumer.history, until),
        produce(&cluster, &consumer, 2, until),
    );
    tracing::info!(ordering, "the faults have ended");
    let running = Consumer { handler: Arc::new(reliable), ..consumer.clone() }.start(&cluster, &Host::new(12));
    sleep(RECOVERY_TIME).await;
    cluster.call::<rpc::EnableQueue>(rpc::EnableQueueArgs { queue_name: "q".into() }).await;
    cluster.call::<rpc::ResumeSubscriber>(rpc::ResumeSubscriberArgs { queue_name: "q".into(), subscriber: "s".into() }).await;
    for key in 100..120 {
        Producer::new(&cluster, "q", &consumer.history, key, 0).put_with_retries().await;
        assert!(consumer.history.lock().acknowledged.contains_key(&Label { key, number: 1 }), "a partition takes no puts");
    }
    check_queue(&cluster, &consumer, ordering).await;
    drop(running);
    check_budgets(&cluster, &brokers, &["q"]).await;
    let history = consumer.history.lock();
    let (acknowledged, checkpoints) = (history.acknowledged.len(), history.checkpoints.len());
    tracing::info!(sent = history.sent.len(), acknowledged, history.forwarded, checkpoints);
    assert!(history.forwarded > 0 && checkpoints > 4, "the run has shown nothing");
}

fn reliable(_: Label) -> (Duration, Option<TPushFailure>) {
    (millis(1..10), None)
}

fn unreliable(label: Label) -> (Duration, Option<TPushFailure>) {
    match fastrand::u8(..100) {
        0 => (millis(1000..5000), None),
        1..3 => (millis(1..10), Some(TPushFailure::FAILED)),
        3..5 => (millis(1..10), Some(TPushFailure::BUSY)),
        _ => reliable(label),
    }
}

fn consumer(queue: &'static str, handler: fn(Label) -> (Duration, Option<TPushFailure>)) -> Consumer {
    Consumer { queue, history: SharedHistory::default(), handler: Arc::new(handler) }
}

async fn produce(cluster: &Cluster, Consumer { queue, history, .. }: &Consumer, large_percent: u8, until: Instant) {
    join_all((0..6).map(|key| tokio::spawn(Producer::new(cluster, queue, history, key, large_percent).run(until)))).await;
}

async fn record_checkpoints(cluster: Cluster, queue: &str, history: SharedHistory) {
    loop {
        sleep(Duration::from_millis(200)).await;
        let ensemble = cluster.ensemble.lock().unwrap();
        for (partition, node) in
            (0..).map_while(|partition| Some((partition, ensemble.get(&paths::checkpoint(queue, partition, "s"))?)))
        {
            if !Checkpoint::is_blank(&node.payload) {
                let id = Checkpoint::from_payload(&node.payload, node.version).unwrap().id;
                history.lock().checkpoints.entry((partition, id)).or_insert_with(Instant::now);
            }
        }
    }
}

async fn check_queue(cluster: &Cluster, Consumer { queue, history, .. }: &Consumer, ordering: &str) {
    let stored = cluster.stored(queue).await;
    history.lock().check_puts(&stored);
    cluster.drained(queue).await;
    history.lock().check_deliveries(&stored, ordering);
}

async fn check_budgets(cluster: &Cluster, brokers: &[Broker], queues: &[&str]) {
    join_all(queues.iter().map(|queue| cluster.drop_queue(queue))).await;
    sleep(RECOVERY_TIME).await;
    brokers.iter().for_each(Broker::check_budgets_are_empty);
}
