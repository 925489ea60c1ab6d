//! The alert rules, on the series of three brokers. Each incident raises one alert, which outlasts a rolling restart and ends after the repair.

mod prometheus;
mod service;

use std::time::Duration;

use hqueue_protocol::generated::{TQueueSpec, TSubscriberSpec};
use hqueue_protocol::rpc;

use self::service::{QUICK, SLOTS, Service, Task, put};
use super::cluster::BROKERS;
use super::seeds::{seeds, simulate};

const fn minutes(count: u64) -> Duration {
    Duration::from_secs(60 * count)
}

fn with_service(scenario: impl AsyncFn(&mut Service)) {
    simulate(seeds(1), async || Box::pin(scenario(&mut Service::start().await)).await);
}

async fn assert_status_has(service: &Service, text: &str) {
    let status = service.status().await;
    assert!(status.contains(text), "{status}");
}

fn assert_only_notices(service: &Service) {
    let problems = service.prometheus.problems();
    assert!(problems.iter().all(|series| series.contains("notice")), "{problems:#?}");
}

/// Five subscribers with `--notify` on the queue `events`, none of which can be reached. The first two take codes and exports.
async fn add_customers(service: &Service) {
    create_queue(service, "events", TQueueSpec::default()).await;
    create_queue(service, "outages", TQueueSpec::default()).await;
    for name in ["code", "export", "third", "fourth", "fifth"] {
        let spec = TSubscriberSpec {
            name: Some(name.into()),
            topics: Some(vec![name.into()]),
            start_position: Some("earliest".into()),
            options: Some([("notify".to_owned(), "outages".to_owned())].into()),
            ..Default::default()
        };
        service.cluster.call::<rpc::AddSubscriber>(rpc::AddSubscriberArgs { queue_name: "events".into(), spec }).await;
    }
}

async fn create_queue(service: &Service, name: &str, spec: TQueueSpec) {
    let spec = TQueueSpec { name: Some(name.into()), partitions: Some(BROKERS.into()), ttl_seconds: Some(86_400), ..spec };
    service.cluster.call::<rpc::CreateQueue>(rpc::CreateQueueArgs { spec }).await;
}

#[test]
#[ignore = "needs promtool"]
fn retries_long_jobs_and_a_rolling_restart_raise_no_alert() {
    with_service(async |service| {
        service.run(4).await;
        service.deploy(|_| (minutes(15), false));
        service.enqueue(Task::Export, SLOTS + 2).await;
        service.run(4).await;
        assert_status_has(service, "every slot is in use").await;
        assert_only_notices(service);
        service.restart_brokers().await;
        service.run(11).await;
        assert!(service.figure("hqueue_task_failed_attempts_total", Task::Mail).await > 0);
        service.prometheus.assert_no_alert();
    });
}

#[test]
fn a_task_is_judged_by_its_share_of_failures_in_the_whole_cluster() {
    with_service(async |service| {
        // One job keeps failing, which is a large share only on its own broker.
        service.deploy(|job| (QUICK, job.number == 60));
        service.enqueue(Task::Export, 60).await;
        service.run(1).await;
        service.enqueue(Task::Export, 1).await;
        service.run(2).await;
        assert!(service.figure("hqueue_task_failed_attempts_total", Task::Export).await > 5);
        let problems = service.prometheus.problems();
        assert!(!problems.iter().any(|series| series.contains("task_failing")), "{problems:#?}");
    });
}

#[test]
#[ignore = "needs promtool"]
fn a_bad_deployment_raises_one_alert() {
    with_service(async |service| {
        service.keep_enqueueing(Task::Export, Duration::from_secs(4));
        service.run(3).await;
        service.deploy(|_| (QUICK, true));
        service.run(5).await;
        service.restart_brokers().await;
        service.run(9).await;
        let status = service.status().await;
        assert!(
            status.contains("its jobs are held") && status.contains("has dead letters") && !status.contains("skip"),
            "{status}"
        );
        service.deploy(|_| (QUICK, false));
        let all = rpc::DropDeadLettersArgs { queue_name: "jobs".into(), subscriber: "s".into(), ids: Vec::new() };
        service.cluster.call::<rpc::DropDeadLetters>(all).await;
        service.run(7).await;
        service.prometheus.assert_one_alert("HQueueTaskFailing", 6..20);
    });
}

#[test]
#[ignore = "needs promtool"]
fn a_task_that_hangs_in_most_slots_raises_one_alert() {
    with_service(async |service| {
        service.enqueue(Task::Export, 30).await;
        service.run(1).await;
        service.deploy(|_| (minutes(19), false));
        service.enqueue(Task::Export, 12).await;
        service.run(12).await;
        service.restart_brokers().await;
        service.run(1).await;
        assert_status_has(service, "task export seems to hang in 12 of 16 slots").await;
        assert_eq!(service.figure("hqueue_task_running_jobs", Task::Export).await, 12);
        service.run(7).await;
        service.prometheus.assert_one_alert("HQueueJobsNotRunning", 13..20);
    });
}

#[test]
fn jobs_that_hang_in_every_slot_are_noticed_after_all_brokers_have_crashed() {
    with_service(async |service| {
        service.enqueue(Task::Export, 30).await;
        service.run(1).await;
        service.crash_brokers().await;
        service.deploy(|_| (minutes(20), false));
        service.enqueue(Task::Export, 2 * SLOTS).await;
        service.run(2).await;
        assert_status_has(service, "task export seems to hang").await;
        assert_status_has(service, "every worker is full").await;
        service.crash_brokers().await;
        service.run(2).await;
        assert_status_has(service, "task export seems to hang").await;
    });
}

#[test]
#[ignore = "needs promtool"]
fn jobs_that_take_minutes_instead_of_seconds_raise_no_alert() {
    with_service(async |service| {
        service.enqueue(Task::Export, 30).await;
        service.run(1).await;
        service.deploy(|_| (minutes(4), false));
        service.enqueue(Task::Export, SLOTS).await;
        service.run(8).await;
        assert!(service.prometheus.problems().iter().any(|series| series.contains("task_hung")));
        service.prometheus.assert_no_alert();
    });
}

#[test]
#[ignore = "needs promtool"]
fn too_few_workers_raise_one_alert() {
    with_service(async |service| {
        service.deploy(|_| (minutes(12), false));
        service.enqueue(Task::Export, 2 * SLOTS + 5).await;
        service.run(21).await;
        assert_eq!(service.figure("hqueue_task_ready_jobs", Task::Export).await, 5);
        service.restart_brokers().await;
        service.run(5).await;
        service.prometheus.assert_one_alert("HQueueSubscriberLagging", 21..24);
    });
}

#[test]
#[ignore = "needs promtool"]
fn jobs_that_keep_expiring_raise_one_alert() {
    with_service(async |service| {
        // Slots come free once a minute, which is too late for nearly every code.
        service.deploy(|_| (minutes(1), false));
        service.enqueue(Task::Export, 11 * SLOTS).await;
        service.keep_enqueueing(Task::Code, Duration::from_secs(2));
        service.run(8).await;
        assert_status_has(service, "task code has skipped most of its recent jobs").await;
        assert!(service.figure("hqueue_task_skipped_jobs_total", Task::Code).await > 100);
        service.restart_brokers().await;
        service.run(8).await;
        service.prometheus.assert_one_alert("HQueueJobsExpiring", 8..11);
    });
}

#[test]
#[ignore = "needs promtool"]
fn customers_that_fail_on_different_brokers_raise_one_alert() {
    with_service(async |service| {
        add_customers(service).await;
        put(&service.cluster, "events", Task::Export, 0).await;
        service.run(2).await;
        assert_only_notices(service);
        // The next code then goes to another partition than the export did.
        service.enqueue(Task::Code, 1).await;
        put(&service.cluster, "events", Task::Code, 0).await;
        service.run(3).await;
        service.restart_brokers().await;
        service.run(2).await;
        service.cluster.drop_queue("events").await;
        service.run(4).await;
        service.prometheus.assert_one_alert("HQueueEndpointsFailing", 5..10);
    });
}

#[test]
#[ignore = "needs promtool"]
fn a_queue_near_its_size_limit_raises_one_alert() {
    with_service(async |service| {
        let limited = TQueueSpec { max_bytes: Some(300_000), when_full: None, keep_unread: None, ..Default::default() };
        let dropping = TQueueSpec { when_full: Some("drop_oldest".into()), keep_unread: Some(true), ..limited.clone() };
        for (queue, spec) in [("rejects", limited), ("drops", dropping)] {
            create_queue(service, queue, spec).await;
            for _ in 0..BROKERS {
                put(&service.cluster, queue, Task::Export, 90_000).await;
            }
        }
        service.run(2).await;
        service.restart_brokers().await;
        service.run(2).await;
        assert_status_has(service, "queue rejects is at 90% of its --max-bytes").await;
        service.cluster.drop_queue("rejects").await;
        service.run(4).await;
        service.prometheus.assert_one_alert("HQueueQueueNearlyFull", 2..7);

        let spec = TSubscriberSpec { name: Some("late".into()), start_position: Some("earliest".into()), ..Default::default() };
        service.cluster.call::<rpc::AddSubscriber>(rpc::AddSubscriberArgs { queue_name: "drops".into(), spec }).await;
        service.run(1).await;
        assert_status_has(service, "queue drops is at 90% of its --max-bytes").await;
    });
}
