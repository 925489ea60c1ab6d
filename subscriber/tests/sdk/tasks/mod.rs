//! The task layer.

mod enqueue;
mod fairness;
mod grants;
mod recording;
mod schedules;
mod worker;

use std::time::Duration;

use hqueue::tasks::{Task, Tasks};
use hqueue::{HQueue, Message, Scan};
use serde::{Deserialize, Serialize};

use crate::support::eventually;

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

/// The lag of a subscriber that is still opening its partitions is 0 too, but not exact.
async fn consumed(client: &HQueue, queue: &str) {
    let has_no_lag = || async {
        let report = client.admin().subscription_report(queue, "tasks").await;
        report.is_ok_and(|report| report.status.lag_exact && report.status.lag_messages == 0)
    };
    eventually("no lag", has_no_lag).await;
}
