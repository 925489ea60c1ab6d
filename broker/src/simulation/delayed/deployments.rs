//! A schedule follows the code of the workers while brokers fail and partitions move.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::generated::{TDeclaredSchedule, TDelayedPut, TTask};
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::clients::Application;
use super::{RECOVERY_TIME, check};
use crate::simulation::clients::consumer::ConsumerWith;
use crate::simulation::clients::worker::{JobHandler, Worker};
use crate::simulation::cluster::{Broker, Cluster};
use crate::simulation::history::SharedHistory;
use crate::simulation::seeds::{seeds, simulate};
use crate::simulation::troubles::trouble_broker;
use crate::simulation::world::host::Host;

const TROUBLE_TIME: Duration = Duration::from_secs(20);
const IN_CODE: &str = "schedule-0";

#[test]
fn a_schedule_stops_with_its_last_worker_and_a_rollback_loses_no_occurrence() {
    simulate(seeds(2), async || {
        let (cluster, brokers) = Cluster::start().await;
        cluster.create("q", 3, &[]).await;
        // The occurrences are checked in the queue, so the workers need not run them.
        cluster.call::<rpc::PauseSubscriber>(rpc::PauseSubscriberArgs { queue_name: "q".into(), subscriber: "s".into() }).await;
        let record = RefCell::default();
        let application = Application { cluster: &cluster, record: &record };
        join_all((0..3).map(|key| application.declare(key))).await;
        let old = start_worker(&cluster, &[IN_CODE]);
        let _new = start_worker(&cluster, &[]);
        let brokers = survive_troubles(&cluster, brokers).await;
        assert_eq!(suspended(&cluster).await, []);

        drop(old);
        let brokers = survive_troubles(&cluster, brokers).await;
        let [stopped] = suspended(&cluster).await.try_into().unwrap();
        assert_eq!(stopped.key, Some(IN_CODE.into()));
        let _brokers = survive_troubles(&cluster, brokers).await;
        assert_eq!(suspended(&cluster).await, std::slice::from_ref(&stopped));

        record.borrow_mut().declared.entry(IN_CODE.to_owned()).or_default().extend(stopped.deliver_at_ms);
        let _old = start_worker(&cluster, &[IN_CODE]);
        sleep(RECOVERY_TIME).await;
        assert_eq!(check(&cluster, &record).await, Ok(()));
    });
}

/// It has the task of all schedules, and declares those with these keys.
fn start_worker(cluster: &Cluster, keys: &[&str]) -> AbortOnDropHandle<()> {
    let handler: JobHandler = Box::new(|_, _| (Duration::ZERO, None));
    let consumer = ConsumerWith { queue: "q", history: SharedHistory::default(), handler };
    let worker = Worker::new(consumer, 1, Some(vec![TTask::new(b"t".to_vec(), None, None, None, None, None, None)]));
    worker.set_schedules(
        keys.iter().map(|key| TDeclaredSchedule::new(b"t".to_vec(), "tick".to_owned(), Vec::from(*key))).collect(),
    );
    worker.spawn(cluster, &Host::new(10))
}

async fn survive_troubles(cluster: &Cluster, brokers: Vec<Broker>) -> Vec<Broker> {
    let until = Instant::now() + TROUBLE_TIME;
    let brokers = join_all(brokers.into_iter().map(|broker| trouble_broker(cluster, broker, until))).await;
    sleep(RECOVERY_TIME).await;
    brokers
}

async fn suspended(cluster: &Cluster) -> Vec<TDelayedPut> {
    let args = rpc::ListSchedulesArgs { queue_name: "q".into(), after_handle: String::new(), limit: 10 };
    let mut schedules = cluster.call::<rpc::ListSchedules>(args).await;
    schedules.retain(|put| put.suspended_at_ms.is_some());
    schedules
}
