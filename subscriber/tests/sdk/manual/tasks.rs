use std::time::Duration;

use hqueue::Error;
use hqueue::tasks::{EnqueueManyError, JobOptions, Missed, RunError, Task, TaskResult, Tasks};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mail {
    to: String,
}

pub const SEND_MAIL: Task<Mail> = Task::new("send_mail").max_attempts(5).timeout(Duration::from_secs(120));
pub const REPORT: Task<()> = Task::new("report").missed(Missed::Skip);

// The web tier needs only the declarations above.
pub async fn sign_up(tasks: &Tasks, customer: &str) -> Result<(), Error> {
    let mail = Mail { to: format!("{customer}@example.com") };
    tasks.enqueue(&SEND_MAIL, &mail).await?;
    let reminder = JobOptions::new().key(customer).name("trial").delay(Duration::from_secs(14 * 86_400));
    tasks.enqueue_with(&SEND_MAIL, &mail, &reminder).await?;
    Ok(())
}

pub async fn send_newsletter(tasks: &Tasks, readers: &[String]) -> Result<usize, EnqueueManyError> {
    tasks.enqueue_many(readers.iter().map(|to| SEND_MAIL.job(&Mail { to: to.clone() }))).await
}

async fn send_mail(server: String, mail: Mail) -> TaskResult {
    println!("sending to {} through {server}", mail.to);
    Ok(())
}

async fn report((): ()) -> TaskResult {
    println!("writing the report");
    Ok(())
}

pub async fn work(tasks: &Tasks, server: String, shutdown: impl Future) -> Result<(), RunError> {
    let worker = tasks
        .worker()
        .handle(&SEND_MAIL, move |mail| send_mail(server.clone(), mail))?
        .handle(&REPORT, report)?
        .schedule(&REPORT, &(), &JobOptions::new().cron("0 3 * * *").time_zone("Europe/Berlin"))?;
    let result = worker.concurrency(8).run_supervised(shutdown).await;
    if let Err(error @ RunError::Hung) = &result {
        eprintln!("{error}");
        std::process::exit(1); // Returning from `main` would wait for the hung job.
    }
    result
}

#[tokio::test]
async fn a_new_customer_gets_two_mails() {
    let (tasks, recording) = Tasks::recording();
    sign_up(&tasks, "acme").await.unwrap();
    assert_eq!(recording.jobs().len(), 2);
    assert_eq!(recording.jobs()[0].arguments["to"], "acme@example.com");
}
