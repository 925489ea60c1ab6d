//! A supervised worker ends even if a hung job blocks its runtime. The conformance suite tests that it spares the other jobs.

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hqueue::HQueue;
use hqueue::tasks::{RunError, Task, Tasks};

use super::REPORT;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_job_that_blocks_the_only_thread_ends_the_worker() {
    let broker = hqueue_tests::Broker::with_flags(&[]);
    let tasks = Tasks::with_client("jobs", &HQueue::connect(&broker.url()).await.unwrap());
    tasks.enqueue(&REPORT, &()).await.unwrap();
    let release = Arc::new(OnceLock::new());
    let released = Arc::clone(&release);
    let worker = tasks.worker().handle(&REPORT.timeout(Duration::from_millis(300)), move |()| {
        released.wait();
        async { Ok(()) }
    });
    let result = worker.unwrap().run_supervised(pending::<()>()).await;
    release.set(()).unwrap();
    assert_eq!(result, Err(RunError::Hung));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow"]
async fn a_job_that_has_no_thread_left_does_not_keep_the_worker_from_ending() {
    const STARVED: Task<()> = Task::new("starved");
    let broker = hqueue_tests::Broker::with_flags(&[]);
    let tasks = Tasks::with_client("jobs", &HQueue::connect(&broker.url()).await.unwrap());
    tasks.enqueue(&STARVED, &()).await.unwrap();
    let release = Arc::new(OnceLock::new());
    let released = Arc::clone(&release);
    let worker = tasks.worker().handle(&REPORT.timeout(Duration::from_millis(300)), move |()| {
        released.wait();
        async { Ok(()) }
    });
    let worker = worker.unwrap().handle(&STARVED, move |()| {
        let tasks = tasks.clone();
        async move {
            tasks.enqueue(&REPORT, &()).await?;
            pending().await
        }
    });
    let result = worker.unwrap().run_supervised(pending::<()>()).await;
    release.set(()).unwrap();
    assert_eq!(result, Err(RunError::Hung));
}
