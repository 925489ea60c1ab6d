//! Bad, hanging and crashing jobs leave no slot free while a healthy job is ready, and only they become dead letters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::{Coordinator, Observed};
use hqueue_metadata::paths::SUSPECTS;
use hqueue_protocol::generated::TPushFailure;
use hqueue_protocol::rpc;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::clients::consumer::Consumer;
use super::clients::producer::Producer;
use super::clients::worker::Worker;
use super::cluster::{Broker, Cluster};
use super::history::{Label, SharedHistory};
use super::seeds::{seeds, simulate};
use super::world::host::{Host, millis};
use crate::subscription::IGNORES_WORKERS;

const KEYS: u8 = 120;
/// Every job of the first key crashes its worker. The second key's jobs are healthy, and take longer than the time between two crashes.
const CRASHING_KEY: u8 = 200;
const LONG_KEY: u8 = 201;
/// A slot may be free this long. That covers a few round trips on a slow link, and a worker that gives back what it cannot start.
pub(super) const MAX_IDLE: Duration = Duration::from_millis(1500);
/// The pushes that were on their way to a crashed worker are not ready for this long.
pub(super) const RECOVERY: Duration = Duration::from_secs(5);
/// An upper bound for the messages in those pushes.
const PUSHED_AHEAD: usize = 20;
/// Longer than the scene's `max-run-time`.
const HANG: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Healthy,
    Long,
    Bad,
    Hanging,
    Crashing,
}

impl Kind {
    const fn of(label: Label) -> Self {
        match (label.key % 40, label.number) {
            _ if label.key == CRASHING_KEY => Self::Crashing,
            _ if label.key == LONG_KEY => Self::Long,
            (3 | 11 | 12 | 30, 1) => Self::Bad,
            (17, 1) => Self::Hanging,
            (5, 1) => Self::Crashing,
            _ => Self::Healthy,
        }
    }
}

/// A worker that a supervisor restarts after a crash.
struct Process {
    host: Arc<Host>,
    slots: u8,
    /// When each of its jobs ends.
    ends: Arc<Mutex<Vec<Instant>>>,
    /// Since when it has had a free slot while a job was ready.
    idle_since: Instant,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

impl Process {
    fn start(scene: &Scene, number: u8, slots: u8) -> Self {
        let host = Host::new(number);
        let ends = Arc::<Mutex<Vec<Instant>>>::default();
        let handler = {
            let host = Arc::clone(&host);
            let ends = Arc::clone(&ends);
            move |label| {
                let (time, failure) = match Kind::of(label) {
                    Kind::Healthy => (millis(10..1500), None),
                    Kind::Long => (millis(6000..7000), None),
                    Kind::Bad => (millis(1..300), Some(TPushFailure::FAILED)),
                    Kind::Hanging => (HANG, Some(TPushFailure::FAILED)),
                    Kind::Crashing => {
                        let crashed = host.crashed.clone();
                        tokio::spawn(async move {
                            sleep(millis(300..600)).await;
                            crashed.cancel();
                        });
                        (HANG, Some(TPushFailure::FAILED))
                    }
                };
                ends.lock().push(Instant::now() + time);
                (time, failure)
            }
        };
        let consumer = Consumer { queue: "q", history: Arc::clone(&scene.history), handler: Arc::new(handler) };
        let start = |queue: &&'static str| Worker::start(&Consumer { queue, ..consumer.clone() }, slots, &scene.cluster, &host);
        let tasks = scene.queues.iter().map(start).collect();
        Self { host, slots, ends, idle_since: Instant::now(), _tasks: tasks }
    }

    /// Whether a slot has been free at every moment from `since` until now.
    fn was_free(&self, since: Instant) -> bool {
        let mut ends = self.ends.lock();
        ends.retain(|end| *end > since);
        ends.len() < self.slots.into()
    }
}

struct Scene {
    cluster: Cluster,
    history: SharedHistory,
    ordering: &'static str,
    /// Each process has a worker for each of them.
    queues: &'static [&'static str],
    brokers: Vec<Broker>,
}

impl Scene {
    async fn new(ordering: &'static str) -> Self {
        let (cluster, brokers) = Cluster::start().await;
        // Only bad jobs are left at the end, which would otherwise look like an outage.
        let options = [
            ("ordering", ordering),
            ("max-attempts", "3"),
            ("max-dead-in-a-row", "1000"),
            ("max-run-time", "8s"),
            ("retry-max", "2s"),
        ];
        cluster.create("q", fastrand::i32(1..4), &options).await;
        let history = SharedHistory::default();
        let mut producers: Vec<_> = (0..KEYS).map(|key| Producer::new(&cluster, "q", &history, key, 0)).collect();
        for _ in 0..2 {
            for producer in &mut producers {
                producer.put_with_retries().await;
            }
        }
        Self { cluster, history, ordering, queues: &["q"], brokers }
    }

    /// The jobs that have not begun, and wait for no other.
    fn ready(&self) -> usize {
        let history = self.history.lock();
        let is_first = |label: &Label| {
            let previous = Label { number: label.number - 1, ..*label };
            self.ordering == "none" || label.number == 1 || history.consumed.contains_key(&previous)
        };
        history.sent.keys().filter(|label| !history.begun.contains_key(label) && is_first(label)).count()
    }

    /// Runs workers until every job has ended. Returns the longest time for which a slot was free while a job was ready,
    /// apart from the time in which a suspect's last attempt had the worker to itself.
    async fn run(&self) -> Duration {
        let mut workers: Vec<_> = (10..fastrand::u8(12..15)).map(|host| Process::start(self, host, fastrand::u8(1..5))).collect();
        let drained = self.cluster.drained_within("q", Duration::from_secs(600));
        let mut longest = Duration::ZERO;
        let watch = async {
            let mut recovered_at = Instant::now();
            let suspects = self.brokers[0].session.watch_children(SUSPECTS);
            let is_reserved = |host: &Host| {
                let Observed::Seen(Some(names)) = &*suspects.borrow() else { return false };
                names.iter().any(|name| name.starts_with(&format!("{}-", host.ip)) && name.ends_with(",alone"))
            };
            loop {
                let since = Instant::now();
                sleep(Duration::from_millis(50)).await;
                for (number, worker) in (10..).zip(&mut workers).filter(|(_, worker)| worker.host.crashed.is_cancelled()) {
                    *worker = Process::start(self, number, worker.slots);
                    recovered_at = Instant::now() + RECOVERY;
                }
                let is_any_ready = self.ready() > if since < recovered_at { PUSHED_AHEAD } else { 0 };
                for worker in &mut workers {
                    if !(worker.was_free(since) && is_any_ready) || is_reserved(&worker.host) {
                        worker.idle_since = Instant::now();
                    }
                    if worker.idle_since.elapsed() >= MAX_IDLE {
                        tracing::info!(host = %worker.host.ip, worker.slots, ready = self.ready(), "a slot is free");
                    }
                    longest = longest.max(worker.idle_since.elapsed());
                }
            }
        };
        tokio::select! {
            () = drained => {}
            () = watch => {}
        }
        longest
    }
}

#[test]
fn no_slot_stays_free_while_a_job_is_ready() {
    simulate(seeds(3), async || {
        let scene = Scene::new(fastrand::choice(["key", "none"]).unwrap()).await;
        let idle = scene.run().await;
        assert!(idle < MAX_IDLE, "{}: a slot was free for {idle:?}", scene.ordering);
        let status = scene.cluster.call::<rpc::ListSubscribers>(rpc::ListSubscribersArgs { queue_name: "q".into() }).await;
        let history = scene.history.lock();
        let unconsumed: BTreeSet<Label> =
            history.sent.keys().filter(|label| !history.consumed.contains_key(label)).copied().collect();
        let unhealthy: BTreeSet<Label> =
            history.sent.keys().filter(|label| Kind::of(**label) != Kind::Healthy).copied().collect();
        assert_eq!(unconsumed, unhealthy, "{status:?}");
        let runs: BTreeMap<_, _> = unhealthy.iter().map(|label| (label, history.begun[label].len())).collect();
        assert!(runs.values().all(|runs| (3..=12).contains(runs)), "{runs:?}");
    });
}

#[test]
fn a_planted_fault_in_the_choice_of_a_worker_is_found() {
    simulate(seeds(1), async || {
        // Each seed has a process of its own.
        IGNORES_WORKERS.set(()).unwrap();
        let scene = Scene::new("none").await;
        assert!(scene.run().await >= MAX_IDLE);
    });
}

#[test]
fn a_long_job_survives_a_stream_of_jobs_that_crash_its_worker_from_two_queues() {
    simulate(seeds(2), async || {
        let (cluster, brokers) = Cluster::start().await;
        let queues = &["q", "other"];
        for queue in queues {
            cluster.create(queue, 3, &[("ordering", "none"), ("max-attempts", "1"), ("max-dead-in-a-row", "1000")]).await;
        }
        let scene = Scene { cluster, history: SharedHistory::default(), ordering: "none", queues, brokers };
        Producer::new(&scene.cluster, "q", &scene.history, LONG_KEY, 0).put_with_retries().await;
        let mut crashing = queues.map(|queue| Producer::new(&scene.cluster, queue, &scene.history, CRASHING_KEY, 0));
        let mut worker = Process::start(&scene, 10, 8);
        let long = Label { key: LONG_KEY, number: 1 };
        for step in 0..6000 {
            if step % 40 == 0 && step < 600 {
                crashing[fastrand::usize(..2)].put_with_retries().await;
            }
            sleep(Duration::from_millis(100)).await;
            if worker.host.crashed.is_cancelled() {
                worker = Process::start(&scene, 10, 8);
            }
            if scene.history.lock().consumed.contains_key(&long) {
                return assert!(scene.history.lock().begun[&long].len() > 2);
            }
        }
        panic!("the long job has not finished after {} runs", scene.history.lock().begun[&long].len());
    });
}
