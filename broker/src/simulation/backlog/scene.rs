//! Workers on a mix of tasks, an operator, and a monitor that keeps asking for the backlog.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::generated::{TMessage, TPublishRequest, TPushFailure, TQueueSpec, TSubscriberSpec, TTask};
use hqueue_protocol::rpc;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::truth::{BACKOFF, Checks, Job, RECOUNT, RECOVERY, Run, TASKS, TRANSIT, TTL, Truth};
use crate::simulation::clients::consumer::ConsumerWith;
use crate::simulation::clients::worker::{JobHandler, Worker};
use crate::simulation::cluster::{Broker, Cluster, SESSION_TIMEOUT};
use crate::simulation::history::Label;
use crate::simulation::world::host::{Host, millis};
use crate::time::Moment;

const KEYS: u8 = 8;
const LONGEST_JOB: Duration = Duration::from_secs(5);
/// Stands for an event that has not ended.
const FAR: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Crash,
    Failover,
    Restart,
    /// The workers leave, until a part of the backlog has expired.
    Expiry,
    SeekBack,
    SeekForward,
}

pub(super) struct Scene {
    cluster: Cluster,
    brokers: Vec<Broker>,
    truth: Arc<Mutex<Truth>>,
    workers: Vec<Arc<Worker>>,
    clients: Vec<AbortOnDropHandle<()>>,
}

impl Scene {
    pub(super) async fn start() -> Self {
        let (cluster, brokers) = Cluster::start().await;
        let ttl_seconds = TTL.as_secs().try_into().ok();
        let spec = TQueueSpec { name: Some("q".into()), partitions: Some(2), ttl_seconds, ..TQueueSpec::default() };
        cluster.call::<rpc::CreateQueue>(rpc::CreateQueueArgs { spec }).await;
        let (ordering, per_key) = fastrand::choice([("key", "1"), ("key", "1"), ("key", "3"), ("none", "1")]).unwrap();
        tracing::info!(ordering, per_key);
        let options = [("ordering", ordering), ("concurrency-per-key", per_key), ("give-up-after", "never")];
        let options = Some(options.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        let spec =
            TSubscriberSpec { name: Some("s".into()), start_position: Some("earliest".into()), options, ..Default::default() };
        cluster.call::<rpc::AddSubscriber>(rpc::AddSubscriberArgs { queue_name: "q".into(), spec }).await;
        let truth = Arc::<Mutex<Truth>>::default();
        // A new queue's partitions may still move.
        truth.lock().takeover = Some(Instant::now());
        let clients = vec![AbortOnDropHandle::new(tokio::spawn(keep_asking(cluster.clone(), Arc::clone(&truth))))];
        let mut scene = Self { cluster, brokers, truth, workers: Vec::new(), clients };
        scene.start_workers();
        sleep(RECOVERY + RECOUNT).await;
        scene
    }

    /// Returns while the workers are busy.
    pub(super) async fn add_jobs(&self) {
        for _ in 0..fastrand::usize(8..16) {
            self.put(fastrand::u8(..KEYS), fastrand::usize(1..8)).await;
            sleep(millis(0..400)).await;
        }
    }

    async fn put(&self, key: u8, count: usize) {
        let first = self.truth.lock().jobs.len();
        let now = Instant::now();
        let mut messages = Vec::new();
        for number in first..first + count {
            let task = fastrand::usize(..TASKS.len());
            self.truth.lock().jobs.push(Job {
                task,
                key,
                put: now..now + FAR,
                runs: Vec::new(),
                is_skipped: false,
                is_in_doubt: false,
            });
            let label = Label { key, number: number.try_into().unwrap() };
            messages.push(TMessage { topic: Some(TASKS[task].into()), ..label.message(0) });
        }
        let request = TPublishRequest::new(messages, None, vec![key], None, None, None, None, None, None, None, None);
        self.cluster.call::<rpc::Publish>(rpc::PublishArgs { queue_name: "q".into(), request }).await;
        for job in &mut self.truth.lock().jobs[first..] {
            job.put.end = Instant::now();
        }
    }

    pub(super) async fn take(&mut self, step: Step) {
        tracing::info!(?step);
        match step {
            Step::Crash | Step::Failover | Step::Restart => self.change_owners(step).await,
            Step::Expiry => self.let_jobs_expire().await,
            Step::SeekBack => self.seek(Some(millis(1000..40_000))).await,
            Step::SeekForward => self.seek(None).await,
        }
        sleep(RECOUNT).await;
    }

    async fn change_owners(&mut self, step: Step) {
        self.truth.lock().takeover = Some(Instant::now() + FAR);
        let cluster = &self.cluster;
        if let Step::Failover = step {
            let broker = self.brokers.remove(fastrand::usize(..self.brokers.len()));
            self.brokers.push(broker.crash(cluster, SESSION_TIMEOUT + millis(1000..3000)).await);
        } else if let Step::Crash = step {
            self.brokers = join_all(self.brokers.drain(..).map(|one| one.crash(cluster, millis(500..1500)))).await;
        } else {
            self.brokers = join_all(self.brokers.drain(..).map(|one| one.restart(cluster, millis(500..1500)))).await;
        }
        self.truth.lock().takeover = Some(Instant::now());
        sleep(RECOVERY).await;
    }

    async fn let_jobs_expire(&mut self) {
        for worker in self.workers.drain(..) {
            worker.detach();
        }
        // A crash would repeat the jobs that have just finished, since their workers are gone.
        sleep(LONGEST_JOB + RECOVERY).await;
        self.add_jobs().await;
        if fastrand::bool() {
            self.change_owners(Step::Crash).await;
        }
        sleep(TTL / 2).await;
        self.add_jobs().await;
        sleep(TTL / 2 + RECOUNT).await;
        self.start_workers();
    }

    /// Moves the subscriber this far into the past, or else to the end.
    async fn seek(&self, back: Option<Duration>) {
        let began = Instant::now();
        self.truth.lock().seek = Some(began + FAR);
        let position = back.map(|back| format!("{}:0", Moment::now().0 - i64::try_from(back.as_millis()).unwrap()));
        let position = position.unwrap_or_else(|| "latest".to_owned());
        let args = rpc::MoveSubscriberArgs {
            queue_name: "q".into(),
            subscriber: "s".into(),
            position,
            partitions: Vec::new(),
            keep_waiting: false,
        };
        self.cluster.call::<rpc::MoveSubscriber>(args).await;
        let mut truth = self.truth.lock();
        truth.seek = Some(Instant::now());
        let target = back.map_or(began + FAR, |back| began - back);
        let rounding = Duration::from_millis(2);
        for job in &mut truth.jobs {
            let is_at_target = job.put.start < target + rounding && target < job.put.end + rounding;
            // A run that overlaps the seek may count as the repeat.
            job.runs.retain(|run| run.time.end + TRANSIT >= began);
            job.is_skipped = job.put.end < target;
            job.is_in_doubt = is_at_target || !(job.is_skipped || job.runs.is_empty());
        }
    }

    fn start_workers(&mut self) {
        self.truth.lock().workers_started = Some(Instant::now());
        for _ in 0..2 {
            let worker = worker(&self.truth);
            let host = Host::new(10 + u8::try_from(self.clients.len()).unwrap());
            self.clients.push(worker.spawn(&self.cluster, &host));
            self.workers.push(worker);
        }
    }

    pub(super) async fn finish(self) -> Checks {
        self.cluster.drained("q").await;
        sleep(RECOUNT).await;
        self.truth.lock().checks
    }
}

/// Of ten jobs, one fails once and one always. A few are long.
fn worker(truth: &Arc<Mutex<Truth>>) -> Arc<Worker> {
    let truth = Arc::clone(truth);
    let handler: JobHandler = Box::new(move |label, push| {
        let time = if fastrand::u8(..12) == 0 { LONGEST_JOB.mul_f64(fastrand::f64()) } else { millis(0..600) };
        let has_failed = label.number % 10 == 0 || (label.number % 10 == 5 && push.attempt == Some(1));
        let is_last = !has_failed || push.last_attempt == Some(true);
        let now = Instant::now();
        truth.lock().add_run(label.number as usize, Run { time: now..now + time, has_failed, is_last });
        (time, has_failed.then_some(TPushFailure::FAILED))
    });
    let backoff_ms = i64::try_from(BACKOFF.as_millis()).unwrap();
    let tasks = TASKS.map(|name| TTask::new(name.as_bytes().to_vec(), 2, backoff_ms / 2, backoff_ms, None, None, None));
    Worker::new(ConsumerWith { queue: "q", history: Arc::default(), handler }, 2, Some(tasks.into()))
}

async fn keep_asking(cluster: Cluster, truth: Arc<Mutex<Truth>>) {
    let args = rpc::SubscriberStatusArgs { queue_name: "q".into(), subscriber: "s".into() };
    let mut client = cluster.client();
    loop {
        sleep(millis(50..600)).await;
        let asked = Instant::now();
        match client.call::<rpc::SubscriberStatus>(&args).await {
            Ok(status) => status.subscriptions.iter().flatten().for_each(|status| truth.lock().check(asked, status)),
            Err(_) => client = cluster.client(),
        }
    }
}
