//! The guarantees for the jobs of workers.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_coordination::Coordinator;
use hqueue_metadata::paths;
use hqueue_protocol::generated::TPushFailure;
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::clients::consumer::{Consumer, ConsumerWith};
use super::clients::producer::Producer;
use super::clients::worker::{JobHandler, Worker};
use super::cluster::{BROKERS, Broker, Cluster, address, name};
use super::history::{Label, SharedHistory};
use super::seeds::{seeds, simulate};
use super::world::host::{Host, millis};
use crate::subscription::JOB_WAKEUPS;

const HOUR: Duration = Duration::from_secs(3600);

/// A cluster with the queue `q`, and workers of one thread each.
struct Scene {
    cluster: Cluster,
    consumer: Consumer,
    workers: Vec<(Arc<Host>, AbortOnDropHandle<()>)>,
}

impl Scene {
    async fn new(partitions: i32, options: &[(&str, &str)], time: fn(Label) -> Duration) -> (Self, Vec<Broker>) {
        let (cluster, brokers) = Cluster::start().await;
        cluster.create("q", partitions, options).await;
        let consumer =
            Consumer { queue: "q", history: SharedHistory::default(), handler: Arc::new(move |label| (time(label), None)) };
        (Self { cluster, consumer, workers: Vec::new() }, brokers)
    }

    async fn add_workers(&mut self, count: u8, threads: u8) {
        let start = |host| (Arc::clone(&host), Worker::start(&self.consumer, threads, &self.cluster, &host));
        self.workers.extend((10..10 + count).map(Host::new).map(start));
        seconds(2).await;
    }

    /// Adds a worker that the test can control.
    fn add_worker(&mut self, threads: u8) -> Arc<Worker> {
        let Consumer { queue, history, handler } = self.consumer.clone();
        let handler: JobHandler = Box::new(move |label, _| handler(label));
        let worker = Worker::new(ConsumerWith { queue, history, handler }, threads, None);
        let host = Host::new(50);
        self.workers.push((Arc::clone(&host), worker.spawn(&self.cluster, &host)));
        worker
    }

    async fn put(&self, keys: Range<u8>, each: u32) {
        let mut producers: Vec<_> = keys.map(|key| Producer::new(&self.cluster, "q", &self.consumer.history, key, 0)).collect();
        for _ in 0..each {
            for producer in &mut producers {
                producer.put_with_retries().await;
            }
        }
    }

    async fn set(&self, option: &str, value: &str) {
        let options = [(option.to_owned(), value.to_owned())].into();
        self.cluster
            .call::<rpc::SetSubscriber>(rpc::SetSubscriberArgs { queue_name: "q".into(), subscriber: "s".into(), options })
            .await;
    }

    /// How often each message has begun, by key and number.
    fn runs(&self) -> Vec<usize> {
        self.consumer.history.lock().begun.values().map(Vec::len).collect()
    }

    async fn check_each_ran_once(&self, ordering: &str) {
        self.cluster.drained("q").await;
        let stored = self.cluster.stored("q").await;
        self.consumer.history.lock().check_deliveries(&stored, ordering);
        assert_eq!(self.runs(), vec![1; stored.len()], "{ordering}");
    }
}

async fn seconds(count: u64) {
    sleep(Duration::from_secs(count)).await;
}

#[test]
fn a_job_runs_once_across_crashes_handovers_and_broken_streams() {
    simulate(seeds(6), async || {
        let ordering = fastrand::choice(["partition", "key", "none"]).unwrap();
        let time = |label: Label| millis(if label.number == 2 && label.key < 2 { 80_000..90_000 } else { 1..10 });
        let (mut scene, mut brokers) = Scene::new(2, &[("ordering", ordering), ("call-timeout", "1s")], time).await;
        scene.put(0..4, 3).await;
        scene.add_workers(3, 2).await;
        let (cluster, until) = (&scene.cluster, Instant::now() + Duration::from_secs(55));
        while Instant::now() < until {
            sleep(millis(3000..6000)).await;
            let (mut broker, fault) = (brokers.swap_remove(fastrand::usize(..brokers.len())), fastrand::u8(..6));
            tracing::info!(ordering, broker = broker.number, fault);
            match fault {
                0 => broker = broker.crash(cluster, millis(0..5000)).await,
                1 => broker = broker.restart(cluster, millis(0..5000)).await,
                2 => broker.session.stall.begin(millis(0..5000)),
                3 => scene.workers.iter().for_each(|(host, _)| host.reset_connections()),
                _ => {
                    let args = rpc::MovePartitionArgs {
                        queue_name: "q".into(),
                        partition: fastrand::i16(0..2),
                        broker: name(broker.number),
                    };
                    drop(cluster.client().call::<rpc::MovePartition>(&args).await);
                }
            }
            brokers.push(broker);
        }
        seconds(20).await;
        scene.check_each_ran_once(ordering).await;
    });
}

#[test]
fn a_job_whose_result_is_lost_in_a_crash_does_not_overlap_the_next_of_its_key() {
    const RUN_TIME: Duration = Duration::from_secs(60);
    simulate(seeds(8), async || {
        let ordering = fastrand::choice(["partition", "key"]).unwrap();
        let (mut scene, brokers) = Scene::new(1, &[("ordering", ordering)], |_| RUN_TIME).await;
        scene.put(0..if ordering == "key" { 3 } else { 1 }, 3).await;
        scene.add_workers(3, 2).await;
        let first_jobs = scene.runs().len();
        while scene.runs().len() == first_jobs {
            sleep(millis(1..50)).await;
        }
        let cluster = &scene.cluster;
        let _brokers = join_all(brokers.into_iter().map(|broker| broker.crash(cluster, millis(0..3000)))).await;
        sleep(5 * RUN_TIME).await;
        cluster.drained("q").await;
        let history = scene.consumer.history.lock();
        let mut by_key: BTreeMap<u8, Vec<_>> = BTreeMap::new();
        for (label, starts) in &history.begun {
            by_key.entry(label.key).or_default().extend(starts.iter().map(|start| (*start, label.number)));
        }
        for mut runs in by_key.into_values() {
            runs.sort_unstable();
            assert!(runs.is_sorted_by(|a, b| a.0 + RUN_TIME <= b.0), "{ordering}: {runs:?}");
            let numbers: Vec<_> = runs.iter().map(|(_, number)| number - runs[0].1).collect();
            assert!(matches!(numbers[..], [0, 1, 2] | [0, 0, 1, 2] | [0, 1, 0, 1, 2]), "{ordering}: {numbers:?}");
        }
    });
}

#[test]
fn twelve_workers_of_one_partition_stay_busy() {
    simulate(seeds(2), async || {
        let ordering = fastrand::choice(["key", "none"]).unwrap();
        let (mut scene, _brokers) =
            Scene::new(1, &[("ordering", ordering)], |_| Duration::from_millis(10 << fastrand::u8(..11))).await;
        scene.put(0..200, 1).await;
        scene.add_workers(12, 1).await;
        scene.check_each_ran_once(ordering).await;
        let history = scene.consumer.history.lock();
        let starts = || history.begun.values().flatten().copied();
        let (first, last) = (starts().min().unwrap(), starts().max().unwrap());
        let busy: Duration = starts().zip(history.consumed.values()).map(|(start, end)| last.min(*end) - start).sum();
        assert!(busy > (last - first) * 12 * 9 / 10, "{ordering}: busy for {busy:?} in {:?}", last - first);
    });
}

#[test]
fn a_job_runs_again_only_after_its_worker_dies_or_its_time_is_up() {
    simulate(seeds(1), async || {
        let (mut scene, _brokers) = Scene::new(1, &[("call-timeout", "1s"), ("retry-min", "10ms")], |_| HOUR).await;
        scene.put(0..1, 1).await;
        scene.add_workers(1, 1).await;
        scene.add_workers(1, 2).await;
        seconds(5).await;
        scene.workers.remove(0).0.crashed.cancel();
        seconds(2).await;
        assert_eq!(scene.runs(), [1]);
        seconds(3).await;
        assert_eq!(scene.runs(), [2]);
        scene.set("max-run-time", "10s").await;
        seconds(6).await;
        assert_eq!(scene.runs(), [2]);
        seconds(5).await;
        assert_eq!(scene.runs(), [3]);
    });
}

#[test]
fn a_job_that_takes_exactly_its_time_limit_succeeds() {
    simulate(seeds(2), async || {
        let (mut scene, _brokers) = Scene::new(1, &[("max-run-time", "10s")], |_| Duration::from_secs(10)).await;
        scene.add_workers(1, 1).await;
        scene.put(0..1, 1).await;
        seconds(30).await;
        scene.check_each_ran_once("partition").await;
    });
}

#[test]
fn running_jobs_are_not_polled() {
    simulate(seeds(2), async || {
        let (mut scene, _brokers) = Scene::new(1, &[("ordering", "key")], |_| HOUR).await;
        scene.add_workers(1, 8).await;
        scene.put(0..4, 1).await;
        seconds(10).await;
        let wakeups = JOB_WAKEUPS.get();
        assert!(wakeups > 0);
        seconds(60).await;
        // The first sender of a stream shares its task's waker, so it is polled twice whenever that task dispatches.
        assert!(JOB_WAKEUPS.get() - wakeups <= 60 / 3 * 2, "{} wakeups", JOB_WAKEUPS.get() - wakeups);
        assert_eq!(scene.runs(), [1; 4]);
    });
}

#[test]
fn a_worker_that_is_out_of_reach_keeps_its_job_no_longer_than_it_may_run() {
    simulate(seeds(1), async || {
        let (mut scene, _brokers) = Scene::new(1, &[("worker-timeout", "10m"), ("max-run-time", "1m")], |_| HOUR).await;
        scene.put(0..1, 1).await;
        scene.add_workers(1, 1).await;
        scene.add_workers(1, 1).await;
        scene.workers[0].0.sending.begin(HOUR);
        seconds(50).await;
        assert_eq!(scene.runs(), [1]);
        seconds(15).await;
        assert_eq!(scene.runs(), [2]);
    });
}

#[test]
fn neither_a_handover_nor_a_new_ordering_waits_for_a_job() {
    simulate(seeds(1), async || {
        let (mut scene, _brokers) = Scene::new(1, &[], |label| if label.key == 0 { HOUR } else { millis(1..10) }).await;
        scene.put(0..2, 1).await;
        scene.add_workers(2, 1).await;
        scene.set("ordering", "key").await;
        for broker in 0..BROKERS {
            let args = rpc::MovePartitionArgs { queue_name: "q".into(), partition: 0, broker: name(broker) };
            scene.cluster.call::<rpc::MovePartition>(args).await;
            scene.put(2 + broker..3 + broker, 1).await;
            seconds(7).await;
            assert_eq!(scene.runs(), vec![1; 3 + usize::from(broker)]);
        }
    });
}

#[test]
fn only_an_explicit_number_of_calls_limits_unordered_jobs() {
    simulate(seeds(1), async || {
        let (mut scene, _brokers) = Scene::new(1, &[("ordering", "none"), ("calls", "4")], |_| HOUR).await;
        scene.put(0..32, 1).await;
        scene.add_workers(1, 16).await;
        assert_eq!(scene.runs(), [1; 4]);
        scene.set("calls", "unlimited").await;
        seconds(1).await;
        assert_eq!(scene.runs(), [1; 16]);
    });
}

#[test]
fn a_redriven_job_runs_once_and_holds_up_only_its_key() {
    simulate(seeds(2), async || {
        let (mut scene, _brokers) = Scene::new(1, &[("ordering", "key"), ("call-timeout", "1s")], |_| HOUR).await;
        let history = Arc::clone(&scene.consumer.history);
        let outcome = fastrand::bool().then_some(TPushFailure::FAILED);
        scene.consumer.handler = Arc::new(move |label| match (label.key, label.number) {
            (0, 1) if history.lock().begun.is_empty() => (millis(1..10), Some(TPushFailure::REJECTED)),
            (0, 1) => (HOUR / 60, outcome),
            (1, _) => (HOUR / 2, None),
            _ => (millis(1..10), None),
        });
        let mut producer = Producer::new(&scene.cluster, "q", &scene.consumer.history, 0, 0);
        producer.put_with_retries().await;
        scene.add_workers(4, 1).await;
        scene.cluster.drained("q").await;
        scene.put(1..2, 1).await;
        seconds(2).await;
        let redrive = async {
            loop {
                let args = rpc::RedriveDeadLettersArgs { queue_name: "q".into(), subscriber: "s".into(), ids: Vec::new() };
                let step = scene.cluster.call::<rpc::RedriveDeadLetters>(args).await;
                if step.more != Some(true) {
                    return step;
                }
            }
        };
        let meanwhile = async {
            seconds(2).await;
            producer.put_with_retries().await;
            scene.put(2..3, 1).await;
            seconds(5).await;
            assert_eq!(scene.consumer.history.lock().consumed.keys().collect::<Vec<_>>(), [&Label { key: 2, number: 1 }]);
        };
        let (redriven, ()) = tokio::join!(redrive, meanwhile);
        assert_eq!((redriven.accepted, redriven.failed), (Some(outcome.is_none().into()), Some(outcome.is_some().into())));
        seconds(5).await;
        assert_eq!(scene.runs(), [2, 1, 1, 1]);
    });
}

#[test]
fn a_worker_that_dies_while_it_attaches_does_not_keep_the_next_one_out() {
    simulate(seeds(1), async || {
        let (mut scene, brokers) = Scene::new(3, &[("ordering", "key")], |_| Duration::ZERO).await;
        for round in 0..40 {
            let host = Host::new(20 + round);
            let doomed = Worker::start(&scene.consumer, 1, &scene.cluster, &host);
            sleep(millis(20..400)).await;
            host.crashed.cancel();
            drop(doomed);
            seconds(1).await;
            let lock = paths::changing_subscriber("q", "s");
            assert_eq!(brokers[0].session.get(&lock).await.unwrap(), None, "round {round}");
        }
        scene.add_workers(1, 1).await;
        scene.put(0..6, 1).await;
        scene.cluster.drained_within("q", Duration::from_secs(5)).await;
    });
}

#[test]
fn brokers_that_stop_together_with_a_worker_wait_for_its_jobs() {
    simulate(seeds(2), async || {
        let (mut scene, brokers) = Scene::new(3, &[("ordering", "key")], |_| millis(4000..8000)).await;
        let worker = scene.add_worker(6);
        seconds(2).await;
        scene.put(0..6, 1).await;
        seconds(2).await;
        let stop = async |broker: Broker| {
            sleep(millis(0..300)).await;
            broker.restart(&scene.cluster, Duration::from_secs(20)).await
        };
        let drain = async {
            sleep(millis(0..300)).await;
            worker.detach();
        };
        let _brokers = tokio::join!(join_all(brokers.into_iter().map(stop)), drain);
        scene.add_workers(1, 6).await;
        scene.check_each_ran_once("key").await;
    });
}

#[test]
fn a_job_that_fails_in_a_drain_during_a_move_does_not_wait_for_its_worker() {
    simulate(seeds(4), async || {
        let has_failed = AtomicBool::new(false);
        let (mut scene, mut brokers) = Scene::new(1, &[("ordering", "key"), ("worker-timeout", "5m")], |_| millis(1..3)).await;
        scene.consumer.handler = Arc::new(move |_| {
            if has_failed.swap(true, Relaxed) { (millis(1..3), None) } else { (millis(4000..5500), Some(TPushFailure::FAILED)) }
        });
        let worker = scene.add_worker(1);
        seconds(2).await;
        scene.put(0..1, 1).await;
        scene.add_workers(1, 1).await;
        let owners = scene.cluster.call::<rpc::GetQueueLocations>(rpc::GetQueueLocationsArgs { queue_name: "q".into() }).await;
        let owner = brokers.iter().position(|broker| owners[0] == address(broker.number).to_string().as_bytes()).unwrap();
        let exit = async {
            while !worker.is_idle() {
                sleep(millis(10..50)).await;
            }
            worker.detach();
            sleep(millis(500..700)).await;
            scene.workers.remove(0).0.reset_connections();
        };
        let _restarted = tokio::join!(brokers.remove(owner).restart(&scene.cluster, millis(1000..20_000)), exit);
        scene.cluster.drained_within("q", Duration::from_secs(30)).await;
    });
}

#[test]
fn only_the_push_of_a_worker_that_dies_with_its_broker_waits_for_it() {
    simulate(seeds(2), async || {
        let ordering = fastrand::choice(["key", "none"]).unwrap();
        let (mut scene, brokers) = Scene::new(1, &[("ordering", ordering)], |_| millis(1..3)).await;
        scene.put(0..4, 100).await;
        scene.add_worker(1);
        while scene.runs().len() < 100 {
            sleep(millis(1..3)).await;
        }
        // The worker freezes during a push of several messages, which the checkpoint then lists.
        scene.workers[0].0.sending.begin(HOUR);
        seconds(3).await;
        let _brokers = join_all(brokers.into_iter().map(|broker| broker.crash(&scene.cluster, millis(0..1000)))).await;
        scene.add_workers(1, 1).await;
        scene.put(4..5, 1).await;
        seconds(10).await;
        assert!(scene.consumer.history.lock().consumed.contains_key(&Label { key: 4, number: 1 }), "{ordering}");
        scene.cluster.drained("q").await;
        assert_eq!(scene.runs().len(), 401);
    });
}
