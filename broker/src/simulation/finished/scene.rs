//! Workers on a backlog of ordered jobs, and the faults that happen to them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::generated::{TMessage, TPublishRequest, TPushFailure, TTask};
use hqueue_protocol::key::partition_of_key;
use hqueue_protocol::rpc::{self, Method};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::runs::{Runs, Violation};
use super::standby::Standby;
use crate::simulation::clients::consumer::ConsumerWith;
use crate::simulation::clients::worker::{DEFERRED, JobHandler, Sdk, Step, Worker};
use crate::simulation::cluster::{Broker, Cluster, SESSION_TIMEOUT, address, name};
use crate::simulation::history::{Label, SharedHistory};
use crate::simulation::world::host::{Host, millis};

pub(super) const SLOTS: u8 = 2;
const PARTITIONS: i16 = 2;
/// There are more keys than slots, so that some keys wait.
const KEYS: u8 = 8;
/// Each fault gets this many further jobs of each key, which keep the workers busy for about three seconds.
const JOBS_PER_ROUND: u32 = 20;
/// The task that has `attempts=1`. Its jobs always fail.
const FAILING_TASK: &[u8] = b"once";

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// All brokers crash and start again.
    Crash,
    /// The owner of a partition crashes, and stays down until another broker has taken over.
    Failover,
    /// The same, and a worker drains and leaves in the meantime.
    DrainDuringFailover,
    /// The second crash comes before, while or just after the results are applied.
    TwoCrashes,
    LostSession,
    /// The connections of some workers lose data, and are then reset.
    LostData,
    KilledWorker,
    /// A worker is cut off until after the grace period, with or without a crash.
    LateWorker,
    /// The brokers crash, and their latest checkpoints and records are lost.
    LostCommits,
    /// The subscriber is moved back to the beginning.
    Seek,
}

pub(super) struct Scene {
    cluster: Cluster,
    brokers: Vec<Broker>,
    workers: Vec<(Arc<Host>, Arc<Worker>, AbortOnDropHandle<()>)>,
    jobs: Vec<Label>,
    pub(super) runs: Arc<Mutex<Runs>>,
}

impl Scene {
    pub(super) async fn start(workers: &[Sdk]) -> Self {
        let (cluster, brokers) = Cluster::start().await;
        cluster.create("q", PARTITIONS.into(), &[("ordering", "key")]).await;
        let mut scene = Self { cluster, brokers, workers: Vec::new(), jobs: Vec::new(), runs: Arc::default() };
        for sdk in workers {
            scene.add_worker(*sdk);
        }
        scene
    }

    fn add_worker(&mut self, sdk: Sdk) {
        let number = 10 + u8::try_from(self.workers.len()).unwrap();
        let runs = Arc::clone(&self.runs);
        let handler: JobHandler = Box::new(move |label, push| {
            if let Some(time) = runs.lock().defers_after {
                tracing::debug!(number, ?label, push.partition_i_d, "a job defers itself");
                return (time, Some(DEFERRED));
            }
            let time = if fastrand::u8(..60) == 0 { millis(300..8000) } else { millis(10..70) };
            let time = runs.lock().run_time.unwrap_or(time);
            tracing::debug!(number, ?sdk, ?label, ?time, push.partition_i_d, push.epoch, push.may_have_run, "a job starts");
            runs.lock().add(label, time, push.may_have_run.unwrap());
            (time, fails(label).then_some(TPushFailure::FAILED))
        });
        let task = |topic: &[u8], attempts: Option<i32>| TTask::new(topic.to_vec(), attempts, None, None, None, None, None);
        let tasks = vec![task(b"t", None), task(FAILING_TASK, Some(1))];
        let consumer = ConsumerWith { queue: "q", history: SharedHistory::default(), handler };
        let host = Host::new(number);
        let worker = Worker::with_sdk(sdk, consumer, SLOTS.into(), Some(tasks));
        let running = worker.spawn(&self.cluster, &host);
        self.workers.push((host, worker, running));
    }

    /// Adds jobs, and returns while the workers are busy.
    pub(super) async fn work(&mut self) {
        let first = self.jobs.last().map_or(0, |label| label.number + 1);
        for key in 0..KEYS {
            let labels: Vec<_> = (first..first + JOBS_PER_ROUND).map(|number| Label { key, number }).collect();
            self.put(&labels).await;
            self.jobs.extend(labels);
        }
        self.await_runs(fastrand::usize(1..80)).await;
    }

    /// Adds jobs with a new key in this partition.
    pub(super) async fn add_key(&mut self, partition: i16, jobs: u32) {
        let is_new = |key: &u8| self.jobs.iter().all(|label| label.key != *key);
        let key = (KEYS..u8::MAX)
            .filter(is_new)
            .find(|key| partition_of_key(&key_of(*key), PARTITIONS.unsigned_abs()) == partition)
            .unwrap();
        let labels: Vec<_> = (0..jobs).map(|number| Label { key, number }).collect();
        self.put(&labels).await;
        self.jobs.extend(labels);
    }

    async fn put(&self, labels: &[Label]) {
        let messages: Vec<_> = labels.iter().copied().map(message).collect();
        let key = key_of(labels[0].key);
        let mut request = TPublishRequest::new(messages, None, key, None, None, None, None, None, None, None, None);
        request.idempotency_key = Some(format!("{:?}", labels[0]).into());
        let args = rpc::PublishArgs { queue_name: "q".into(), request };
        self.command::<rpc::Publish>(args).await;
    }

    /// Waits for this many further runs. The backlog may end before that.
    pub(super) async fn await_runs(&self, count: usize) {
        let target = self.runs.lock().count() + count;
        let deadline = Instant::now() + Duration::from_secs(10);
        while self.runs.lock().count() < target && Instant::now() < deadline {
            sleep(millis(5..30)).await;
        }
    }

    pub(super) async fn inject(&mut self, fault: Fault) {
        tracing::info!(?fault);
        match fault {
            Fault::Crash => self.crash().await,
            Fault::Failover => self.fail_over().await,
            Fault::DrainDuringFailover => {
                self.workers.rotate_left(1);
                let worker = Arc::clone(&self.workers[0].1);
                tokio::join!(self.fail_over(), drain(&worker));
            }
            Fault::TwoCrashes => {
                self.crash().await;
                sleep(if fastrand::bool() { millis(0..5000) } else { millis(3000..3700) }).await;
                self.crash().await;
            }
            Fault::LostSession => {
                let count = fastrand::usize(1..=self.brokers.len());
                for broker in fastrand::choose_multiple(&self.brokers, count) {
                    broker.session.stall.begin(2 * SESSION_TIMEOUT);
                }
                sleep(2 * SESSION_TIMEOUT).await;
            }
            Fault::LostData => {
                let count = fastrand::usize(1..=self.workers.len());
                join_all(self.workers.iter().take(count).map(|(host, ..)| lose_data(host))).await;
            }
            Fault::KilledWorker => {
                self.workers.pop().unwrap().0.crashed.cancel();
                self.add_worker(Sdk::Current);
            }
            Fault::LateWorker => {
                let (host, ..) = fastrand::choice(&self.workers).unwrap();
                lose_data(host).await;
                host.sending.begin(millis(3000..9000));
                if fastrand::bool() {
                    self.crash().await;
                }
            }
            Fault::LostCommits => self.lose_commits().await,
            Fault::Seek => self.seek().await,
        }
    }

    /// Breaks a stream of the first worker at this step, unless that does not come.
    pub(super) async fn cut_at(&self, step: Step) {
        let is_cut = timeout(Duration::from_secs(8), self.workers[0].1.cut_at(step)).await.is_ok();
        tracing::info!(?step, is_cut);
    }

    /// Moves all partitions to one broker, so that they share a worker's stream.
    pub(super) async fn use_one_broker(&self) {
        self.command::<rpc::SwitchBalancer>(rpc::SwitchBalancerArgs { on: false }).await;
        for partition in 0..PARTITIONS {
            self.command::<rpc::MovePartition>(rpc::MovePartitionArgs { queue_name: "q".into(), partition, broker: name(0) })
                .await;
        }
    }

    pub(super) async fn pause(&self) {
        self.command::<rpc::PauseSubscriber>(rpc::PauseSubscriberArgs { queue_name: "q".into(), subscriber: "s".into() }).await;
    }

    pub(super) async fn unpause(&self) {
        let args = rpc::UnpauseSubscriberArgs { queue_name: "q".into(), subscriber: "s".into() };
        self.command::<rpc::UnpauseSubscriber>(args).await;
    }

    async fn command<M: Method>(&self, args: M::Args) {
        while self.cluster.client().call::<M>(&args).await.is_err() {
            sleep(millis(100..300)).await;
        }
    }

    async fn crash(&mut self) {
        tracing::info!("all brokers crash");
        self.brokers = join_all(self.brokers.drain(..).map(|broker| broker.crash(&self.cluster, millis(500..1500)))).await;
    }

    async fn fail_over(&mut self) {
        let owners = self.cluster.call::<rpc::GetQueueLocations>(rpc::GetQueueLocationsArgs { queue_name: "q".into() }).await;
        let is_owner = |broker: &Broker| owners.iter().any(|owner| *owner == address(broker.number).to_string().as_bytes());
        let broker = self.brokers.remove(self.brokers.iter().position(is_owner).unwrap());
        self.brokers.push(broker.crash(&self.cluster, SESSION_TIMEOUT + millis(1000..5000)).await);
    }

    async fn lose_commits(&mut self) {
        let cluster = self.cluster.clone();
        let standby = Standby::copy(&cluster, PARTITIONS).await;
        sleep(millis(500..2500)).await;
        let roll_back = async {
            // The last requests have arrived by then, and no broker has started yet.
            sleep(Duration::from_millis(400)).await;
            standby.promote(&cluster).await;
        };
        tokio::join!(self.crash(), roll_back);
    }

    async fn seek(&self) {
        self.runs.lock().latest_seek = Some(Instant::now());
        let position = "earliest".into();
        let args = rpc::SeekSubscriberArgs { queue_name: "q".into(), subscriber: "s".into(), position, partitions: Vec::new() };
        self.command::<rpc::SeekSubscriber>(args).await;
    }

    /// Waits until every job is finished, and checks what holds after any fault.
    pub(super) async fn finish(&self) -> Result<(), Violation> {
        // A broker answers no command until it has a session again.
        sleep(SESSION_TIMEOUT).await;
        self.cluster.drained("q").await;
        self.runs.lock().check(self.jobs.iter().copied())
    }
}

/// Leaves between two jobs, after the worker has noticed a crash.
async fn drain(worker: &Worker) {
    sleep(Duration::from_secs(1)).await;
    while !worker.is_idle() {
        sleep(millis(1..10)).await;
    }
    worker.detach();
}

async fn lose_data(host: &Host) {
    let time = millis(50..1500);
    // The stall outlasts the connections, so nothing that it has held back arrives.
    let stall = time + Duration::from_millis(10);
    host.sending.begin(stall);
    if fastrand::bool() {
        host.receiving.begin(stall);
    }
    sleep(time).await;
    host.reset_connections();
}

fn key_of(number: u8) -> Vec<u8> {
    format!("key-{number}").into_bytes()
}

fn fails(label: Label) -> bool {
    label.key < KEYS && (label.number + 5 * u32::from(label.key)) % 23 == 22
}

fn message(label: Label) -> TMessage {
    let mut message = label.message(0);
    if fails(label) {
        message.topic = Some(FAILING_TASK.to_vec());
    }
    message
}
