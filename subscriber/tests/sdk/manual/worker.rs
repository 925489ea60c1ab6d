use hqueue::tasks::{JobOptions, Missed, RunError, Task, TaskResult, Tasks};
use tokio::signal::unix::{SignalKind, signal};

use super::{SEND_MAIL, send_mail};

const REPORT: Task<()> = Task::new("report").missed(Missed::Skip);

async fn report(database: String) -> TaskResult {
    println!("writing the report from {database}");
    Ok(())
}

pub async fn sigterm() {
    signal(SignalKind::terminate()).expect("cannot handle SIGTERM").recv().await;
}

pub async fn work(tasks: &Tasks, database: String, shutdown: impl Future) -> Result<(), RunError> {
    let worker = tasks.worker().handle(&SEND_MAIL, send_mail)?.handle(&REPORT, move |()| report(database.clone()))?.schedule(
        &REPORT,
        &(),
        &JobOptions::new().cron("0 3 * * *").time_zone("Europe/Berlin"),
    )?;
    worker.concurrency(8).run_supervised(shutdown).await
}
