//! A planned handover waits neither for a slow call nor for a round trip per subscriber.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hqueue_metadata::paths;
use hqueue_protocol::generated::{TPushFailure, TSubscriberSpec};
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::clients::consumer::Consumer;
use super::clients::producer::Producer;
use super::cluster::{BROKERS, Broker, Cluster, name};
use super::history::{Label, SharedHistory};
use super::seeds::{seeds, simulate};
use super::world::host::Host;

const SECOND: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// One partition with two messages of one key. The first is in a slow call.
struct Scene {
    cluster: Cluster,
    history: SharedHistory,
    ordering: &'static str,
    _consumer: AbortOnDropHandle<()>,
}

impl Scene {
    async fn new(time: Duration, failure: Option<TPushFailure>) -> (Self, Vec<Broker>) {
        let (cluster, brokers) = Cluster::start().await;
        let ordering = fastrand::choice(["partition", "key", "none"]).unwrap();
        cluster.create("q", 1, &[("ordering", ordering), ("call-timeout", "1m")]).await;
        let history = SharedHistory::default();
        let is_first = AtomicBool::new(true);
        let handler =
            move |_: Label| if is_first.swap(false, Ordering::Relaxed) { (time, failure) } else { (Duration::ZERO, None) };
        let consumer = Consumer { queue: "q", history: history.clone(), handler: Arc::new(handler) };
        let consumer = consumer.start(&cluster, &Host::new(10));
        sleep(3 * SECOND).await;
        let mut producer = Producer::new(&cluster, "q", &history, 0, 0);
        for _ in 0..2 {
            producer.put_with_retries().await;
            sleep(SECOND / 2).await;
        }
        (Self { cluster, history, ordering, _consumer: consumer }, brokers)
    }

    /// How often each message has begun, once all are finished.
    async fn runs(&self) -> Vec<usize> {
        self.cluster.drained("q").await;
        self.history.lock().begun.values().map(Vec::len).collect()
    }

    async fn check_each_ran_once(&self) {
        assert_eq!(self.runs().await, [1, 1]);
        let stored = self.cluster.stored("q").await;
        self.history.lock().check_deliveries(&stored, self.ordering);
        sleep(2 * SECOND).await;
        let checkpoint = paths::checkpoint("q", 0, "s");
        for path in [paths::former_calls(&checkpoint), paths::former_results(&checkpoint)] {
            assert!(self.cluster.ensemble.lock().unwrap().get(&path).is_none(), "{path} is left");
        }
    }
}

fn owner(cluster: &Cluster) -> u8 {
    let node = cluster.ensemble.lock().unwrap().get(&paths::owner("q", 0)).unwrap();
    let record: serde_json::Value = serde_json::from_slice(&node.payload).unwrap();
    (0..BROKERS).find(|broker| record["broker"] == name(*broker)).unwrap()
}

async fn move_on(cluster: &Cluster) {
    let next = (owner(cluster) + 1) % BROKERS;
    let began = Instant::now();
    cluster.call::<rpc::MovePartition>(rpc::MovePartitionArgs { queue_name: "q".into(), partition: 0, broker: name(next) }).await;
    assert_eq!(owner(cluster), next);
    assert!(began.elapsed() < MAX_PAUSE, "the move took {:?}", began.elapsed());
}

#[test]
fn a_slow_call_outlasts_moves_and_is_not_repeated() {
    simulate(seeds(8), async || {
        // It ends before, during or after the moves, of which the third returns to its broker.
        let (scene, _brokers) = Scene::new(Duration::from_millis(fastrand::u64(1000..8000)), None).await;
        for _ in 0..fastrand::u8(1..=4) {
            move_on(&scene.cluster).await;
            sleep(Duration::from_millis(fastrand::u64(..1000))).await;
        }
        scene.check_each_ran_once().await;
    });
}

#[test]
fn a_stopping_broker_hands_over_before_its_slow_call_ends() {
    simulate(seeds(3), async || {
        let (scene, mut brokers) = Scene::new(4 * SECOND, None).await;
        let former = owner(&scene.cluster);
        let check = async {
            sleep(MAX_PAUSE).await;
            assert_ne!(owner(&scene.cluster), former);
        };
        let (_broker, ()) = tokio::join!(brokers.remove(former.into()).restart(&scene.cluster, SECOND), check);
        scene.check_each_ran_once().await;
    });
}

#[test]
fn a_stop_in_the_middle_of_a_move_does_not_wait_for_the_slow_call() {
    simulate(seeds(12), async || {
        let (scene, mut brokers) = Scene::new(6 * SECOND, None).await;
        let former = owner(&scene.cluster);
        let _ = tokio::time::timeout(Duration::from_millis(fastrand::u64(..400)), move_on(&scene.cluster)).await;
        let check = async {
            sleep(MAX_PAUSE).await;
            assert_ne!(owner(&scene.cluster), former);
        };
        let (_broker, ()) = tokio::join!(brokers.remove(former.into()).restart(&scene.cluster, SECOND), check);
        scene.check_each_ran_once().await;
    });
}

#[test]
fn a_rejection_after_the_move_becomes_a_dead_letter() {
    simulate(seeds(3), async || {
        let (scene, _brokers) = Scene::new(20 * SECOND, Some(TPushFailure::REJECTED)).await;
        move_on(&scene.cluster).await;
        assert_eq!(scene.runs().await, [1, 1]);
        assert_eq!(scene.cluster.stored("q.dlq").await.len(), 1);
    });
}

#[test]
fn the_call_is_repeated_if_its_broker_crashes_after_the_move() {
    simulate(seeds(3), async || {
        let (scene, mut brokers) = Scene::new(50 * SECOND, None).await;
        let former = owner(&scene.cluster);
        move_on(&scene.cluster).await;
        let _broker = brokers.remove(former.into()).crash(&scene.cluster, 10 * SECOND).await;
        assert_eq!(scene.runs().await, [2, 1]);
    });
}

#[test]
fn a_seek_after_the_move_voids_the_result_and_waits_for_the_call() {
    simulate(seeds(4), async || {
        let (scene, _brokers) = Scene::new(20 * SECOND, None).await;
        move_on(&scene.cluster).await;
        // A move returns at the claim, just before the partition is served.
        sleep(SECOND).await;
        let args = rpc::SeekSubscriberArgs {
            queue_name: "q".into(),
            subscriber: "s".into(),
            position: "earliest".into(),
            partitions: Vec::new(),
        };
        scene.cluster.call::<rpc::SeekSubscriber>(args).await;
        assert_eq!(scene.runs().await[0], 2);
        let begun = scene.history.lock().begun.values().next().unwrap().clone();
        assert!(begun[1] - begun[0] >= 20 * SECOND);
    });
}

#[test]
fn a_partition_with_many_subscribers_moves_twice_without_delay() {
    simulate(seeds(1), async || {
        let (cluster, _brokers) = Cluster::start().await;
        cluster.create("q", 1, &[]).await;
        for number in 0..200 {
            let spec = TSubscriberSpec {
                name: Some(format!("s{number}").into()),
                start_position: Some("earliest".into()),
                ..Default::default()
            };
            cluster.call::<rpc::AddSubscriber>(rpc::AddSubscriberArgs { queue_name: "q".into(), spec }).await;
        }
        Producer::new(&cluster, "q", &SharedHistory::default(), 0, 0).put_with_retries().await;
        // The second move interrupts the start of the subscribers.
        move_on(&cluster).await;
        move_on(&cluster).await;
        sleep(10 * SECOND).await;
        let all = cluster.call::<rpc::ListSubscribers>(rpc::ListSubscribersArgs { queue_name: "q".into() }).await;
        assert_eq!(all.iter().filter(|status| status.lag_messages == Some(1)).count(), 201);
    });
}
