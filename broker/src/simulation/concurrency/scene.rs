//! A cluster with workers, and the things that happen to it. Each of them is entered in the referee.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::paths;
use hqueue_protocol::client::RpcClient;
use hqueue_protocol::rpc::{self, Method};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::policies::Tasks;
use super::referee::{Referee, WORKER_TIMEOUT};
use super::sources::{Limits, SOURCES, request};
use super::violation::Violation;
use crate::simulation::clients::consumer::ConsumerWith;
use crate::simulation::clients::worker::{DEFERRAL, JobHandler, Worker};
use crate::simulation::cluster::{BROKERS, Broker, Cluster, SESSION_TIMEOUT, address, name};
use crate::simulation::history::{Label, SharedHistory};
use crate::simulation::world::host::{Host, millis};

/// With a new owner or a new ordering, a partition gives the workers 3 s to name their jobs, and then stores a new epoch.
const ADOPTION: Duration = Duration::from_millis(3200);
/// Before that, a new ordering gives the jobs a second to finish. Its start and its end are each noticed within 250 ms.
const RELEASE: Duration = Duration::from_millis(1500);
/// New options have reached every broker after this long, and the batches that were sent before have ended.
const PROPAGATION: Duration = Duration::from_secs(1);
/// A third of the time for which a slot may be free.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// No more jobs are put beyond this, so that they can be finished within `MAX_DRAIN` even under a limit of 1.
const MAX_BACKLOG: usize = 80;
const MAX_DRAIN: Duration = Duration::from_secs(400);
/// The hosts before this one are left to the brokers.
const FIRST_WORKER_HOST: u8 = 10;

struct Process {
    number: usize,
    host: Arc<Host>,
    worker: Arc<Worker>,
    _task: AbortOnDropHandle<()>,
}

pub(super) struct Scene {
    cluster: Cluster,
    client: Mutex<Arc<RpcClient>>,
    partitions: i16,
    referee: Arc<Mutex<Referee>>,
    puts: Cell<u32>,
    history: SharedHistory,
    workers: Mutex<Vec<Process>>,
}

impl Scene {
    pub(super) async fn start(limits: Limits, workers: Vec<Tasks>) -> (Self, Vec<Broker>) {
        let (cluster, brokers) = Cluster::start().await;
        let partitions = limits.ordering.choose_partitions();
        // A failed job waits no longer than a deferred one.
        let wait = format!("{}s", DEFERRAL.as_secs());
        let worker_timeout = format!("{}s", WORKER_TIMEOUT.as_secs());
        let options = [
            ("ordering", limits.ordering.name()),
            ("worker-timeout", &worker_timeout),
            ("retry-min", &wait),
            ("retry-max", &wait),
            ("max-attempts", "100"),
        ];
        cluster.create("q", partitions.into(), &options).await;
        let history = SharedHistory::default();
        let referee = Arc::new(Mutex::new(Referee::new(limits, Arc::clone(&history))));
        let client = Mutex::new(Arc::new(cluster.client()));
        let scene = Self { cluster, client, partitions, referee, puts: Cell::new(0), history, workers: Mutex::default() };
        for tasks in workers {
            scene.start_worker(tasks);
        }
        scene.set_options(limits).await;
        sleep(ADOPTION).await;
        (scene, brokers)
    }

    /// Runs the script until it ends or the referee has a violation.
    pub(super) async fn check(&self, script: impl Future<Output = ()>) -> Result<(), Violation> {
        let checks = async {
            while self.referee.lock().violation.is_none() {
                sleep(CHECK_INTERVAL).await;
                self.referee.lock().check_slots();
            }
        };
        tokio::select! {
            () = script => {}
            () = checks => {}
            () = self.follow_owners() => {}
        }
        self.referee.lock().violation.clone().map_or(Ok(()), Err)
    }

    fn unfinished(&self) -> usize {
        self.referee.lock().unfinished()
    }

    pub(super) fn start_worker(&self, tasks: Tasks) {
        let slots = fastrand::u8(2..7);
        let number = self.referee.lock().add_worker(slots, tasks.clone());
        tracing::info!(worker = number, slots, ?tasks, "a worker starts");
        let referee = Arc::clone(&self.referee);
        let handler: JobHandler = Box::new(move |label, push| referee.lock().begin(number, label, push.last_attempt));
        let consumer = ConsumerWith { queue: "q", history: Arc::clone(&self.history), handler };
        let worker = Worker::new(consumer, slots, tasks.registration());
        let host = Host::new(FIRST_WORKER_HOST + u8::try_from(number).unwrap());
        let task = worker.spawn(&self.cluster, &host);
        self.workers.lock().push(Process { number, host, worker, _task: task });
    }

    /// A graceful stop begins with a drain, which is too short for some jobs.
    pub(super) async fn stop_a_worker(&self, is_graceful: bool) {
        let Some(index) = fastrand::choice(0..self.workers.lock().len()) else { return };
        let process = self.workers.lock().swap_remove(index);
        self.referee.lock().close_slots(process.number);
        if is_graceful {
            tracing::info!(worker = process.number, "a worker drains");
            process.worker.detach();
            sleep(millis(500..2000)).await;
        }
        tracing::info!(worker = process.number, "a worker ends");
        process.host.crashed.cancel();
        self.referee.lock().lose_worker(process.number);
    }

    pub(super) async fn pause(&self, topic: &'static str) {
        tracing::info!(topic, "a task is paused");
        self.referee.lock().paused_tasks.entry(topic).or_insert(false);
        let args = rpc::PauseTopicsArgs { queue_name: "q".into(), subscriber: "s".into(), topics: vec![topic.into()] };
        self.call::<rpc::PauseTopics>(args).await;
        sleep(PROPAGATION).await;
        self.referee.lock().paused_tasks.insert(topic, true);
    }

    pub(super) async fn unpause(&self, topic: &'static str) {
        tracing::info!(topic, "a task is unpaused");
        self.referee.lock().paused_tasks.entry(topic).and_modify(|is_known| *is_known = false);
        let args = rpc::UnpauseTopicsArgs { queue_name: "q".into(), subscriber: "s".into(), topics: vec![topic.into()] };
        self.call::<rpc::UnpauseTopics>(args).await;
        self.referee.lock().paused_tasks.remove(topic);
    }

    pub(super) async fn put_some(&self) {
        for _ in 0..6 {
            if self.unfinished() < MAX_BACKLOG {
                self.put(fastrand::usize(..SOURCES.len()), fastrand::usize(1..10)).await;
            }
        }
    }

    pub(super) async fn put(&self, source: usize, count: usize) {
        let ordering = self.referee.lock().limits.ordering;
        for _ in 0..count {
            self.puts.set(self.puts.get() + 1);
            let label = Label { key: source.try_into().unwrap(), number: self.puts.get() };
            self.referee.lock().add_job(label);
            self.call::<rpc::Publish>(rpc::PublishArgs { queue_name: "q".into(), request: request(label, ordering) }).await;
        }
    }

    pub(super) async fn change(&self, limits: Limits) {
        let former = std::mem::replace(&mut self.referee.lock().limits, limits);
        self.set_options(limits).await;
        if !limits.orders_like(former) {
            self.referee.lock().allow_pause(RELEASE + ADOPTION);
        }
        sleep(PROPAGATION).await;
        self.referee.lock().former_limits = limits;
    }

    /// Tells only the brokers.
    pub(super) async fn set_options(&self, limits: Limits) {
        tracing::info!(?limits, "the options change");
        let args = rpc::SetSubscriberArgs { queue_name: "q".into(), subscriber: "s".into(), options: limits.options().into() };
        self.call::<rpc::SetSubscriber>(args).await;
    }

    pub(super) async fn stop_an_owner(&self, brokers: &mut Vec<Broker>, is_graceful: bool) {
        let owner = fastrand::choice(self.owners().await).unwrap();
        let Some(index) = brokers.iter().position(|broker| address(broker.number).to_string().as_bytes() == owner) else {
            return;
        };
        let broker = brokers.swap_remove(index);
        let downtime = millis(0..5000);
        tracing::info!(broker = broker.number, is_graceful, ?downtime, "an owner stops");
        if is_graceful {
            self.referee.lock().allow_pause(ADOPTION);
            brokers.push(broker.restart(&self.cluster, downtime).await);
        } else {
            self.referee.lock().allow_pause(SESSION_TIMEOUT + ADOPTION);
            self.referee.lock().note_crash();
            brokers.push(broker.crash(&self.cluster, downtime).await);
        }
    }

    pub(super) async fn move_a_partition(&self) {
        let partition = fastrand::i16(0..self.partitions);
        let broker = name(fastrand::u8(..BROKERS));
        tracing::info!(partition, broker, "a partition moves");
        self.referee.lock().allow_pause(ADOPTION);
        let args = rpc::MovePartitionArgs { queue_name: "q".into(), partition, broker };
        drop(self.cluster.client().call::<rpc::MovePartition>(&args).await);
    }

    pub(super) async fn redrive(&self) {
        tracing::info!("the dead letters are redriven");
        let args = rpc::RedriveDeadLettersArgs { queue_name: "q".into(), subscriber: "s".into(), ids: Vec::new() };
        let client = self.cluster.client();
        self.referee.lock().attempts.begin_redrive();
        while client.call::<rpc::RedriveDeadLetters>(&args).await.is_ok_and(|step| step.more == Some(true)) {}
        self.referee.lock().attempts.end_redrive();
    }

    /// Waits for all jobs, and checks how they have ended.
    pub(super) async fn drain(&self) {
        let deadline = Instant::now() + MAX_DRAIN;
        while self.unfinished() > 0 && Instant::now() < deadline {
            sleep(CHECK_INTERVAL).await;
        }
        self.cluster.drained("q").await;
        // That queue is created for the first dead letter.
        let locations = rpc::GetQueueLocationsArgs { queue_name: "q.dlq".into() };
        let has_letters = self.cluster.client().call::<rpc::GetQueueLocations>(&locations).await.is_ok();
        let letters = if has_letters { self.cluster.stored("q.dlq").await } else { Vec::new() };
        self.referee.lock().check_ends(&letters.iter().map(Label::of).collect::<Vec<_>>());
    }

    /// The balancer also moves partitions, at times of its own. Pushes stop at the new assignment, before the owner changes.
    async fn follow_owners(&self) {
        let assignment = || self.cluster.ensemble.lock().unwrap().get(&paths::assignment("q")).map(|node| node.payload);
        let mut known = (self.owners().await, assignment());
        loop {
            sleep(CHECK_INTERVAL).await;
            let owners = (self.owners().await, assignment());
            if owners != known {
                tracing::info!("the owners have changed");
                self.referee.lock().allow_pause(ADOPTION);
                known = owners;
            }
        }
    }

    async fn owners(&self) -> Vec<Vec<u8>> {
        self.call::<rpc::GetQueueLocations>(rpc::GetQueueLocationsArgs { queue_name: "q".into() }).await
    }

    /// Repeats a call through any broker until it succeeds.
    async fn call<M: Method>(&self, args: M::Args) -> M::Success {
        loop {
            let client = Arc::clone(&self.client.lock());
            match client.call::<M>(&args).await {
                Ok(reply) => return reply,
                Err(error) => tracing::info!(%error, "{} is repeated", M::NAME),
            }
            *self.client.lock() = Arc::new(self.cluster.client());
            sleep(millis(50..150)).await;
        }
    }
}
