//! How keys and tasks share a worker.

use std::time::Duration;

use hqueue::tasks::{JobOptions, Tasks};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::{GREET, REPORT, greeting};
use crate::support::{Broker, PATIENCE, consumed};

#[tokio::test]
async fn a_key_runs_as_many_jobs_as_its_limit() {
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    let tasks = Tasks::with_client("jobs", &client).partitions(1);
    let enqueue = async |key: &str| tasks.enqueue_with(&GREET, &greeting(key), &JobOptions::new().key(key)).await.unwrap();
    for _ in 0..6 {
        enqueue("acme").await;
    }
    let (starts, mut started) = mpsc::channel(7);
    let (open, gate) = watch::channel(false);
    let worker = tasks.worker().option("concurrency-per-key", "3").option("keyless", "parallel");
    let worker = worker.handle(&GREET, move |greeting| {
        starts.try_send(greeting.name).unwrap();
        let mut gate = gate.clone();
        async move {
            gate.wait_for(|is_open| *is_open).await.unwrap();
            Ok(())
        }
    });
    let check = async {
        for _ in 0..3 {
            assert_eq!(next(&mut started).await, "acme");
        }
        enqueue("globex").await;
        assert_eq!(next(&mut started).await, "globex");
        assert!(started.is_empty());
        open.send_replace(true);
        consumed(&client, "jobs", "tasks").await;
    };
    worker.unwrap().run(Box::pin(check)).await.unwrap();
    assert_eq!(started.len(), 3);
    broker.stop().await;
}

#[tokio::test]
async fn a_job_passes_the_backlog_of_another_task() {
    let mut broker = Broker::start().await;
    let tasks = Tasks::with_client("jobs", &broker.connect().await).partitions(1);
    for _ in 0..100 {
        tasks.enqueue(&GREET, &greeting("a")).await.unwrap();
    }
    tasks.enqueue(&REPORT, &()).await.unwrap();
    let (starts, mut started) = mpsc::channel(101);
    let worker = tasks.worker().concurrency(2).around(move |job, handler| {
        starts.try_send(job.task().to_owned()).unwrap();
        async move {
            // Quick jobs could all fit into one batch.
            sleep(Duration::from_millis(100)).await;
            handler.await
        }
    });
    let worker = worker.handle(&GREET, |_| async { Ok(()) }).unwrap();
    let worker = worker.handle(&REPORT, |()| async { Ok(()) }).unwrap();
    let mut ahead = 0;
    let count = async {
        while next(&mut started).await != "report" {
            ahead += 1;
        }
    };
    worker.run(count).await.unwrap();
    assert!(ahead < 50, "{ahead} jobs went first");
    broker.stop().await;
}

async fn next(started: &mut mpsc::Receiver<String>) -> String {
    timeout(PATIENCE, started.recv()).await.expect("no job has started").unwrap()
}
