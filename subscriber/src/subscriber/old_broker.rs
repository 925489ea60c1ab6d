//! Stores the ordering on a broker before 0.1.2, which ignores the options of a registration.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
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

/// Does nothing on a newer broker. The other options are only reported, because storing them at every start would undo an operator's changes.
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
