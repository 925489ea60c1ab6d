//! An application with three tasks on two workers, which Prometheus watches.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::generated::{TMessage, TPublishRequest, TPushFailure, TTask};
use hqueue_protocol::rpc;
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::prometheus::Prometheus;
use crate::simulation::clients::consumer::ConsumerWith;
use crate::simulation::clients::worker::{JobHandler, Worker};
use crate::simulation::cluster::{BROKERS, Broker, Cluster};
use crate::simulation::history::{Label, SharedHistory};
use crate::simulation::world::host::Host;

pub const QUICK: Duration = Duration::from_millis(100);
pub const SLOTS: u8 = 16;
const TOPICS: [&str; 3] = ["mail", "export", "code"];

#[derive(Clone, Copy)]
pub enum Task {
    /// It always has jobs, of which one in 50 fails once.
    Mail,
    Export,
    /// Its jobs expire after 10 s.
    Code,
}

/// How long an export takes, and whether it fails.
type Export = fn(Label) -> (Duration, bool);

pub struct Service {
    pub cluster: Cluster,
    pub prometheus: Prometheus,
    brokers: Vec<Broker>,
    export: Arc<Mutex<Export>>,
    clients: Vec<AbortOnDropHandle<()>>,
}

impl Service {
    pub async fn start() -> Self {
        let (cluster, brokers) = Cluster::start().await;
        brokers.iter().for_each(Broker::log_problems);
        cluster.create("jobs", BROKERS.into(), &[("ordering", "key"), ("max-attempts", "8")]).await;
        let export = Arc::new(Mutex::<Export>::new(|_| (QUICK, false)));
        let clients = [10, 11].map(|host| worker(Arc::clone(&export)).spawn(&cluster, &Host::new(host))).into();
        sleep(Duration::from_secs(20)).await;
        let mut service = Self { cluster, prometheus: Prometheus::new(), brokers, export, clients };
        service.keep_enqueueing(Task::Mail, Duration::from_secs(2));
        service
    }

    pub fn deploy(&self, export: Export) {
        *self.export.lock() = export;
    }

    pub async fn enqueue(&self, task: Task, jobs: u8) {
        for _ in 0..jobs {
            put(&self.cluster, "jobs", task, 0).await;
        }
    }

    pub fn keep_enqueueing(&mut self, task: Task, pause: Duration) {
        let cluster = self.cluster.clone();
        self.clients.push(AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                put(&cluster, "jobs", task, 0).await;
                sleep(pause).await;
            }
        })));
    }

    pub async fn run(&mut self, minutes: u64) {
        self.prometheus.scrape_for(minutes, &self.brokers).await;
    }

    /// Takes a minute for each broker.
    pub async fn restart_brokers(&mut self) {
        for _ in 0..BROKERS {
            let restart = self.brokers.remove(0).restart(&self.cluster, Duration::from_secs(20));
            let restart = async {
                let broker = Box::pin(restart).await;
                broker.log_problems();
                broker
            };
            let (broker, ()) = tokio::join!(restart, self.prometheus.scrape_for(1, &self.brokers));
            self.brokers.push(broker);
        }
    }

    pub async fn crash_brokers(&mut self) {
        self.brokers = join_all(self.brokers.drain(..).map(|broker| broker.crash(&self.cluster, Duration::from_secs(1)))).await;
        self.brokers.iter().for_each(Broker::log_problems);
    }

    /// The sentences of the problems in the cluster's status.
    pub async fn status(&self) -> String {
        let status = self.cluster.call::<rpc::ClusterStatus>(rpc::ClusterStatusArgs {}).await;
        status.problems.into_iter().flatten().filter_map(|problem| problem.text).collect::<Vec<_>>().join("\n")
    }

    /// The sum of a task's series over all brokers.
    pub async fn figure(&self, metric: &str, task: Task) -> u64 {
        let series = format!(r#"{metric}{{queue="jobs",subscriber="s",topic="{}"}} "#, TOPICS[task as usize]);
        let mut sum = 0;
        for broker in &self.brokers {
            sum += broker.metrics().await.lines().find_map(|line| line.strip_prefix(&series)?.parse::<u64>().ok()).unwrap_or(0);
        }
        sum
    }
}

fn worker(export: Arc<Mutex<Export>>) -> Arc<Worker> {
    let handler: JobHandler = Box::new(move |label, push| {
        let (time, fails) = if label.key == Task::Export as u8 {
            (*export.lock())(label)
        } else {
            (QUICK, label.key == Task::Mail as u8 && label.number % 50 == 49 && push.attempt <= Some(1))
        };
        (time, fails.then_some(TPushFailure::FAILED))
    });
    let task = |topic: &str| {
        // Some mail is then nearly always waiting for its retry, as in a busy application.
        let backoff_ms = (topic == "mail").then_some(120_000);
        let expires_ms = (topic == "code").then_some(10_000);
        TTask::new(Vec::from(topic), None, backoff_ms, backoff_ms, None, expires_ms, None)
    };
    let consumer = ConsumerWith { queue: "jobs", history: SharedHistory::default(), handler };
    Worker::new(consumer, SLOTS / 2, Some(TOPICS.map(task).into()))
}

/// The jobs of each task are numbered from 0, and take the partitions in turn.
pub async fn put(cluster: &Cluster, queue: &str, task: Task, padding: usize) {
    // Each run of a scenario has its own process.
    static NUMBERS: [AtomicU32; TOPICS.len()] = [const { AtomicU32::new(0) }; TOPICS.len()];
    let label = Label { key: task as u8, number: NUMBERS[task as usize].fetch_add(1, Relaxed) };
    let headers = [("hq-key".to_owned(), format!("{label:?}").into_bytes())].into();
    let message = TMessage { topic: Some(TOPICS[task as usize].into()), headers: Some(headers), ..label.message(padding) };
    let partition = i16::try_from(label.number % u32::from(BROKERS)).unwrap();
    let request = TPublishRequest::new(vec![message], partition, None, None, None, None, None, None, None, None, None);
    let args = rpc::PublishArgs { queue_name: queue.into(), request };
    while cluster.client().with_call_timeout(Duration::from_secs(2)).call::<rpc::Publish>(&args).await.is_err() {
        sleep(QUICK).await;
    }
}
