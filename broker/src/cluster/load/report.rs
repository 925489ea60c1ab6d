//! Publishes this broker's traffic in an ephemeral node. An idle broker writes nothing.

use std::cmp::Reverse;
use std::time::Duration;

use hqueue_coordination::{Claim, CoordinationError, Node, claim, create_all, parent_of};
use hqueue_metadata::{LoadRecord, Record, paths};
use tokio::time::{Instant, sleep};

use crate::cluster::Claims;

const INTERVAL: Duration = Duration::from_secs(10);
/// Keeps the report within the size limit of a znode, even if each partition is of another queue with the longest name.
const MAX_LISTED: usize = 256;

/// What one partition has carried since the last report.
#[derive(Debug)]
pub struct Traffic {
    pub queue: String,
    pub partition: i16,
    pub weight: u64,
}

pub async fn report_load(claims: Claims, take_traffic: impl Fn() -> Vec<Traffic>) {
    let mut since = Instant::now();
    let mut written = Some(LoadRecord::default());
    loop {
        sleep(INTERVAL).await;
        let report = summarize(take_traffic(), std::mem::replace(&mut since, Instant::now()).elapsed());
        // A report with traffic is always written, because its node ends with the session.
        if report != LoadRecord::default() || written.as_ref() != Some(&report) {
            let result = publish(&claims, &report).await;
            written = result.inspect_err(|error| tracing::debug!("cannot report the load: {error}")).ok().map(|()| report);
        }
    }
}

pub(super) fn summarize(mut traffic: Vec<Traffic>, elapsed: Duration) -> LoadRecord {
    let rate = |weight: u64| u64::try_from(u128::from(weight) * 1000 / elapsed.as_millis().max(1)).unwrap_or(u64::MAX);
    traffic.sort_by_key(|traffic| Reverse(traffic.weight));
    let mut report =
        LoadRecord { rest: rate(traffic.iter().skip(MAX_LISTED).map(|traffic| traffic.weight).sum()), ..LoadRecord::default() };
    for Traffic { queue, partition, weight } in traffic.into_iter().take(MAX_LISTED) {
        report.queues.entry(queue).or_default().insert(partition, rate(weight));
    }
    report
}

async fn publish(Claims { coordinator, lease, broker, .. }: &Claims, report: &LoadRecord) -> Result<(), CoordinationError> {
    let path = paths::load(broker);
    let payload = report.to_payload();
    let is_stale = |node: &Node| node.owner_session != lease.last_session();
    if coordinator.get(&path).await?.is_none_or(|node| is_stale(&node)) {
        create_all(&**coordinator, parent_of(&path).unwrap_or(paths::STORE)).await?;
        if let Claim::Held { .. } = claim(&**coordinator, &path, &payload, is_stale).await? {
            return Ok(());
        }
    }
    coordinator.set(&path, &payload, None).await.map(drop)
}
