//! A cluster with workers, and the things that happen to it. Each of them is entered in the ledger.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::client::RpcClient;
use hqueue_protocol::generated::TPushFailure;
use hqueue_protocol::rpc::{self, Method};
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::ledger::{Ledger, Violation};
use super::sources::{Limits, request};
use crate::simulation::clients::consumer::Consumer;
use crate::simulation::clients::worker::{DEFERRAL, DEFERRED, Worker};
use crate::simulation::cluster::{BROKERS, Broker, Cluster, SESSION_TIMEOUT, address, name};
use crate::simulation::history::{Label, SharedHistory};
use crate::simulation::world::host::{Host, millis};

/// With a new owner or a new ordering, a partition gives the workers 3 s to name their jobs.
const ADOPTION: Duration = Duration::from_secs(3);
/// Before that, a new ordering gives the jobs a second to finish. Its start and its end are each noticed within 250 ms.
const RELEASE: Duration = Duration::from_millis(1500);
/// New options have reached every broker after this long, and the batches that were sent before have ended.
const PROPAGATION: Duration = Duration::from_secs(1);
/// A third of the time for which a slot may be free.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Scene {
    cluster: Cluster,
    client: Mutex<Arc<RpcClient>>,
    partitions: i16,
    ledger: Arc<Mutex<Ledger>>,
    puts: Cell<u32>,
    _workers: Vec<AbortOnDropHandle<()>>,
}

impl Scene {
    pub(super) async fn start(limits: Limits) -> (Self, Vec<Broker>) {
        let (cluster, brokers) = Cluster::start().await;
        let partitions = fastrand::i16(1..3);
        // A failed job waits no longer than a deferred one.
        let wait = format!("{}s", DEFERRAL.as_secs());
        let options = [("ordering", "key"), ("retry-min", &wait), ("retry-max", &wait), ("max-attempts", "100")];
        cluster.create("q", partitions.into(), &options).await;
        let history = SharedHistory::default();
        let ledger = Arc::new(Mutex::new(Ledger::new(limits, Arc::clone(&history))));
        let workers = (10..fastrand::u8(12..14)).map(|host| start_worker(&cluster, host, &ledger, &history)).collect();
        let client = Mutex::new(Arc::new(cluster.client()));
        let scene = Self { cluster, client, partitions, ledger, puts: Cell::new(0), _workers: workers };
        scene.set_options(limits).await;
        sleep(ADOPTION).await;
        (scene, brokers)
    }

    /// Runs the script until it ends or the ledger has a violation.
    pub(super) async fn check(&self, script: impl Future<Output = ()>) -> Result<(), Violation> {
        let checks = async {
            while self.ledger.lock().violation.is_none() {
                sleep(CHECK_INTERVAL).await;
                self.ledger.lock().check_slots();
            }
        };
        tokio::select! {
            () = script => {}
            () = checks => {}
            () = self.follow_owners() => {}
        }
        self.ledger.lock().violation.clone().map_or(Ok(()), Err)
    }

    pub(super) fn unfinished(&self) -> usize {
        self.ledger.lock().unfinished()
    }

    pub(super) async fn put(&self, source: usize, count: usize) {
        for _ in 0..count {
            self.puts.set(self.puts.get() + 1);
            let label = Label { key: source.try_into().unwrap(), number: self.puts.get() };
            self.ledger.lock().add_job(label);
            self.call::<rpc::Publish>(rpc::PublishArgs { queue_name: "q".into(), request: request(label) }).await;
        }
    }

    pub(super) async fn change(&self, limits: Limits) {
        let former = std::mem::replace(&mut self.ledger.lock().limits, limits);
        self.set_options(limits).await;
        if !limits.orders_like(former) {
            self.ledger.lock().allow_pause(RELEASE + ADOPTION);
        }
        sleep(PROPAGATION).await;
        self.ledger.lock().former_limits = limits;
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
            self.ledger.lock().allow_pause(ADOPTION);
            brokers.push(broker.restart(&self.cluster, downtime).await);
        } else {
            self.ledger.lock().allow_pause(SESSION_TIMEOUT + ADOPTION);
            self.ledger.lock().note_crash();
            brokers.push(broker.crash(&self.cluster, downtime).await);
        }
    }

    pub(super) async fn move_a_partition(&self) {
        let partition = fastrand::i16(0..self.partitions);
        let broker = name(fastrand::u8(..BROKERS));
        tracing::info!(partition, broker, "a partition moves");
        self.ledger.lock().allow_pause(ADOPTION);
        let args = rpc::MovePartitionArgs { queue_name: "q".into(), partition, broker };
        drop(self.cluster.client().call::<rpc::MovePartition>(&args).await);
    }

    pub(super) async fn redrive(&self) {
        tracing::info!("the dead letters are redriven");
        let args = rpc::RedriveDeadLettersArgs { queue_name: "q".into(), subscriber: "s".into(), ids: Vec::new() };
        let client = self.cluster.client();
        while client.call::<rpc::RedriveDeadLetters>(&args).await.is_ok_and(|step| step.more == Some(true)) {}
    }

    /// A job that is lost stays ready, which ends the run with a violation.
    pub(super) async fn drain(&self) {
        while self.unfinished() > 0 {
            sleep(CHECK_INTERVAL).await;
        }
        self.cluster.drained("q").await;
    }

    /// The balancer also moves partitions, at times of its own.
    async fn follow_owners(&self) {
        let mut known = self.owners().await;
        loop {
            sleep(CHECK_INTERVAL).await;
            let owners = self.owners().await;
            if owners != known {
                tracing::info!("the owners have changed");
                self.ledger.lock().allow_pause(ADOPTION);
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

fn start_worker(cluster: &Cluster, host: u8, ledger: &Arc<Mutex<Ledger>>, history: &SharedHistory) -> AbortOnDropHandle<()> {
    let slots = fastrand::u8(2..7);
    let worker = ledger.lock().add_worker(slots);
    let ledger = Arc::clone(ledger);
    let handler = move |label| {
        let time = match fastrand::u8(..30) {
            // This outlasts a failover.
            0 => millis(8000..20_000),
            1..14 => millis(200..2000),
            _ => millis(1..10),
        };
        let mut ledger = ledger.lock();
        let failure = match fastrand::u8(..20) {
            // The ledger does not follow the waits of a job that is repeated.
            _ if ledger.has_had_last_run(label) => None,
            0 => Some(TPushFailure::FAILED),
            1 => Some(DEFERRED),
            2 => Some(TPushFailure::REJECTED),
            _ => None,
        };
        ledger.begin(worker, label, time, failure);
        (time, failure)
    };
    let consumer = Consumer { queue: "q", history: Arc::clone(history), handler: Arc::new(handler) };
    Worker::start(&consumer, slots, cluster, &Host::new(host))
}
