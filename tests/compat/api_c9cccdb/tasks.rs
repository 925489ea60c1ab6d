//! A program that enqueues and runs tasks with the Rust SDK of commit c9cccdb. Frozen: do not edit.

use std::time::Duration;

use hqueue::tasks::{Job, JobOptions, Task, TaskResult, Tasks};
use hqueue::{Error, HQueue, IfPending};
use hqueue_tests::{Broker, PATIENCE};
use serde_json::{Value, json};
use tokio::sync::mpsc;

const SEND: Task<Value> = Task::new("send").max_attempts(3);
const REPORT: Task<()> = Task::new("report");
/// Keeps delayed jobs and schedules from becoming due during the run.
const LATER: Duration = Duration::from_secs(3600);

#[test]
fn the_released_program_runs_its_tasks() {
    let broker = Broker::start();
    let program = async {
        let client = HQueue::connect(&broker.url()).await?;
        let tasks = Tasks::with_client("jobs", &client).partitions(1).ttl(Duration::from_secs(86_400));
        remind(&tasks).await?;
        work(&tasks).await?;
        record().await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(PATIENCE, Box::pin(program)).await }).unwrap().unwrap();
}

async fn remind(tasks: &Tasks) -> Result<(), Error> {
    let mail = json!({ "to": "bob" });
    let options = JobOptions::new().key("k").name("trial").delay(LATER);
    assert!(!tasks.enqueue_with(&SEND, &mail, &options).await?.replaced);
    assert!(tasks.enqueue_with(&SEND, &mail, &options).await?.replaced);
    assert!(!tasks.enqueue_with(&SEND, &mail, &options.if_pending(IfPending::Keep)).await?.replaced);
    assert!(tasks.cancel("trial", Some("k")).await?);
    Ok(())
}

async fn record() -> Result<(), Error> {
    let (tasks, recording) = Tasks::recording();
    remind(&tasks).await?;
    assert_eq!(recording.jobs()[0].arguments, json!({ "to": "bob" }));
    assert_eq!(recording.cancels()[0].name, "trial");
    Ok(())
}

async fn send(mail: Value) -> TaskResult {
    assert_eq!(mail, json!({ "to": "ann" }));
    if Job::current().unwrap().attempt() == 1 {
        return Err("the first attempt fails".into());
    }
    Ok(())
}

async fn work(tasks: &Tasks) -> Result<(), Error> {
    tasks.enqueue(&SEND, &json!({ "to": "ann" })).await?;
    let (sender, mut outcomes) = mpsc::unbounded_channel();
    let worker = tasks
        .worker()
        .concurrency(1)
        .option("retry-min", "10ms")
        .handle(&SEND, send)?
        .handle(&REPORT, |()| async { Ok(()) })?
        .schedule(&REPORT, &(), &JobOptions::new().every(LATER))?
        .around(move |job, run| {
            let sender = sender.clone();
            async move {
                let result = run.await;
                sender.send((job.task().to_owned(), job.attempt(), result.is_ok()))?;
                result
            }
        });
    let finished = async {
        assert_eq!(outcomes.recv().await, Some(("send".to_owned(), 1, false)));
        assert_eq!(outcomes.recv().await, Some(("send".to_owned(), 2, true)));
        // The worker declares its schedules after it has started to run jobs.
        while !tasks.cancel("report", None).await.unwrap() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    worker.run(finished).await
}
