use std::time::Duration;

use hqueue::Error;
use hqueue::tasks::{JobOptions, Task, TaskResult, Tasks};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mail {
    pub to: String,
}

pub const SEND_MAIL: Task<Mail> = Task::new("send_mail").max_attempts(5).timeout(Duration::from_secs(120));

pub async fn send_mail(mail: Mail) -> TaskResult {
    println!("sending to {}", mail.to);
    Ok(())
}

pub async fn sign_up(tasks: &Tasks, customer: &str) -> Result<(), Error> {
    let mail = Mail { to: format!("{customer}@example.com") };
    tasks.enqueue(&SEND_MAIL, &mail).await?;
    let reminder = JobOptions::new().key(customer).name("trial").delay(Duration::from_secs(14 * 86_400));
    tasks.enqueue_with(&SEND_MAIL, &mail, &reminder).await?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let tasks = Tasks::new("jobs");
    sign_up(&tasks, "acme").await?;
    tasks.worker().handle(&SEND_MAIL, send_mail)?.run(tokio::signal::ctrl_c()).await
}
