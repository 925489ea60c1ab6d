//! Workers on jobs of every fate, an application that keeps asking about them, and an operator.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::JobId;
use hqueue_protocol::client::RpcClient;
use hqueue_protocol::generated::{TMessage, TPublishRequest, TTask};
use hqueue_protocol::rpc::{self, Method};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::truth::{Kind, Replay, Seen, Truth};
use crate::simulation::clients::consumer::ConsumerWith;
use crate::simulation::clients::worker::{JobHandler, Worker};
use crate::simulation::cluster::{Broker, Cluster, SESSION_TIMEOUT, address};
use crate::simulation::history::Label;
use crate::simulation::world::host::{Host, millis};
use crate::time::Moment;
use crate::wire::read_id;

const PARTITIONS: i16 = 2;
const KEYS: u8 = 6;
const JOBS_PER_ROUND: u32 = 10;
/// By then the workers have reported their results to the new owners. A seek would make those results void.
const RECOVERY: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// All brokers stop gracefully, and start again.
    Restart,
    RollingRestart,
    Crash,
    Failover,
    /// Excludes the optional topic, or includes it again.
    Filter,
    SeekBack,
    SeekForward,
    /// A seek back that leaves earlier jobs waiting.
    Replay,
    Redrive,
}

pub(super) struct Scene {
    cluster: Cluster,
    brokers: Vec<Broker>,
    truth: Arc<Mutex<Truth>>,
    is_filtered: bool,
    workers: Vec<Arc<Worker>>,
    clients: Vec<AbortOnDropHandle<()>>,
}

impl Scene {
    pub(super) async fn start(history: &str) -> Self {
        let (cluster, brokers) = Cluster::start().await;
        let ordering = fastrand::choice(["key", "key", "none", "partition"]).unwrap();
        tracing::info!(ordering);
        cluster.create("q", PARTITIONS.into(), &[("ordering", ordering), ("history", history)]).await;
        let truth = Arc::<Mutex<Truth>>::default();
        truth.lock().has_history = history == "ttl";
        let clients = vec![AbortOnDropHandle::new(tokio::spawn(keep_asking(cluster.clone(), Arc::clone(&truth))))];
        let mut scene = Self { cluster, brokers, truth, is_filtered: false, workers: Vec::new(), clients };
        scene.start_workers();
        scene
    }

    /// Returns while the workers are busy.
    pub(super) async fn add_jobs(&self) {
        let first = self.truth.lock().jobs.last().map_or(0, |(label, _)| label.number + 1);
        for key in 0..KEYS {
            let labels: Vec<_> = (first..first + JOBS_PER_ROUND).map(|number| Label { key, number }).collect();
            let message = |label: &Label| TMessage { topic: Some(Kind::of(*label).topic().into()), ..label.message(0) };
            let messages: Vec<_> = labels.iter().map(message).collect();
            let mut request = TPublishRequest::new(messages, None, vec![key], None, None, None, None, None, None, None, None);
            request.idempotency_key = Some(format!("{:?}", labels[0]).into());
            let result = self.insist::<rpc::Publish>(rpc::PublishArgs { queue_name: "q".into(), request }).await;
            for (label, id) in labels.into_iter().zip(result.ids.unwrap()) {
                let job = JobId::Stored { partition: result.partition_i_d.unwrap(), id: read_id(&id).unwrap() };
                self.truth.lock().jobs.push((label, job.to_string()));
            }
        }
        sleep(millis(100..1500)).await;
    }

    pub(super) async fn take(&mut self, step: Step) {
        tracing::info!(?step);
        if matches!(step, Step::Crash | Step::Failover) {
            self.truth.lock().crashes.push(Instant::now());
        }
        let began = Instant::now();
        let cluster = &self.cluster;
        // After a failover, the owners of the partitions that have not changed so far.
        let mut unchanged = Vec::new();
        match step {
            Step::Restart => {
                self.brokers = join_all(self.brokers.drain(..).map(|one| one.restart(cluster, millis(500..1500)))).await
            }
            Step::Crash => self.brokers = join_all(self.brokers.drain(..).map(|one| one.crash(cluster, millis(500..1500)))).await,
            Step::RollingRestart => {
                for broker in std::mem::take(&mut self.brokers) {
                    self.brokers.push(broker.restart(cluster, millis(500..1500)).await);
                    sleep(millis(500..3000)).await;
                }
            }
            Step::Failover => {
                let broker = self.brokers.remove(fastrand::usize(..self.brokers.len()));
                let stopped = address(broker.number).to_string().into_bytes();
                unchanged = self.owners().await.into_iter().map(|owner| Some(owner).filter(|owner| *owner != stopped)).collect();
                self.brokers.push(broker.crash(cluster, SESSION_TIMEOUT + millis(1000..3000)).await);
            }
            Step::Filter => return self.change_filter().await,
            Step::SeekForward => return self.seek("latest".to_owned(), false).await,
            Step::SeekBack | Step::Replay | Step::Redrive => return self.repeat(step).await,
        }
        let time = began..Instant::now() + RECOVERY;
        let mut staying: Vec<i16> = (0..PARTITIONS).collect();
        loop {
            let owners = if unchanged.is_empty() { Vec::new() } else { self.owners().await };
            let has_moved = |partition: &mut i16| {
                let former = unchanged.get(*partition as usize).and_then(Option::as_ref);
                former.is_none() || former != owners.get(*partition as usize)
            };
            self.truth.lock().takeovers.extend(staying.extract_if(.., has_moved).map(|partition| (partition, time.clone())));
            if staying.is_empty() || Instant::now() >= time.end {
                break;
            }
            sleep(millis(50..100)).await;
        }
        sleep_until(time.end).await;
    }

    async fn owners(&self) -> Vec<Vec<u8>> {
        self.insist::<rpc::GetQueueLocations>(rpc::GetQueueLocationsArgs { queue_name: "q".into() }).await
    }

    /// Workers choose the filter, so this is a deployment.
    async fn change_filter(&mut self) {
        for worker in self.workers.drain(..) {
            worker.detach();
        }
        self.is_filtered = !self.is_filtered;
        self.start_workers();
        sleep(RECOVERY).await;
    }

    fn start_workers(&mut self) {
        for _ in 0..2 {
            let worker = worker(&self.truth);
            if self.is_filtered {
                worker.set_topics(vec![Kind::Plain.topic().into(), Kind::Expiring.topic().into()]);
            }
            let host = Host::new(10 + u8::try_from(self.clients.len()).unwrap());
            self.clients.push(worker.spawn(&self.cluster, &host));
            self.workers.push(worker);
        }
    }

    async fn repeat(&self, step: Step) {
        self.truth.lock().repeated = Some(Instant::now() + Duration::from_secs(3600));
        if let Step::Redrive = step {
            let args = rpc::RedriveDeadLettersArgs { queue_name: "q".into(), subscriber: "s".into(), ids: Vec::new() };
            self.insist::<rpc::RedriveDeadLetters>(args).await;
        } else {
            let from_ms = Moment::now().0 - fastrand::i64(500..15_000);
            let began = Instant::now();
            self.seek(format!("{from_ms}:0"), matches!(step, Step::Replay)).await;
            self.truth.lock().replays.push(Replay { time: began..Instant::now(), from_ms });
        }
        self.truth.lock().repeated = Some(Instant::now());
    }

    async fn seek(&self, position: String, keep_waiting: bool) {
        self.truth.lock().has_skipped |= !keep_waiting;
        let args = rpc::MoveSubscriberArgs {
            queue_name: "q".into(),
            subscriber: "s".into(),
            position,
            partitions: Vec::new(),
            keep_waiting,
        };
        self.insist::<rpc::MoveSubscriber>(args).await;
    }

    async fn insist<M: Method>(&self, args: M::Args) -> M::Success {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            match self.cluster.client().call::<M>(&args).await {
                Ok(result) => return result,
                Err(error) => assert!(Instant::now() < deadline, "{} keeps failing: {error}", M::NAME),
            }
            sleep(millis(100..300)).await;
        }
    }

    /// Lets every job end, empties the brokers' memory with this step, and asks about all jobs.
    pub(super) async fn finish(mut self, last: Step) -> Seen {
        self.cluster.drained("q").await;
        self.take(last).await;
        self.cluster.drained("q").await;
        let client = self.cluster.client();
        let jobs = self.truth.lock().jobs.clone();
        for job in jobs {
            let state = ask(&client, &self.truth, &job).await;
            assert!(matches!(state.as_deref(), Some("succeeded" | "dead" | "skipped" | "unknown")), "{job:?} is {state:?}");
        }
        self.truth.lock().seen.clone()
    }
}

fn worker(truth: &Arc<Mutex<Truth>>) -> Arc<Worker> {
    let history = Arc::clone(&truth.lock().history);
    let truth = Arc::clone(truth);
    let handler: JobHandler = Box::new(move |label, _| {
        let time = if fastrand::u8(..50) == 0 { millis(300..6000) } else { millis(0..70) };
        (time, truth.lock().run(label, time))
    });
    let task = |kind: Kind| TTask::new(kind.topic().to_vec(), 2, 300, 600, None, (kind == Kind::Expiring).then_some(300), None);
    let tasks = [Kind::Plain, Kind::Expiring, Kind::Optional].map(task).into();
    Worker::new(ConsumerWith { queue: "q", history, handler }, 2, Some(tasks))
}

/// Asks mostly about the newest jobs, whose states are changing.
async fn keep_asking(cluster: Cluster, truth: Arc<Mutex<Truth>>) {
    let mut client = cluster.client();
    loop {
        sleep(millis(5..30)).await;
        let newest = if fastrand::u8(..4) == 0 { usize::MAX } else { usize::from(KEYS) * JOBS_PER_ROUND as usize };
        let job = fastrand::choice(truth.lock().jobs.iter().rev().take(newest)).cloned();
        if let Some(job) = job
            && ask(&client, &truth, &job).await.is_none()
        {
            client = cluster.client();
        }
    }
}

/// Returns `None` if the call has failed.
async fn ask(client: &RpcClient, truth: &Mutex<Truth>, (label, id): &(Label, String)) -> Option<String> {
    let subscriber = if fastrand::bool() { "s" } else { "" };
    let args = rpc::GetJobStatusArgs { queue_name: "q".into(), job_id: id.clone(), subscriber: subscriber.into() };
    let asked = Instant::now();
    let status = client.call::<rpc::GetJobStatus>(&args).await.ok()?;
    truth.lock().check(*label, asked, &status);
    status.state
}
