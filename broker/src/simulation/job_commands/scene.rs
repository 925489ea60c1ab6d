//! A queue of tasks, its workers, and the calls that the scenarios make.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::{TMessage, TPublishRequest, TQueueChanges, TQueueSpec, TSubscriberSpec};
use hqueue_protocol::rpc::{self, Method};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::job::{Job, Plan, What, state_and_reason, tasks};
use crate::simulation::clients::consumer::ConsumerWith;
use crate::simulation::clients::worker::{JobHandler, Worker};
use crate::simulation::cluster::{Broker, Cluster};
use crate::simulation::history::{Label, SharedHistory};
use crate::simulation::world::host::{Host, millis};
use crate::subscription::TASK_SUBSCRIBER;
use crate::time::Moment;
use crate::wire::read_id;

pub(super) const TTL_SECONDS: i64 = 86_400;
/// Several failovers fit into this time.
const PATIENCE: Duration = Duration::from_secs(60);
/// Longer than `worker-timeout`, after which a new owner no longer waits for reports.
const SETTLE_TIME: Duration = Duration::from_secs(35);

pub(super) struct Scene {
    pub(super) cluster: Cluster,
    /// A job's number is its index.
    pub(super) jobs: Arc<Mutex<Vec<Job>>>,
    pub(super) history: SharedHistory,
    pub(super) workers: Vec<(Arc<Host>, AbortOnDropHandle<()>)>,
    /// Wakes its waiters when a command has been applied, so that a fault can follow at once.
    pub(super) applied: Notify,
}

impl Scene {
    pub(super) async fn start(partitions: i32, concurrency_per_key: u8) -> (Self, Vec<Broker>) {
        let (cluster, brokers) = Cluster::start().await;
        let spec = TQueueSpec {
            name: Some("q".into()),
            partitions: Some(partitions),
            ttl_seconds: Some(TTL_SECONDS),
            ..TQueueSpec::default()
        };
        cluster.call::<rpc::CreateQueue>(rpc::CreateQueueArgs { spec }).await;
        let scene = Self {
            cluster,
            jobs: Arc::default(),
            history: SharedHistory::default(),
            workers: Vec::new(),
            applied: Notify::new(),
        };
        scene.add_subscriber("earliest", concurrency_per_key).await;
        (scene, brokers)
    }

    pub(super) async fn add_subscriber(&self, position: &str, concurrency_per_key: u8) {
        let concurrency = concurrency_per_key.to_string();
        let options = [("give-up-after", "never"), ("history", "ttl"), ("concurrency-per-key", &concurrency)];
        let spec = TSubscriberSpec {
            name: Some(TASK_SUBSCRIBER.into()),
            start_position: Some(position.into()),
            options: Some(options.map(|(name, value)| (name.to_owned(), value.to_owned())).into()),
            ..TSubscriberSpec::default()
        };
        self.cluster.call::<rpc::AddSubscriber>(rpc::AddSubscriberArgs { queue_name: "q".into(), spec }).await;
    }

    pub(super) fn start_workers(&mut self) {
        for host in [10, 11].map(Host::new) {
            self.workers.push((Arc::clone(&host), self.spawn_worker(&host)));
        }
    }

    /// Starts a worker again whenever a job has killed it. It never returns.
    pub(super) async fn supervise_worker(&self, number: u8) {
        loop {
            let host = Host::new(number);
            let _worker = self.spawn_worker(&host);
            host.crashed.cancelled().await;
            sleep(millis(100..2000)).await;
        }
    }

    fn spawn_worker(&self, host: &Arc<Host>) -> AbortOnDropHandle<()> {
        let jobs = Arc::clone(&self.jobs);
        let crashed = host.crashed.clone();
        let started = Mutex::new(BTreeSet::new());
        let handler: JobHandler = Box::new(move |label, push| {
            let message = push.messages.iter().flatten().find(|message| Label::of(message) == label).unwrap();
            let mut jobs = jobs.lock();
            let job = &mut jobs[label.number as usize];
            job.set_place(push.partition_i_d.unwrap(), read_id(message.id.as_ref().unwrap()).unwrap());
            let (plan, failure) = (job.plan, job.run());
            started.lock().insert(label.number as usize);
            if plan.crashes && failure.is_some() {
                crashed.cancel();
                started.lock().iter().for_each(|number| jobs[*number].note(What::MayHaveLostWorker, Moment::now()));
                return (PATIENCE, None);
            }
            (plan.run_time, failure)
        });
        let worker = Worker::new(ConsumerWith { queue: "q", history: Arc::clone(&self.history), handler }, 2, Some(tasks()));
        worker.set_subscriber(TASK_SUBSCRIBER);
        worker.spawn(&self.cluster, host)
    }

    /// Returns the job's number.
    pub(super) async fn put(&self, plan: Plan) -> usize {
        let number = self.jobs.lock().len();
        self.jobs.lock().push(Job::new(plan));
        let label = Label { key: 0, number: number.try_into().unwrap() };
        let messages = vec![TMessage { topic: Some(plan.task.into()), ..label.message(0) }];
        let key = plan.key.map(Vec::from);
        let unique = number.to_string().into_bytes();
        let request = TPublishRequest::new(messages, None, key, unique, None, plan.delay_ms, None, None, None, None, None);
        let result = self.insist::<rpc::Publish>(rpc::PublishArgs { queue_name: "q".into(), request }).await;
        let job = &mut self.jobs.lock()[number];
        job.id = result.handle;
        if let Some(id) = result.ids.iter().flatten().next().map(|id| read_id(id).unwrap()) {
            job.set_place(result.partition_i_d.unwrap(), id);
            job.id = job.stored_id.clone();
        }
        number
    }

    pub(super) fn id_of(&self, number: usize) -> String {
        self.jobs.lock()[number].id.clone().unwrap()
    }

    pub(super) fn note(&self, number: usize, what: What, began: Moment) {
        self.jobs.lock()[number].note(what, began);
    }

    pub(super) fn note_where(&self, what: &What, began: Moment, is_affected: impl Fn(&Job) -> bool) {
        self.jobs.lock().iter_mut().filter(|job| is_affected(job)).for_each(|job| job.note(what.clone(), began));
    }

    /// Returns the text of a [`What::Status`].
    pub(super) async fn status(&self, number: usize) -> String {
        let status = self.ask(number).await;
        if status.starts_with("unknown") && self.jobs.lock()[number].rename() { self.ask(number).await } else { status }
    }

    async fn ask(&self, number: usize) -> String {
        let began = Moment::now();
        let args =
            rpc::GetJobStatusArgs { queue_name: "q".into(), job_id: self.id_of(number), subscriber: TASK_SUBSCRIBER.into() };
        let status = state_and_reason(&self.insist::<rpc::GetJobStatus>(args).await);
        self.note(number, What::Status(status.clone()), began);
        status
    }

    pub(super) async fn set_ttl(&self, seconds: i64) {
        let changes = TQueueChanges::new(None, seconds, None, None, None, None, None);
        self.insist::<rpc::AlterQueue>(rpc::AlterQueueArgs { queue_name: "q".into(), changes, dry_run: false }).await;
    }

    /// Returns when no job changes its state any more, apart from the scheduled ones of the next day.
    pub(super) async fn pause(&self) {
        let args = rpc::PauseSubscriberArgs { queue_name: "q".into(), subscriber: TASK_SUBSCRIBER.into() };
        self.insist::<rpc::PauseSubscriber>(args).await;
        sleep(SETTLE_TIME).await;
    }

    /// Ends the pause, and waits for a lag of 0.
    pub(super) async fn drain(&self) {
        let args = rpc::UnpauseSubscriberArgs { queue_name: "q".into(), subscriber: TASK_SUBSCRIBER.into() };
        self.insist::<rpc::UnpauseSubscriber>(args).await;
        // A key can have a minute of long jobs, each of which runs several times.
        self.cluster.drained_within("q", Duration::from_secs(600)).await;
    }

    /// Repeats a call through random brokers until it succeeds.
    pub(super) async fn insist<M: Method>(&self, args: M::Args) -> M::Success {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.cluster.client().call::<M>(&args).await {
                Ok(result) => return result,
                Err(error) => assert!(Instant::now() < deadline, "{} keeps failing: {error}", M::NAME),
            }
            sleep(millis(100..500)).await;
        }
    }
}
