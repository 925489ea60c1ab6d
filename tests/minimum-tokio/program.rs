//! Enqueues from several runtimes, of which the earlier ones are idle or gone.

use std::error::Error;
use std::time::Duration;

use hqueue::HQueue;
use hqueue::tasks::{Task, Tasks};
use tokio::runtime::{Builder, Runtime};

const REPORT: Task<()> = Task::new("report");

fn main() -> Result<(), Box<dyn Error>> {
    let main = Runtime::new()?;
    let client = main.block_on(HQueue::connect(&std::env::var("HQUEUE_CONNECT")?))?;
    let tasks = Tasks::with_client("jobs", &client).retry_for(Duration::from_secs(60));
    let enqueue_on_new_runtime = || -> Result<Runtime, Box<dyn Error>> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(tasks.enqueue(&REPORT, &()))?;
        Ok(runtime)
    };
    drop([enqueue_on_new_runtime()?, enqueue_on_new_runtime()?]);
    enqueue_on_new_runtime()?;
    main.block_on(tasks.enqueue(&REPORT, &()))?;
    Ok(())
}
