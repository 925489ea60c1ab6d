//! The parts of a registration that older brokers ignore: its options before 0.1.2, and its tasks before 0.1.4.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_protocol::generated::TTask;
use hqueue_protocol::rpc::{DescribeQueue, DescribeQueueArgs};
use tokio::time::{Instant, sleep};

use super::health::Monitor;
use super::sequencer::DeliveryOrder;
use crate::admin::Admin;
use crate::error::{Error, ErrorCode};

/// How long brokers may take to notice a subscriber that has registered in ZooKeeper.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// They usually notice it within a few milliseconds.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(50);
/// The default `max-attempts` of those brokers, which a worker can lower but not raise.
const DEFAULT_MAX_ATTEMPTS: i32 = 16;

/// The names of the settings of a task that only a broker can apply.
pub(super) fn ignored_policies(task: &TTask) -> impl Iterator<Item = &'static str> {
    let names = [
        (task.attempts > Some(DEFAULT_MAX_ATTEMPTS)).then_some("max_attempts"),
        task.retry_min_ms.and(Some("retry_min")),
        task.retry_max_ms.and(Some("retry_max")),
        task.timeout_ms.and(Some("timeout")),
        task.expires_ms.and(Some("expires")),
        task.skips_missed.and(Some("missed")),
    ];
    names.into_iter().flatten()
}

/// Does nothing since 0.1.2. The other options are only reported, because storing them at every start would undo an operator's changes.
pub(super) fn store_ordering<'a>(
    admin: &'a Admin,
    monitor: &'a Monitor,
    options: &'a BTreeMap<String, String>,
) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let Monitor { queue, subscriber, .. } = monitor;
        if options.is_empty() || !ignores_options(admin, queue).await? {
            return Ok(());
        }
        let mut ignored = options.clone();
        if let Some(ordering) = ignored.remove_entry(DeliveryOrder::OPTION) {
            match set_options(admin, monitor, &[ordering.clone()].into()).await {
                Err(error) if error.code() == Some(ErrorCode::Forbidden) => ignored.extend([ordering]),
                stored => stored?,
            }
        }
        if !ignored.is_empty() {
            let options = ignored.into_keys().collect::<Vec<_>>().join(", ");
            tracing::warn!(queue, subscriber, options, "a broker before 0.1.2 ignores options in code; use set_subscriber");
        }
        Ok(())
    })
}

/// Brokers report no version here, but 0.1.2 also added the compression to a queue's description.
async fn ignores_options(admin: &Admin, queue: &str) -> Result<bool, Error> {
    Ok(admin.call::<DescribeQueue>(&DescribeQueueArgs { queue_name: queue.into() }).await?.compression.is_none())
}

async fn set_options(admin: &Admin, monitor: &Monitor, options: &BTreeMap<String, String>) -> Result<(), Error> {
    let began = Instant::now();
    loop {
        match admin.set_subscriber(&monitor.queue, &monitor.subscriber, options).await {
            Err(error) if error.code() == Some(ErrorCode::NotFound) && began.elapsed() < DISCOVERY_TIMEOUT => {
                sleep(DISCOVERY_INTERVAL).await;
            }
            result => return result,
        }
    }
}
