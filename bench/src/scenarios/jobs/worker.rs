//! A worker process that prints a line of JSON when it starts or ends a job.

use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::time::Duration;

use hqueue::{ConsumeError, DeliveryOrder, HQueue, Listeners, Message, Subscription};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::failed;
use crate::driver::queue_name;
use crate::failure::Outcome;

pub(super) const SUBSCRIBER: &str = "workers";

/// The value of a message.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) number: u32,
    pub(super) duration: Duration,
    /// Whether every run ends with an error.
    pub(super) fails: bool,
}

/// A line of a worker's output. Times come from [`now`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Event {
    Attached,
    Started { at: f64 },
    Failed { at: f64 },
    Finished { job: u32, from: f64, to: f64 },
}

/// Seconds on the monotonic clock, which all processes share.
pub(super) fn now() -> f64 {
    let time = clock_gettime(ClockId::Monotonic);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// Runs up to `slots` jobs at a time until the process is killed.
pub async fn run_worker(broker: SocketAddr, by_key: bool, slots: NonZeroU16) -> Outcome<()> {
    let client = HQueue::connect(&format!("hqueue://{broker}")).await.map_err(failed)?.limit_listeners(slots);
    let order = if by_key { DeliveryOrder::Key } else { DeliveryOrder::None };
    let queue = client.queue(&queue_name(0)).map_err(failed)?;
    let mut subscriber =
        queue.create_subscriber(Subscription::new(SUBSCRIBER), Listeners::blocking(handle)).attach().ordering(order);
    subscriber.start().await.map_err(failed)?;
    println!("{}", json!(Event::Attached));
    std::future::pending().await
}

fn handle(message: &Message) -> Result<(), ConsumeError> {
    let job: Job = serde_json::from_slice(&message.value).map_err(ConsumeError::failed)?;
    let from = now();
    println!("{}", json!(Event::Started { at: from }));
    std::thread::sleep(job.duration);
    if job.fails {
        println!("{}", json!(Event::Failed { at: now() }));
        return Err(ConsumeError::failed("this job always fails"));
    }
    println!("{}", json!(Event::Finished { job: job.number, from, to: now() }));
    Ok(())
}
