//! Delayed puts, names and schedules under faults.

mod clients;
mod deployments;
mod record;

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};

use self::clients::Application;
use self::record::{Record, Violation};
use super::cluster::Cluster;
use super::history::SharedHistory;
use super::seeds::{seeds, simulate};
use super::troubles::{operate, trouble_broker};
use super::world::table::Planted;
use crate::time::Moment;

const LOAD_TIME: Duration = Duration::from_secs(40);
/// After the last fault, the cluster has this long to serve every partition again.
const RECOVERY_TIME: Duration = Duration::from_secs(15);

#[test]
fn each_put_and_each_occurrence_is_released_once_under_faults() {
    simulate(seeds(4), async || {
        let (cluster, brokers) = Cluster::start().await;
        cluster.create("q", 2, &[]).await;
        let record = RefCell::default();
        let application = Application { cluster: &cluster, record: &record };
        let history = SharedHistory::default();
        let until = Instant::now() + LOAD_TIME;
        let (_brokers, ..) = tokio::join!(
            join_all(brokers.into_iter().map(|broker| trouble_broker(&cluster, broker, until))),
            operate(&cluster, "q", 2, &history, until),
            // Two services declare each schedule, through different brokers.
            join_all((0..8).map(|service| application.keep_declaring(service / 2, until))),
            join_all((0..3).map(|key| application.keep_changing(key, until))),
            application.keep_delaying(until),
        );
        sleep(RECOVERY_TIME).await;
        cluster.call::<rpc::EnableQueue>(rpc::EnableQueueArgs { queue_name: "q".into() }).await;
        sleep(RECOVERY_TIME).await;
        assert_eq!(check(&cluster, &record).await, Ok(()));
        assert!(record.borrow().has_shown_something(), "the run has shown nothing");
    });
}

#[test]
fn a_planted_double_occurrence_is_found() {
    simulate(seeds(1), async || assert!(matches!(run_with(Planted::LostIntent).await, Err(Violation::Double(_)))));
}

#[test]
fn a_planted_missed_occurrence_is_found() {
    simulate(seeds(1), async || assert!(matches!(run_with(Planted::LostRenewal).await, Err(Violation::Missed(_)))));
}

/// Runs one schedule, which passes the checks until the fault is planted between two occurrences.
async fn run_with(planted: Planted) -> Result<(), Violation> {
    let (cluster, _brokers) = Cluster::start().await;
    cluster.create("q", 1, &[]).await;
    let record = RefCell::default();
    Application { cluster: &cluster, record: &record }.declare(0).await;
    sleep(Duration::from_millis(2300)).await;
    assert_eq!(check(&cluster, &record).await, Ok(()));
    cluster.database.plant(planted);
    sleep(Duration::from_secs(8)).await;
    check(&cluster, &record).await
}

async fn check(cluster: &Cluster, record: &RefCell<Record>) -> Result<(), Violation> {
    let now_ms = Moment::now().0;
    let stored = cluster.stored("q").await;
    let args = rpc::ListDelayedArgs { queue_name: "q".into(), after_handle: String::new(), limit: 1000 };
    let pending = cluster.call::<rpc::ListDelayed>(args).await;
    record.borrow().check(&stored, &pending, now_ms)
}
