//! A program that runs tasks and asks for their status with the Rust SDK of commit e6430ea. Frozen: do not edit.

use std::error::Error;
use std::time::Duration;

use hqueue::tasks::{Job, JobOptions, Task, Tasks};
use hqueue::{HQueue, JobState};
use hqueue_tests::{Broker, PATIENCE};
use serde_json::{Value, json};
use tokio::sync::mpsc;

const HOUR: Duration = Duration::from_secs(3600);
const BILL: Task<Value> = Task::new("bill").slots(1).lossy_arguments();

#[test]
fn the_released_program_follows_a_job() {
    let broker = Broker::start();
    let program = async {
        let client = HQueue::connect(&broker.url()).await?;
        let tasks = Tasks::with_client("jobs", &client).partitions(1).dedup_window(HOUR)?;
        enqueue_in_bulk(&tasks).await?;
        follow(&tasks).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(PATIENCE, Box::pin(program)).await }).unwrap().unwrap();
}

async fn enqueue_in_bulk(tasks: &Tasks) -> Result<(), Box<dyn Error>> {
    let named = ["ann", "bob"].map(|name| BILL.job_with(&json!({}), &JobOptions::new().name(name).delay(HOUR)));
    assert_eq!(tasks.enqueue_all(named.into()).await?, 2);
    assert_eq!(tasks.outbox_statements([BILL.job(&json!({})), BILL.job(&json!({}))])?.len(), 1);
    Ok(())
}

async fn follow(tasks: &Tasks) -> Result<(), Box<dyn Error>> {
    let job_id = tasks.enqueue(&BILL, &json!({})).await?.job_id();
    assert_eq!(tasks.status(&job_id).await?.state, JobState::Queued);

    let (sender, mut runs) = mpsc::unbounded_channel();
    let worker = tasks.worker().handle(&BILL, move |_: Value| {
        let sender = sender.clone();
        async move {
            sender.send(Job::current().unwrap().job_id())?;
            Ok(())
        }
    })?;
    let finished = async {
        assert_eq!(runs.recv().await.unwrap(), job_id);
        while tasks.status(&job_id).await.unwrap().state != JobState::Succeeded {}
    };
    worker.run_supervised(finished).await?;
    assert_eq!(tasks.status(&job_id).await?.attempts, 1);
    Ok(())
}
