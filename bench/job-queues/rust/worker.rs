//! The Rust worker of `bench/run shapes`: tasks with their defaults. bench/README.md describes the interface.

use std::error::Error;
use std::fs::File;
use std::io::Write;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;
use std::{env, future, io, thread};

use hqueue::HQueue;
use hqueue::tasks::{Task, TaskResult, Tasks};
use rustix::time::{ClockId, clock_gettime};
use serde::Deserialize;

const JOB: Task<Job> = Task::new("job");
/// Lines are written together, so that a job makes no system call for its report.
const FLUSH_DELAY: Duration = Duration::from_millis(20);

#[derive(Deserialize)]
struct Job {
    number: u64,
    work_ms: u64,
}

/// Reads the monotonic clock that all processes share. `Instant` only exposes differences of it.
fn now_us() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000 + now.tv_nsec / 1000
}

fn variable(name: &str) -> Result<String, String> {
    env::var(name).map_err(|error| format!("{name}: {error}"))
}

async fn run_job(job: Job, lines: Sender<String>) -> TaskResult {
    let started_us = now_us();
    tokio::time::sleep(Duration::from_millis(job.work_ms)).await;
    lines.send(format!("{} {started_us} {}\n", job.number, now_us()))?;
    Ok(())
}

fn write_report(mut report: File, lines: &Receiver<String>) -> io::Result<()> {
    for mut text in lines {
        thread::sleep(FLUSH_DELAY);
        text.extend(lines.try_iter());
        report.write_all(text.as_bytes())?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let report = File::options().append(true).open(variable("JOBS_REPORT")?)?;
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || write_report(report, &lines).inspect_err(|error| eprintln!("cannot write the report: {error}")));
    let tasks = Tasks::with_client("jobs", &HQueue::connect(&variable("JOBS_URL")?).await?);
    let worker = tasks.worker().handle(&JOB, move |job| run_job(job, sender.clone()))?;
    worker.concurrency(variable("JOBS_CONCURRENCY")?.parse()?).run(future::pending::<()>()).await?;
    Ok(())
}
