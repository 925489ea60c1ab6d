//! The problems that begin only after a minute. `tests/e2e/problems.rs` provokes the other kinds.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_json::Overview;
use hqueue_protocol::rpc;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::clients::consumer::Consumer;
use super::clients::producer::Producer;
use super::clients::worker::Worker;
use super::cluster::{Broker, Cluster};
use super::history::SharedHistory;
use super::seeds::{seeds, simulate};
use super::world::host::Host;

const MANUAL: &str = include_str!("../../../docs/status.md");

#[test]
fn a_subscriber_that_is_a_minute_behind_is_lagging() {
    assert_reported("lagging", "notice", ("rate-messages", "1/h"), Duration::ZERO);
}

#[test]
fn a_long_job_only_makes_others_late() {
    assert_reported("lagging", "notice", ("ordering", "key"), Duration::from_secs(3000));
}

#[test]
fn workers_whose_cancelled_jobs_go_on_are_full() {
    assert_reported("workers_full", "warning", ("max-run-time", "55s"), Duration::from_secs(3000));
}

/// Gives three jobs to a worker with one slot, and checks that the status, the metrics, the log and the manual agree on the problem.
fn assert_reported(kind: &str, severity: &str, option: (&str, &str), job_time: Duration) {
    assert!(MANUAL.contains(&format!("| `{kind}` | {severity} |")));
    let is_about_it = |line: &&str| line.contains(&format!("kind={kind:?}")) && line.contains("queue=\"q\"");
    let logs = simulate(seeds(1), async || {
        let (cluster, brokers) = Cluster::start().await;
        brokers.iter().for_each(Broker::log_problems);
        cluster.create("q", 1, &[("ordering", "key"), option]).await;
        let history = SharedHistory::default();
        let consumer = Consumer { queue: "q", history: history.clone(), handler: Arc::new(move |_| (job_time, None)) };
        let _worker = Worker::start(&consumer, 1, &cluster, &Host::new(10));
        for key in 0..3 {
            Producer::new(&cluster, "q", &history, key, 0).put_with_retries().await;
            sleep(Duration::from_secs(1)).await;
        }
        sleep(Duration::from_secs(50)).await;
        assert_eq!(problems(&cluster).await, json!([]));

        // The log needs two surveys after the minute has passed.
        sleep(Duration::from_secs(40)).await;
        let problem = &problems(&cluster).await[0];
        assert_eq!([&problem["kind"], &problem["severity"], &problem["queue"]], [kind, severity, "q"]);
        let metrics = join_all(brokers.iter().map(Broker::metrics)).await.concat();
        let series = metrics.lines().filter(|line| line.starts_with("hqueue_problem{")).find(is_about_it).unwrap();
        assert!(series.contains(&format!("severity={severity:?}")) && series.ends_with(" 1"), "{series}");
    });
    for log in logs {
        assert_eq!(log.lines().filter(is_about_it).count(), 1, "{log}");
    }
}

/// The problems in the cluster's status, as the console gets them.
async fn problems(cluster: &Cluster) -> Value {
    let status = cluster.call::<rpc::ClusterStatus>(rpc::ClusterStatusArgs {}).await;
    json!(Overview::new(status, 0))["problems"].take()
}
