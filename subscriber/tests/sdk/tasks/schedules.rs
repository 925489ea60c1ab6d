//! The schedules in a worker's code.

use std::future::pending;

use hqueue::ErrorCode;
use hqueue::tasks::{JobOptions, Task, Tasks};

use super::{GREET, HOUR, REPORT, greeting};
use crate::support::log::Warnings;
use crate::support::{Broker, eventually};

#[tokio::test]
async fn a_worker_declares_its_schedules_and_reports_only_those_that_left_the_code() {
    let warnings = Warnings::of_queue("tasks-schedules");
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    let tasks = Tasks::with_client("tasks-schedules", &client);
    let hourly = |name: &str| JobOptions::new().name(name).every(HOUR);
    tasks.enqueue_with(&GREET, &greeting("a"), &hourly("greet")).await.unwrap();
    tasks.enqueue_with(&GREET, &greeting("a"), &hourly("greet").key("acme")).await.unwrap();
    tasks.enqueue_with(&Task::new("removed"), &(), &hourly("orphan")).await.unwrap();

    let nightly = JobOptions::new().cron("0 3 * * *").time_zone("Europe/Berlin");
    let worker = tasks.worker().handle(&GREET, |_| async { Ok(()) }).unwrap().schedule(&REPORT, &(), &nightly).unwrap();
    worker.run(eventually("the report", || async { !warnings.containing("not in the code").is_empty() })).await.unwrap();
    let [line] = &warnings.containing("not in the code")[..] else { panic!("expected one warning") };
    assert!(["count=2", "greet (task greet)", "orphan (task removed)"].iter().all(|part| line.contains(part)), "{line}");
    assert_eq!(client.admin().list_schedules("tasks-schedules", None, 10).await.unwrap().len(), 4);
    assert_eq!(tasks.cancel("report", None).await, Ok(true));

    let worker = tasks.worker().schedule(&REPORT, &(), &JobOptions::new().cron("often")).unwrap();
    assert_eq!(worker.run(pending::<()>()).await.unwrap_err().code(), Some(ErrorCode::Invalid));
    broker.stop().await;
}

#[tokio::test]
async fn a_worker_declares_its_schedules_again_in_a_queue_that_was_created_again() {
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    let admin = client.admin();
    let tasks = Tasks::with_client("jobs", &client).partitions(1);
    let worker = tasks.worker().handle(&REPORT, |()| async { Ok(()) }).unwrap();
    let worker = worker.schedule(&REPORT, &(), &JobOptions::new().every(HOUR)).unwrap();
    let is_declared = || async { admin.list_schedules("jobs", None, 10).await.is_ok_and(|stored| stored.len() == 1) };
    let recreate = Box::pin(async {
        eventually("the schedule", is_declared).await;
        admin.disable_queue("jobs").await.unwrap();
        admin.drop_queue("jobs").await.unwrap();
        tasks.enqueue(&REPORT, &()).await.unwrap();
        eventually("the schedule in the new queue", is_declared).await;
    });
    worker.run(recreate).await.unwrap();
    broker.stop().await;
}
