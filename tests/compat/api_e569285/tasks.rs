//! A program that enqueues, steers and runs tasks with the Rust SDK of commit e569285. Frozen: do not edit.

use std::convert::Infallible;
use std::error::Error;
use std::time::Duration;

use hqueue::HQueue;
use hqueue::tasks::{Job, JobOptions, Missed, Task, TaskResult, Tasks, TransactionError};
use hqueue_tests::{Broker, PATIENCE};
use serde_json::{Value, json};
use tokio::sync::mpsc;

/// No job runs or waits for this long.
const LONG: Duration = Duration::from_secs(3600);
const SHORT: Duration = Duration::from_millis(10);
const BILL: Task<Value> =
    Task::new("bill").max_attempts(2).retry_min(SHORT).retry_max(SHORT).timeout(LONG).expires(LONG).missed(Missed::Run);
const ELSEWHERE: Task<()> = Task::new("elsewhere");
const DECLINED_ORDER: u64 = 1;

#[test]
fn the_released_program_runs_its_tasks() {
    let broker = Broker::start();
    let program = async {
        let client = HQueue::connect(&broker.url()).await?;
        let tasks = Tasks::with_client("jobs", &client).partitions(1);
        enqueue(&tasks).await?;
        work(&tasks).await?;
        steer(&client).await?;
        record().await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(PATIENCE, Box::pin(program)).await }).unwrap().unwrap();
}

fn order(number: u64) -> Value {
    json!({ "number": number })
}

async fn bill(order: Value) -> TaskResult {
    if order["number"] == DECLINED_ORDER { Err("the card is declined".into()) } else { Ok(()) }
}

async fn enqueue(tasks: &Tasks) -> Result<(), Box<dyn Error>> {
    let options = JobOptions::new().key("acme").header("region", "eu");
    let once = options.clone().idempotency_key("order-0");
    tasks.enqueue_with(&BILL, &order(0), &once).await?;
    tasks.enqueue_with(&BILL, &order(0), &once).await?;
    assert_eq!(tasks.enqueue_many([1, 2].map(|number| BILL.job_with(&order(number), &options))).await?, 2);

    let error = tasks.enqueue_many([Task::<()>::new("").job(&())]).await.unwrap_err();
    assert_eq!((error.taken, error.failed[0].index), (1, 0));
    Ok(())
}

async fn work(tasks: &Tasks) -> Result<(), Box<dyn Error>> {
    let (sender, mut runs) = mpsc::unbounded_channel();
    let worker = tasks.worker().enqueue_only(&ELSEWHERE).handle(&BILL, move |order: Value| {
        let sender = sender.clone();
        async move {
            sender.send((order["number"].as_u64().unwrap(), Job::current().unwrap().attempt()))?;
            bill(order).await
        }
    })?;
    let finished = async {
        for run in [(0, 1), (DECLINED_ORDER, 1), (DECLINED_ORDER, 2), (2, 1)] {
            assert_eq!(runs.recv().await, Some(run));
        }
    };
    Ok(worker.run_supervised(finished).await?)
}

async fn steer(client: &HQueue) -> Result<(), Box<dyn Error>> {
    let admin = client.admin();
    admin.pause_topics("jobs", "tasks", &["bill"]).await?;
    admin.unpause_topics("jobs", "tasks", &["bill"]).await?;
    admin.unpause_subscriber("jobs", "tasks").await?;
    assert_eq!(admin.end_waits("jobs", "tasks").await?.waits, 0);
    Ok(())
}

async fn record() -> Result<(), Box<dyn Error>> {
    assert!(BILL.call(&order(0), bill).await.is_ok());
    assert!(BILL.call(&order(DECLINED_ORDER), bill).await.is_err());
    assert_eq!(BILL.job(&order(7)).argument(), Some(r#"{"number":7}"#));

    let (tasks, recording) = Tasks::recording();
    let execute = |_: &'static str, _: Vec<Option<String>>| async { Ok::<u64, Infallible>(1) };
    tasks.enqueue_in(BILL.job(&order(7)), execute).await?;
    assert!(recording.jobs()[0].in_transaction);
    let named = BILL.job_with(&order(7), &JobOptions::new().name("trial").delay(LONG));
    assert!(matches!(tasks.enqueue_in(named, execute).await, Err(TransactionError::Job(_))));
    Ok(())
}
