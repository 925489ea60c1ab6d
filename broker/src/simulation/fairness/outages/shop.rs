//! An application whose tasks can be broken, and a log of every run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::client::RpcClient;
use hqueue_protocol::generated::{TFetch, TPushFailure, TTask};
use hqueue_protocol::rpc;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::simulation::clients::consumer::ConsumerWith;
use crate::simulation::clients::worker::{JobHandler, Worker};
use crate::simulation::cluster::Cluster;
use crate::simulation::fairness::scene::{FIRST_HOST, put, topic};
use crate::simulation::fairness::workload::Job;
use crate::simulation::history::Label;
use crate::simulation::world::host::Host;

#[derive(Default)]
pub(super) struct State {
    /// The jobs of these tasks fail.
    pub(super) broken: BTreeSet<usize>,
    pub(super) failing_time: Duration,
    /// This job succeeds all the same.
    pub(super) lucky: Option<usize>,
    /// A job's `start` is that of its successful run.
    pub(super) jobs: Vec<Job>,
    /// When each job has failed, by its index.
    pub(super) failures: BTreeMap<usize, Vec<Duration>>,
    /// The failures that a worker would log as final.
    pub(super) final_failures: usize,
}

pub(super) struct Shop<'a> {
    pub(super) state: Arc<Mutex<State>>,
    /// The policy of every task of the next workers.
    pub(super) retry_min: Option<Duration>,
    pub(super) attempts: Option<i32>,
    /// The times of the jobs count from here.
    pub(super) began: Instant,
    cluster: &'a Cluster,
    brokers: u8,
    partitions: u16,
    workers: Vec<AbortOnDropHandle<()>>,
}

impl State {
    fn run(&mut self, index: usize, is_last: bool, now: Duration) -> (Duration, Option<TPushFailure>) {
        let job = &mut self.jobs[index];
        if self.broken.contains(&job.task) && self.lucky != Some(index) {
            self.failures.entry(index).or_default().push(now);
            self.final_failures += usize::from(is_last);
            return (self.failing_time, Some(TPushFailure::FAILED));
        }
        job.start.get_or_insert(now);
        (job.length, None)
    }
}

impl<'a> Shop<'a> {
    pub(super) fn new(cluster: &'a Cluster, brokers: u8, partitions: u16) -> Self {
        Self {
            state: Arc::default(),
            retry_min: None,
            attempts: None,
            began: Instant::now(),
            cluster,
            brokers,
            partitions,
            workers: Vec::new(),
        }
    }

    pub(super) fn add_worker(&mut self, slots: u8, tasks: impl IntoIterator<Item = usize>) {
        let state = Arc::clone(&self.state);
        let began = self.began;
        let handler: JobHandler = Box::new(move |label, push| {
            state.lock().run(label.number as usize, push.last_attempt == Some(true), began.elapsed())
        });
        let consumer = ConsumerWith { queue: "q", history: Arc::default(), handler };
        let retry_min_ms = self.retry_min.map(|wait| i64::try_from(wait.as_millis()).unwrap());
        let tasks =
            tasks.into_iter().map(|task| TTask::new(topic(task), self.attempts, retry_min_ms, None, None, None, None)).collect();
        let host = Host::new(FIRST_HOST + u8::try_from(self.workers.len()).unwrap());
        self.workers.push(Worker::new(consumer, slots, Some(tasks)).spawn_for(0..self.brokers, self.cluster, &host));
    }

    pub(super) fn set_broken(&self, tasks: impl IntoIterator<Item = usize>) {
        self.state.lock().broken = tasks.into_iter().collect();
    }

    /// Returns the index of the first job.
    pub(super) async fn put(&self, jobs: &[Job]) -> usize {
        let first = self.state.lock().jobs.len();
        self.state.lock().jobs.extend(jobs);
        let clients: Vec<RpcClient> = (0..self.partitions).map(|_| self.cluster.client_of(0)).collect();
        put(&clients, first, jobs).await;
        first
    }

    pub(super) fn has_run(&self, index: usize) -> bool {
        self.state.lock().jobs[index].start.is_some()
    }

    pub(super) fn failures(&self) -> usize {
        self.state.lock().failures.values().map(Vec::len).sum()
    }

    /// The indexes of the jobs that are dead letters.
    pub(super) async fn letters(&self) -> Vec<usize> {
        let what = TFetch { position: Some("earliest".into()), max_messages: Some(1000), ..TFetch::default() };
        let args = rpc::FetchArgs { queue_name: "q.dlq".into(), partition: 0, what };
        // The first letter creates the queue.
        let Ok(fetched) = self.cluster.client_of(0).call::<rpc::Fetch>(&args).await else { return Vec::new() };
        fetched.messages.unwrap().iter().map(|letter| Label::of(letter).number as usize).collect()
    }

    /// Ends the outage, and checks that every job but the dead letters then runs.
    pub(super) async fn recover(&self) -> Vec<usize> {
        self.set_broken([]);
        for job in &mut self.state.lock().jobs {
            job.length = Duration::ZERO;
        }
        // The longest backoff by default is a minute.
        for _ in 0..30 {
            sleep(Duration::from_secs(3)).await;
            let letters = self.letters().await;
            if self.state.lock().jobs.iter().filter(|job| job.start.is_none()).count() == letters.len() {
                return letters;
            }
        }
        panic!("jobs are still waiting after the outage");
    }
}
