//! Runs a workload on a real broker. There is only one, because each broker shares out slots on its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::client::RpcClient;
use hqueue_protocol::generated::{TMessage, TQueueSpec, TSubscriberSpec, TTask};
use hqueue_protocol::key::KEY_HEADER;
use hqueue_protocol::rpc;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::receiver::{self, Handler};
use super::workload::{Consumers, Job, UNLIMITED, Workload};
use crate::simulation::clients::consumer::ConsumerWith;
use crate::simulation::clients::worker::{JobHandler, Worker};
use crate::simulation::cluster::{Broker, Cluster};
use crate::simulation::history::Label;
use crate::simulation::world::host::Host;

/// The consumers have attached after this long, and the partitions have given them their 3 s to name running jobs.
pub(super) const WARM_UP: Duration = Duration::from_secs(5);
/// The hosts before this one are left to the brokers.
pub(super) const FIRST_HOST: u8 = 10;

/// Returns the workload with the times at which its jobs were put and started. `options` are added to the subscriber's.
pub(super) async fn run(workload: Workload, options: &[(&str, &str)]) -> Workload {
    let cluster = Cluster::default();
    let _broker = Broker::start_alone(&cluster).await;
    let clients: Vec<_> = (0..workload.partitions).map(|_| cluster.client_of(0)).collect();
    subscribe(&clients[0], &workload, options).await;

    let began = Instant::now() + WARM_UP;
    let jobs = Arc::new(Mutex::new(workload.jobs.clone()));
    let _consumers = start_consumers(&cluster, &workload, &record_starts(Arc::clone(&jobs), began));
    let mut first = 0;
    for burst in workload.jobs.chunk_by(|one, next| one.arrival == next.arrival) {
        sleep_until(began + burst[0].arrival).await;
        // The previous put may have delayed this one.
        for job in &mut jobs.lock()[first..first + burst.len()] {
            job.arrival = began.elapsed();
        }
        put(&clients, first, burst).await;
        first += burst.len();
    }
    while began.elapsed() < workload.end && jobs.lock().iter().any(|job| job.start.is_none()) {
        sleep(Duration::from_secs(1)).await;
    }
    Workload { jobs: jobs.lock().clone(), end: began.elapsed(), ..workload }
}

fn record_starts(jobs: Arc<Mutex<Vec<Job>>>, began: Instant) -> Handler {
    Arc::new(move |label| {
        let job = &mut jobs.lock()[label.number as usize];
        assert_eq!(job.start, None, "{job:?} runs twice");
        job.start = Some(began.elapsed());
        tracing::debug!(?job, "a job starts");
        job.length
    })
}

pub(super) async fn subscribe(client: &RpcClient, workload: &Workload, options: &[(&str, &str)]) {
    let partitions = Some(workload.partitions.into());
    let spec = TQueueSpec { name: Some("q".into()), partitions, ttl_seconds: Some(86_400), ..Default::default() };
    client.call::<rpc::CreateQueue>(&rpc::CreateQueueArgs { spec }).await.unwrap();

    let per_key = if workload.per_key == UNLIMITED { "unlimited".to_owned() } else { workload.per_key.to_string() };
    let slots = workload.slots().to_string();
    let mut all = vec![("ordering", "key"), ("keyless", "parallel"), ("concurrency-per-key", &per_key)];
    let mut spec = TSubscriberSpec { name: Some("s".into()), start_position: Some("earliest".into()), ..Default::default() };
    if matches!(workload.consumers, Consumers::Webhook { .. }) {
        // The longest requests would not fit into the default timeout.
        all.extend([("connections", slots.as_str()), ("call-timeout", "2m")]);
        spec.addresses = Some(vec![receiver::url(&Host::new(FIRST_HOST))]);
    }
    spec.options = Some(all.iter().chain(options).map(|(name, value)| (name.to_string(), value.to_string())).collect());
    client.call::<rpc::AddSubscriber>(&rpc::AddSubscriberArgs { queue_name: "q".into(), spec }).await.unwrap();
}

fn start_consumers(cluster: &Cluster, workload: &Workload, handler: &Handler) -> Vec<AbortOnDropHandle<()>> {
    let attach = |host: u8, slots: u8, tasks: &BTreeSet<usize>| {
        let handler = Arc::clone(handler);
        let handler: JobHandler = Box::new(move |label, _| (handler(label), None));
        let consumer = ConsumerWith { queue: "q", history: Arc::default(), handler };
        let tasks = tasks.iter().map(|task| TTask::new(topic(*task), None, None, None, None, None, None)).collect();
        Worker::new(consumer, slots, Some(tasks)).spawn_for(0..1, cluster, &Host::new(host))
    };
    let mut tasks: BTreeSet<usize> = workload.jobs.iter().map(|job| job.task).collect();
    match workload.consumers {
        Consumers::Workers(ref sizes) => (FIRST_HOST..).zip(sizes).map(|(host, slots)| attach(host, *slots, &tasks)).collect(),
        Consumers::Reserving { shared, task, own } => {
            tasks.remove(&task);
            vec![attach(FIRST_HOST, shared, &tasks), attach(FIRST_HOST, own, &[task].into())]
        }
        Consumers::Webhook { .. } => vec![receiver::spawn(cluster, &Host::new(FIRST_HOST), Arc::clone(handler))],
    }
}

pub(super) fn topic(task: usize) -> Vec<u8> {
    format!("task-{task}").into_bytes()
}

/// Puts a burst into all its partitions at once, through a client for each. Its jobs are numbered from `first`.
pub(super) async fn put(clients: &[RpcClient], first: usize, burst: &[Job]) {
    let partitions = u16::try_from(clients.len()).unwrap();
    let mut batches = BTreeMap::<i16, Vec<TMessage>>::new();
    for (number, job) in (first..).zip(burst) {
        let mut message = Label { key: 0, number: number.try_into().unwrap() }.message(0);
        message.topic = Some(topic(job.task));
        message.headers = job.key.header().map(|key| [(KEY_HEADER.to_owned(), key)].into());
        let partition = job.key.partition(partitions).unwrap_or_else(|| (number % clients.len()).try_into().unwrap());
        batches.entry(partition).or_default().push(message);
    }
    let puts = batches.into_iter().zip(clients).map(async |((partition, messages), client)| {
        let args = rpc::PutMessagesWithPidArgs { queue_name: "q".into(), partition, messages };
        client.call::<rpc::PutMessagesWithPid>(&args).await.unwrap();
    });
    join_all(puts).await;
}
