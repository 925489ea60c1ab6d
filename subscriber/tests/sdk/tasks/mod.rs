//! The task layer.

mod arguments;
mod batches;
mod enqueue;
mod fairness;
mod grants;
mod hung;
mod job_ids;
mod recording;
mod schedules;
mod slots;
mod worker;

use std::time::Duration;

use hqueue::tasks::{Task, Tasks};
use hqueue::{Message, Scan};
use serde::{Deserialize, Serialize};

const HOUR: Duration = Duration::from_secs(3600);
const GREET: Task<Greeting> = Task::new("greet");
static REPORT: Task<()> = Task::new("report");

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Greeting {
    name: String,
}

fn greeting(name: &str) -> Greeting {
    Greeting { name: name.to_owned() }
}

async fn stored(tasks: &Tasks) -> Vec<Message> {
    let mut scanner = tasks.queue().await.unwrap().queue_scanner(Scan::all()).await.unwrap();
    let mut messages = Vec::new();
    while let Some(message) = scanner.next().await.unwrap() {
        messages.push(message);
    }
    messages
}
